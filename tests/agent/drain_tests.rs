//! An agent that gets SIGTERM, and its port between two processes.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::host::AppHost;
use crate::support::{Client, Machine, PATIENCE, Target, cluster_of, now};

const MOMENT: Duration = Duration::from_millis(300);

fn holder(host: &AppHost, ttr: u32) -> Client {
    let mut worker = host.client();
    worker.expect_prefix(&format!("put 0 0 {ttr} 1\r\nx"), "INSERTED");
    worker.expect_prefix("reserve", "RESERVED");
    worker
}

#[test]
fn a_draining_agent_serves_producers_and_holders_but_hands_out_no_job() {
    let cluster = cluster_of(1);
    let mut host = AppHost::before(&cluster, "");
    let (mut worker, mut waiting, mut polling) = (holder(&host, 600), host.client(), host.client());
    let began = now();
    waiting.send(b"reserve\r\n").unwrap();
    polling.send(b"reserve-with-timeout 2\r\n").unwrap();
    assert!(waiting.is_silent_for(MOMENT));
    host.signal(Signal::TERM);
    assert!(!worker.is_closed_within(MOMENT), "a running job was taken from its worker");
    host.wait_for_log("waiting for a worker");
    assert_eq!(polling.reply_line().unwrap(), "TIMED_OUT");
    assert!(now() - began >= Duration::from_secs(2));
    host.client().expect("put 0 0 60 1\r\ny", "INSERTED 2");
    polling.expect("reserve-with-timeout 0", "TIMED_OUT");
    polling.send(b"reserve-with-timeout 600\r\n").unwrap();
    assert!(waiting.is_silent_for(MOMENT));
    worker.expect("touch 1", "TOUCHED");
    worker.expect("delete 1", "DELETED");
    sleep(MOMENT);
    worker.expect("put 0 0 60 1\r\nz", "INSERTED 3");
    worker.send(b"reserve\r\n").unwrap();
    host.expect_exit();
    assert_eq!(polling.reply_line().unwrap(), "TIMED_OUT");
    assert!(waiting.reply_line().is_err());
    assert!(cluster.client(0).ask("stats-job 2").unwrap().contains("reserves: 0"));
}

#[test]
fn a_drain_ends_at_its_limit_or_at_another_signal() {
    let cluster = cluster_of(1);
    for (flags, signals) in [
        ("--drain-timeout 1s", &[Signal::TERM][..]),
        ("", &[Signal::TERM, Signal::TERM]),
        ("", &[Signal::INT]),
    ] {
        let mut host = AppHost::before(&cluster, flags);
        let (_worker, began) = (holder(&host, 600), now());
        for signal in signals {
            host.signal(*signal);
            sleep(MOMENT);
        }
        host.expect_exit();
        assert!(now() - began < Duration::from_secs(5), "{flags} {signals:?}");
        cluster.client(0).expect_prefix("reserve-with-timeout 3", "RESERVED 1 ");
    }
}

#[test]
fn a_drain_warns_of_a_deadline_and_does_not_wait_for_a_job_that_has_timed_out() {
    let cluster = cluster_of(1);
    let mut host = AppHost::before(&cluster, "");
    let mut worker = holder(&host, 3);
    host.signal(Signal::TERM);
    host.wait_for_log("waiting for a worker");
    worker.expect("reserve", "DEADLINE_SOON");
    assert!(host.agent.wait_for_end(Duration::from_secs(8)).is_some());
}

#[test]
fn a_drain_does_not_wait_for_a_job_that_another_worker_has_taken_over() {
    let cluster = cluster_of(1);
    let mut host = AppHost::before(&cluster, "--drain-timeout 10m");
    let (mut worker, mut other) = (holder(&host, 3), cluster.client(0));
    other.expect_prefix("reserve", "RESERVED 1");
    worker.expect("reserve-with-timeout 0", "TIMED_OUT");
    host.signal(Signal::TERM);
    crate::support::wait_until("the agent exits", PATIENCE, || {
        other.expect("touch 1", "TOUCHED");
        host.agent.wait_for_end(MOMENT).is_some()
    });
}

#[test]
fn a_web_request_that_has_begun_is_completed() {
    let cluster = cluster_of(1);
    let mut host = AppHost::before(&cluster, "");
    let (mut silent, mut begun) = (host.client(), host.client());
    begun.expect("use mail", "USING mail");
    host.signal(Signal::TERM);
    sleep(MOMENT);
    begun.expect("put 0 0 60 1\r\nx", "INSERTED 1");
    drop(begun);
    sleep(MOMENT);
    silent.expect("put 0 0 60 1\r\nx", "INSERTED 2");
    host.expect_exit();
}

#[test]
fn connections_wait_at_an_inherited_socket_for_the_next_agent() {
    let (cluster, machine) = (cluster_of(1), Machine::new());
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    for (job, signal) in [(1, Signal::KILL), (2, Signal::TERM), (3, Signal::TERM)] {
        let mut client = Client::tcp(socket.local_addr().unwrap().port()).unwrap();
        client.send(b"put 0 0 60 1\r\nx\r\nquit\r\n").unwrap();
        let mut command = machine.program("sh".as_ref());
        let line = super::host::line(&machine, &format!("--members {}", cluster.address(0)));
        command.args([
            "-c",
            &format!("LISTEN_FDS=1 LISTEN_PID=$$ exec \"$0\" {line} 3<&1 >/dev/null 2>&1"),
        ]);
        command
            .arg(Target::Beanpole.program().unwrap())
            .stdout(OwnedFd::from(socket.try_clone().unwrap()));
        let mut agent = crate::support::Process::start(&mut command).unwrap();
        assert_eq!(client.reply_line().unwrap(), format!("INSERTED {job}"));
        agent.signal(signal).unwrap();
        assert!(agent.wait_for_end(PATIENCE).is_some());
    }
}

#[test]
fn a_drain_waits_for_a_run_that_has_outlasted_its_ttr() {
    let cluster = cluster_of(1);
    let host = AppHost::before(&cluster, "");
    let mut worker = holder(&host, 1);
    host.signal(Signal::TERM);
    assert!(!worker.is_closed_within(Duration::from_secs(2)));
    host.client().expect("reserve-job 1", "OUT_OF_MEMORY");
    worker.expect("delete 1", "DELETED");
}

#[test]
fn a_drain_that_times_out_counts_no_failure_for_a_worker_that_waits_for_more() {
    let cluster = cluster_of(1);
    assert!(
        crate::support::tube_command(&cluster.data(0), &["set", "default", "max_failures=1"])
            .output()
            .unwrap()
            .status
            .success()
    );
    let mut host = AppHost::before(&cluster, "--drain-timeout 4s");
    let mut worker = holder(&host, 600);
    worker.expect("put 0 0 3 1\r\ny", "INSERTED 2");
    worker.expect_prefix("reserve", "RESERVED 2");
    worker.send(b"reserve\r\n").unwrap();
    assert!(worker.is_silent_for(MOMENT));
    host.signal(Signal::TERM);
    assert_eq!(worker.reply_line().unwrap(), "DEADLINE_SOON");
    host.expect_exit();
    cluster.client(0).expect_prefix("reserve-with-timeout 3", "RESERVED 1 ");
}
