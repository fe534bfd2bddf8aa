//! An agent hears no member, while the cluster goes on without it.

use std::time::Duration;

use rustix::process::Signal;

use super::host::AppHost;
use crate::support::{Client, Cluster, PATIENCE, Relay, cluster_of};

/// A new member may let no lease expire during its first minute.
const EXPIRY_MAX: Duration = Duration::from_secs(100);

fn behind_relay(flags: &str) -> (Cluster, Relay, AppHost) {
    let cluster = cluster_of(1);
    let relay = Relay::to(cluster.address(0), usize::MAX);
    let host = AppHost::start(&format!("--members {} {flags}", relay.address));
    host.wait_for_log("connected to a member");
    (cluster, relay, host)
}

/// A worker at the member, which has waited for job 1.
fn rival(cluster: &Cluster) -> Client {
    let mut rival = cluster.client(0);
    rival.send(b"reserve\r\n").expect("it reads");
    assert!(rival.reply(EXPIRY_MAX).is_some_and(|it| it.starts_with(b"RESERVED 1 ")));
    rival
}

/// The reply to a `reserve-job` for a delayed job, which another worker takes before the agent has reconnected.
fn late_reply(flags: &str, ttr: u32) -> Option<String> {
    let (cluster, relay, host) = behind_relay(flags);
    host.client().expect(&format!("put 0 600 {ttr} 1\r\nx"), "INSERTED 1");
    let mut picker = host.client();
    picker.expect("peek 2", "NOT_FOUND");
    relay.hold_replies();
    picker.send(b"reserve-job 1\r\n").expect("it reads");
    host.wait_for_log("disconnected from a member");
    let _rival = rival(&cluster);
    relay.open();
    let reply = picker.reply_line().ok();
    assert!(!picker.ask("touch 1").is_ok_and(|it| it == "TOUCHED"), "it has run again");
    reply
}

#[test]
fn a_reserve_by_id_runs_once_although_its_session_expires() {
    assert_eq!(late_reply("--lease 1", 600), None);
}

#[test]
fn a_reserve_by_id_runs_once_although_its_ttr_expires() {
    assert_eq!(late_reply("--lease 60", 2).as_deref(), Some("RESERVED 1 1\r\nx"));
}

#[test]
fn an_expired_session_disconnects_a_busy_worker_but_no_producer() {
    let (cluster, relay, host) = behind_relay("--lease 1");
    let (mut worker, mut producer) = (host.holder(600), host.client());
    producer.expect("use mail", "USING mail");
    producer.expect("put 0 0 60 1\r\nx", "INSERTED 2");
    relay.hold_replies();
    let _rival = rival(&cluster);
    assert!(worker.is_silent_for(Duration::from_millis(100)), "no member has reported the end");
    relay.open();
    assert!(worker.is_closed_within(PATIENCE), "the worker has lost its job, and is not told");
    assert_eq!(worker.reply_line().unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
    producer.expect("put 0 0 60 1\r\nx", "INSERTED 3");
    assert!(producer.ask("stats-job 3").unwrap().contains("mail"));
}

#[test]
#[ignore = "long: .ci/run long"]
fn the_longest_lease_keeps_a_job_through_a_partition_of_half_a_minute() {
    let (cluster, relay, host) = behind_relay("--lease 60");
    let (mut worker, mut rival) = (host.holder(90), cluster.client(0));
    relay.hold_replies();
    rival.send(b"reserve\r\n").unwrap();
    assert!(rival.is_silent_for(Duration::from_secs(30)));
    relay.open();
    worker.expect("delete 1", "DELETED");
}

#[test]
fn only_the_end_of_an_agent_or_its_lease_frees_a_job_before_the_ttr() {
    let cluster = cluster_of(1);
    let relay = Relay::to(cluster.address(0), usize::MAX);
    let cut_off = AppHost::start(&format!("--members {}", relay.address));
    let [paused, leased, killed] = ["", "--lease 10", ""].map(|it| AppHost::before(&cluster, it));
    let mut workers = [&cut_off, &paused, &leased, &killed].map(|host| host.holder(600));
    let mut rival = cluster.client(0);
    // The member still hears this agent, which gives up one connection after another.
    relay.hold_replies();
    paused.signal(Signal::STOP);
    leased.signal(Signal::STOP);
    killed.signal(Signal::KILL);
    for freed in ["RESERVED 4 ", "RESERVED 3 "] {
        rival.send(b"reserve\r\n").unwrap();
        assert!(rival.reply(EXPIRY_MAX).unwrap().starts_with(freed.as_bytes()), "{freed}");
    }
    rival.expect("reserve-with-timeout 5", "TIMED_OUT");
    relay.open();
    paused.signal(Signal::CONT);
    workers[0].expect("delete 1", "DELETED");
    workers[1].expect("delete 2", "DELETED");
}

#[test]
#[ignore = "long: .ci/run long"]
fn only_workers_with_jobs_outlast_a_partition_of_over_a_minute() {
    let (cluster, relay, host) = behind_relay("");
    let [mut busy, mut done, leaving] = [(); 3].map(|()| host.holder(600));
    let (mut idle, mut rival) = (host.client(), cluster.client(0));
    idle.expect("reserve-with-timeout 0", "TIMED_OUT");
    relay.hold_replies();
    host.wait_for_log("disconnected from a member");
    done.send(b"delete 2\r\n").unwrap();
    drop(leaving);
    assert!(idle.is_closed_within(EXPIRY_MAX));
    rival.expect("reserve-with-timeout 3", "TIMED_OUT");
    relay.open();
    assert_eq!(done.reply_line().unwrap(), "DELETED");
    busy.expect("delete 1", "DELETED");
    rival.expect_prefix("reserve", "RESERVED 3 ");
}
