//! An agent that gets SIGTERM, and its port between two processes.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::process::Stdio;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::host::AppHost;
use crate::support::{
    Client, Cluster, Machine, PATIENCE, Process, Target, cluster_of, now, tube_command, wait_until,
};

const MOMENT: Duration = Duration::from_millis(300);

#[test]
fn a_draining_agent_serves_producers_and_holders_but_hands_out_no_job() {
    let cluster = cluster_of(1);
    let mut host = AppHost::before(&cluster, "");
    let (mut worker, mut waiting, mut polling) = (host.holder(600), host.client(), host.client());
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
        ("", &[Signal::QUIT, Signal::QUIT]),
    ] {
        let mut host = AppHost::before(&cluster, flags);
        let (_worker, began) = (host.holder(600), now());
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
    let mut worker = host.holder(3);
    host.signal(Signal::TERM);
    host.wait_for_log("waiting for a worker");
    worker.expect("reserve", "DEADLINE_SOON");
    assert!(host.agent.wait_for_end(Duration::from_secs(8)).is_some());
}

#[test]
fn a_drain_does_not_wait_for_a_job_that_another_worker_has_taken_over() {
    let cluster = cluster_of(1);
    let mut host = AppHost::before(&cluster, "");
    let (mut worker, mut other) = (host.holder(3), cluster.client(0));
    other.expect_prefix("reserve", "RESERVED 1");
    worker.expect("reserve-with-timeout 0", "TIMED_OUT");
    host.signal(Signal::TERM);
    wait_until("the agent exits", PATIENCE, || {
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

/// An agent that inherits its socket.
fn agent_at(socket: OwnedFd, machine: &Machine, cluster: &Cluster) -> Process {
    let line = super::host::line(machine, &format!("--members {}", cluster.address(0)));
    let script = format!("LISTEN_FDS=1 LISTEN_PID=$$ exec \"$0\" {line} 3<&1 >\"$1\" 2>&1");
    let mut command = machine.program("sh".as_ref());
    command.args(["-c", &script]).arg(Target::Beanpole.program().expect("it was built"));
    Process::start(command.arg(machine.path("log")).stdout(socket)).expect("it starts")
}

#[test]
fn a_drain_names_the_process_of_a_worker_on_a_unix_socket() {
    let (cluster, machine) = (cluster_of(1), Machine::new());
    let path = machine.path("socket");
    let agent = agent_at(UnixListener::bind(&path).unwrap().into(), &machine, &cluster);
    let (host, mut worker) = (AppHost { agent, machine }, Client::unix(&path).unwrap());
    worker.expect("put 0 0 60 1\r\nx", "INSERTED 1");
    worker.expect_prefix("reserve", "RESERVED");
    host.signal(Signal::TERM);
    host.wait_for_log("jobs=");
    let log = host.machine.log();
    assert!(log.contains(&format!("unix:pid-{}", std::process::id())), "{log}");
}

#[test]
fn connections_wait_at_an_inherited_socket_for_the_next_agent() {
    let (cluster, machine) = (cluster_of(1), Machine::new());
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    for (job, signal) in [(1, Signal::KILL), (2, Signal::TERM), (3, Signal::TERM)] {
        let mut client = Client::tcp(socket.local_addr().unwrap().port()).unwrap();
        client.send(b"put 0 0 60 1\r\nx\r\nquit\r\n").unwrap();
        let mut agent = agent_at(socket.try_clone().unwrap().into(), &machine, &cluster);
        assert_eq!(client.reply_line().unwrap(), format!("INSERTED {job}"));
        agent.signal(signal).unwrap();
        assert!(agent.wait_for_end(PATIENCE).is_some());
    }
}

fn set_rule(cluster: &Cluster, rule: &str) {
    let output = tube_command(&cluster.data(0), &["set", "default", rule]).output();
    assert!(output.expect("it runs").status.success());
}

#[test]
fn a_drain_waits_for_a_run_that_overrun_protects() {
    let cluster = cluster_of(1);
    set_rule(&cluster, "overrun=1h");
    let host = AppHost::before(&cluster, "");
    let mut worker = host.holder(1);
    host.signal(Signal::TERM);
    assert!(!worker.is_closed_within(Duration::from_secs(3)));
    host.client().expect("reserve-job 1", "OUT_OF_MEMORY");
    worker.expect("delete 1", "DELETED");
    worker.expect("reserve-with-timeout 0", "TIMED_OUT");
}

#[test]
fn a_hung_worker_holds_a_drain_only_until_the_time_of_its_job_is_up() {
    let cluster = cluster_of(1);
    set_rule(&cluster, "overrun=2s");
    for blocks_writes in [false, true] {
        let mut host = AppHost::before(&cluster, "");
        let (began, mut worker) = (now(), host.client());
        let job = worker.put("0 0 2", &vec![b'x'; 60_000]).unwrap().replace("INSERTED ", "");
        worker.expect_prefix(&format!("reserve-job {job}"), "RESERVED");
        if blocks_writes {
            worker.send(format!("peek {job}\r\n").repeat(500).as_bytes()).unwrap();
            sleep(Duration::from_secs(1));
        }
        host.signal(Signal::TERM);
        assert!(host.agent.wait_for_end(Duration::from_secs(25)).is_some(), "{blocks_writes}");
        assert!(now() - began >= Duration::from_secs(4), "{blocks_writes}");
    }
}

#[test]
fn a_drain_waits_for_a_second_delivery_whose_ttr_stood_still_without_a_quorum() {
    let mut cluster = cluster_of(3);
    let (host, leader) = (AppHost::before(&cluster, ""), cluster.leader());
    let mut worker = host.holder(10);
    worker.expect("release 1 0 0", "RELEASED");
    worker.expect_prefix("reserve", "RESERVED 1");
    worker.expect("reserve-with-timeout 0", "TIMED_OUT");
    let lost = [leader, (leader + 1) % 3];
    lost.iter().for_each(|it| cluster.kill(*it));
    host.signal(Signal::TERM);
    assert!(!worker.is_closed_within(Duration::from_secs(11)));
    lost.iter().for_each(|it| cluster.spawn(*it));
    host.wait_for_log("a member serves again");
    assert!(!worker.is_closed_within(Duration::from_secs(1)));
    worker.expect("touch 1", "TOUCHED");
}

#[test]
fn a_drain_warns_a_consumer_of_a_deadline_between_its_polls() {
    let cluster = cluster_of(1);
    let host = AppHost::before(&cluster, "");
    let mut worker = host.holder(3);
    host.signal(Signal::TERM);
    for _ in 0..2 {
        wait_until("the consumer is warned", PATIENCE, || {
            sleep(Duration::from_millis(100));
            worker.ask("reserve-with-timeout 0").unwrap() == "DEADLINE_SOON"
        });
        worker.expect("touch 1", "TOUCHED");
    }
}

#[test]
fn a_drain_that_times_out_counts_no_failure_for_a_worker_that_waits_for_more() {
    let cluster = cluster_of(1);
    set_rule(&cluster, "max_failures=1");
    let mut host = AppHost::before(&cluster, "--drain-timeout 4s");
    let mut worker = host.holder(600);
    worker.expect("put 0 0 3 1\r\ny", "INSERTED 2");
    worker.expect_prefix("reserve", "RESERVED 2");
    worker.send(b"reserve\r\n").unwrap();
    assert!(worker.is_silent_for(MOMENT));
    host.signal(Signal::TERM);
    assert_eq!(worker.reply_line().unwrap(), "DEADLINE_SOON");
    host.expect_exit();
    cluster.client(0).expect_prefix("reserve-with-timeout 3", "RESERVED 1 ");
}

#[test]
fn sigquit_drains_an_agent() {
    let cluster = cluster_of(1);
    let mut host = AppHost::before(&cluster, "");
    let mut worker = host.holder(600);
    host.signal(Signal::QUIT);
    assert!(!worker.is_closed_within(MOMENT), "a running job was taken from its worker");
    host.wait_for_log("waiting for a worker");
    worker.expect("delete 1", "DELETED");
    drop(worker);
    host.expect_exit();
}

#[test]
fn an_agent_logs_and_ignores_the_user_signals() {
    let cluster = cluster_of(1);
    let host = AppHost::before(&cluster, "");
    for (signal, name) in [(Signal::USR1, "SIGUSR1"), (Signal::USR2, "SIGUSR2")] {
        let mut worker = host.holder(600);
        host.signal(signal);
        worker.expect("touch 1", "TOUCHED");
        host.wait_for_log(&format!("{name} is ignored"));
        worker.expect("release 1 0 0", "RELEASED");
    }
}

#[test]
fn a_drain_waits_for_the_first_job_of_a_consumer_that_polls_while_it_works() {
    let cluster = cluster_of(1);
    let mut host = AppHost::before(&cluster, "");
    let mut worker = host.holder(600);
    host.signal(Signal::TERM);
    let began = now();
    while now() - began < Duration::from_secs(8) {
        worker.expect("reserve-with-timeout 0", "TIMED_OUT");
        sleep(MOMENT);
    }
    worker.expect("delete 1", "DELETED");
    host.expect_exit();
}

#[test]
#[ignore = "release: long"]
fn a_drain_has_no_limit_but_the_ttr_even_in_an_outage() {
    let (cluster, mut lost) = (cluster_of(1), cluster_of(1));
    let mut host = AppHost::before(&cluster, "");
    let [mut patient, mut overdue] = [(); 2].map(|()| AppHost::before(&lost, ""));
    let (mut worker, mut waiting) = (host.holder(600), patient.holder(600));
    let mut hung = overdue.holder(5);
    for _ in 0..3 {
        hung.put("0 0 5", b"more").unwrap();
        hung.expect_prefix("reserve", "RESERVED");
    }
    // The agent learns the TTR just after the job.
    sleep(MOMENT);
    lost.kill(0);
    [&host, &patient, &overdue].iter().for_each(|it| it.signal(Signal::TERM));
    assert!(!worker.is_closed_within(Duration::from_secs(66)));
    overdue.expect_exit();
    worker.expect("delete 1", "DELETED");
    lost.restart(0);
    waiting.expect("delete 1", "DELETED");
    host.expect_exit();
    patient.expect_exit();
}

#[test]
fn a_drain_keeps_asking_systemd_for_time() {
    let (cluster, machine) = (cluster_of(1), Machine::new());
    let systemd = UnixDatagram::bind(machine.path("notify")).unwrap();
    systemd.set_read_timeout(Some(PATIENCE)).unwrap();
    let expect = |text: &str| {
        let mut message = [0; 256];
        wait_until(text, PATIENCE, || {
            let length = systemd.recv(&mut message).expect("the agent sends more");
            String::from_utf8_lossy(&message[..length]).contains(text)
        });
    };
    let line = super::host::line(&machine, &format!("--members {}", cluster.address(0)));
    let mut command = machine.program(&Target::Beanpole.program().unwrap());
    command.args(line.split(' ')).env("NOTIFY_SOCKET", machine.path("notify"));
    let host = AppHost { agent: Process::start(command.stderr(Stdio::null())).unwrap(), machine };
    expect("READY=1");
    let _worker = host.holder(600);
    host.signal(Signal::TERM);
    ["STOPPING=1", "EXTEND_TIMEOUT_USEC=", "EXTEND_TIMEOUT_USEC="].into_iter().for_each(expect);
}

#[test]
fn a_drain_lets_a_partial_batch_and_parallel_jobs_finish() {
    let cluster = cluster_of(1);
    // One each, so that neither consumer keeps the agent of the other running.
    let hosts = [(); 2].map(|()| AppHost::before(&cluster, ""));
    let [mut batch, mut parallel] = hosts.each_ref().map(|host| host.holder(600));
    parallel.expect("reserve-with-timeout 0", "TIMED_OUT");
    batch.send(b"reserve-with-timeout 500\r\n").unwrap();
    hosts.iter().for_each(|host| host.signal(Signal::TERM));
    let began = now();
    while now() - began < Duration::from_secs(7) {
        parallel.expect("reserve-with-timeout 1", "TIMED_OUT");
    }
    assert_eq!(batch.reply_line().unwrap(), "TIMED_OUT");
    batch.expect("delete 1", "DELETED");
    parallel.expect("delete 2", "DELETED");
}

#[test]
fn a_reserve_frees_an_overdue_job_while_the_drain_waits_for_another_worker() {
    let (member, _server) = Machine::created("");
    member.output("tube set default overrun=1h");
    let token = member.invite("--agent app --allow put=default work=default");
    let host = AppHost::start(&format!("--foreground --join {token}"));
    let (mut busy, mut retrying) = (host.holder(1), host.holder(2));
    host.signal(Signal::TERM);
    host.wait_for_log("waiting for a worker");
    wait_until("the job has timed out", PATIENCE, || {
        retrying.ask("reserve-with-timeout 3").unwrap();
        let stats = busy.ask("stats-job 2").unwrap();
        stats.contains("state: ready\n") && stats.contains("timeouts: 1\n")
    });
    busy.expect("touch 1", "TOUCHED");
}
