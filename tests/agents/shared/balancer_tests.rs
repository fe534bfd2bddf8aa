//! Both balancers avoid a host only while another can do better, and leave workers their connections.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::lan::{APP, Lan, MEMBERS, Way};
use crate::support::{Client, PATIENCE, alone, wait_for_log, wait_until};

/// Longer than either balancer takes to act, and than an agent takes to fail fast.
const REACTION: Duration = Duration::from_secs(7);

/// Enough for some at each agent.
const CONNECTIONS: usize = 6;

fn client(lan: &Lan) -> Client {
    lan.try_client().expect("an agent answers")
}

/// Workers that each hold a job, with its id.
fn holders(lan: &Lan) -> Vec<(Client, String)> {
    let hold = |_| {
        let mut worker = client(lan);
        worker.expect_prefix("put 0 0 600 1\r\nx", "INSERTED");
        let reply = worker.ask("reserve").expect("an agent answers");
        (worker, reply.split(' ').nth(1).expect("it has an id").to_owned())
    };
    (0..CONNECTIONS).map(hold).collect()
}

#[track_caller]
fn finish(holders: Vec<(Client, String)>) {
    for (mut worker, id) in holders {
        worker.expect(&format!("touch {id}"), "TOUCHED");
        worker.expect(&format!("delete {id}"), "DELETED");
    }
}

#[track_caller]
fn expect_puts(lan: &Lan, reply: &str) {
    for _ in 0..CONNECTIONS {
        client(lan).expect_prefix("put 9 0 600 1\r\nx", reply);
    }
}

fn drain(lan: &Lan, host: usize) {
    lan.hosts[host].agent.as_ref().expect("it runs").signal(Signal::TERM);
}

fn wait_for_exit(lan: &mut Lan, host: usize) {
    wait_until("the agent exits", PATIENCE, || {
        lan.hosts[host].agent.as_mut().expect("it was started").has_ended()
    });
}

fn outlasts_an_outage_and_a_full_queue(lan: &mut Lan) {
    let workers = holders(lan);
    for host in &MEMBERS[1..] {
        lan.hosts[*host].member = None;
    }
    sleep(REACTION);
    expect_puts(lan, "DRAINING");
    MEMBERS[1..].iter().for_each(|host| lan.start_member(*host));
    sleep(REACTION);
    expect_puts(lan, "INSERTED");
    finish(workers);

    let workers = holders(lan);
    MEMBERS
        .iter()
        .for_each(|host| lan.hosts[*host].member.as_ref().expect("it runs").signal(Signal::USR1));
    sleep(REACTION / 2);
    expect_puts(lan, "DRAINING");
    for _ in 0..CONNECTIONS {
        client(lan).expect_prefix("reserve-with-timeout 0", "RESERVED");
    }
    finish(workers);
}

#[test]
#[ignore = "release: long"]
fn haproxy_avoids_a_draining_agent_and_closes_no_connection() {
    let _alone = alone();
    let Some(mut lan) = Lan::start(Way::HaProxy) else { return };
    let workers = holders(&lan);
    drain(&lan, 0);
    wait_for_log(|| lan.log(APP, "balancer.log"), "ready/queue-1 is stopping");
    // A draining agent would hand out no job.
    finish(holders(&lan));
    sleep(REACTION / 2);
    assert!(!lan.hosts[0].agent.as_mut().unwrap().has_ended(), "it had no worker");
    finish(workers);
    wait_for_exit(&mut lan, 0);
    lan.start_agent(0);
    wait_for_log(|| lan.log(APP, "balancer.log"), "ready/queue-1 is UP");
    outlasts_an_outage_and_a_full_queue(&mut lan);
}

#[test]
#[ignore = "release: long"]
fn keepalived_moves_the_address_after_a_drain_and_not_back() {
    let _alone = alone();
    let Some(mut lan) = Lan::start(Way::Keepalived) else { return };
    sleep(REACTION / 2);
    let (before, workers) = (lan.holders(), holders(&lan));
    // A standby that hears nobody takes the address, and must give it up again.
    sleep(REACTION / 2);
    let standby = MEMBERS.into_iter().rfind(|it| *it != before[0]).unwrap();
    lan.set_plugged(standby, false);
    sleep(Duration::from_millis(1200));
    lan.set_plugged(standby, true);
    drain(&lan, before[0]);
    sleep(REACTION / 2);
    assert_eq!(lan.holders(), before);
    finish(workers);
    wait_for_exit(&mut lan, before[0]);
    // The address has moved while the agent was still serving producers.
    let after = lan.holders();
    assert!(after.len() == 1 && after != before, "{before:?}, and then {after:?}");
    lan.start_agent(before[0]);
    outlasts_an_outage_and_a_full_queue(&mut lan);
    assert_eq!(lan.holders(), after);
}
