//! What unchanged libraries notice when the leader's host fails: the table of docs/deploy/shared-agents.md.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::application::{Libraries, Noticed};
use super::lan::{Lan, Way};
use crate::support::{MEMBER, PATIENCE, alone, left_out, now, wait_until};

/// A fault is judged for this long. It lasts until the requests of that time have had their timeouts.
const JUDGED: Duration = Duration::from_secs(15);
const TIMEOUTS: Duration = Duration::from_secs(11);

/// With one address, the most time until producers and workers are served again.
const PRODUCER_MAX: Duration = Duration::from_secs(2);
/// keepalived probes only once a second, and then waits in case the whole cluster is down.
const PRODUCER_MAX_BY_PROBE: Duration = Duration::from_secs(5);
const WORKER_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The member and the agent are killed, and the host runs on.
    Killed,
    PoweredOff,
    /// All processes stand still, and the kernel accepts connections.
    Frozen,
    CutOff,
    /// The application still reaches the host.
    CutOffFromMembers,
}

#[test]
#[ignore = "release: addresses"]
fn a_list_of_agents_loses_no_job() {
    try_each_fault(Way::List);
}

#[test]
#[ignore = "release: addresses"]
fn haproxy_loses_no_job_and_serves_again_in_time() {
    try_each_fault(Way::HaProxy);
}

#[test]
#[ignore = "release: addresses"]
fn keepalived_loses_no_job_and_serves_again_in_time() {
    try_each_fault(Way::Keepalived);
}

fn try_each_fault(way: Way) {
    use Fault::{CutOff, CutOffFromMembers, Frozen, Killed, PoweredOff};
    let _alone = alone();
    let libraries = match Libraries::find() {
        Ok(libraries) => libraries,
        Err(why) => return left_out(&format!("three libraries before shared agents: {why}")),
    };
    eprintln!(
        "| Way | Fault | Library | Failed puts | Longest put | Served again after | Longest pause of a worker |"
    );
    let mut late = Vec::new();
    for fault in [Killed, PoweredOff, Frozen, CutOff, CutOffFromMembers] {
        let Some(lan) = Lan::start(way) else { return };
        for (library, noticed) in try_fault(lan, &libraries, fault) {
            let Noticed { failed_puts, longest_put, served_after, worker_pause } = noticed;
            eprintln!(
                "| {way:?} | {fault:?} | {library} | {failed_puts} | {longest_put:.1?} | {served_after:.1?} | {worker_pause:.1?} |"
            );
            let is_by_probe = way == Way::Keepalived && fault == CutOffFromMembers;
            let limit = if is_by_probe { PRODUCER_MAX_BY_PROBE } else { PRODUCER_MAX };
            // With a list, each request has to find out for itself that a host is down.
            let is_producer_late = way != Way::List && served_after.is_none_or(|it| it > limit);
            // pheanstalk 4 reconnects by itself after each read timeout, for as long as the host accepts connections.
            let stays_with_host = (way, fault, library) == (Way::List, Frozen, "pheanstalk");
            if is_producer_late || (worker_pause > WORKER_MAX && !stays_with_host) {
                late.push((fault, library));
            }
        }
    }
    assert!(late.is_empty(), "{way:?} has served these too late: {late:?}");
}

fn try_fault(mut lan: Lan, libraries: &Libraries, fault: Fault) -> Vec<(&'static str, Noticed)> {
    // A list's workers begin at its first address.
    let host = if lan.way == Way::Keepalived { settled_holder(&lan) } else { 0 };
    wait_until("the host leads", PATIENCE, || {
        let transfer = format!("cluster transfer {} {MEMBER}", host + 1);
        lan.hosts[host].machine.run(&transfer).code == Some(0)
    });
    let mut applications = libraries.start(&lan);
    let began = now();
    set_fault(&mut lan, host, fault, true);
    sleep(JUDGED + TIMEOUTS);
    let noticed = applications.iter().map(|it| (it.library, it.noticed(began, began + JUDGED)));
    let noticed = noticed.collect();
    set_fault(&mut lan, host, fault, false);
    sleep(Duration::from_secs(3));
    applications.iter_mut().for_each(|it| it.stop_producer());
    for application in &applications {
        let what = format!("{fault:?}: the workers of {} get every job", application.library);
        wait_until(&what, PATIENCE, || application.missing().is_empty());
    }
    noticed
}

/// Hosts that start together may all take the address for a moment.
fn settled_holder(lan: &Lan) -> usize {
    sleep(Duration::from_secs(4));
    let [holder] = lan.holders()[..] else { panic!("the holders are {:?}", lan.holders()) };
    holder
}

/// A host that was killed or powered off stays so.
fn set_fault(lan: &mut Lan, host: usize, fault: Fault, is_on: bool) {
    match fault {
        Fault::Killed => (lan.hosts[host].member, lan.hosts[host].agent) = (None, None),
        Fault::PoweredOff => {
            lan.set_plugged(host, false);
            lan.hosts[host].signal_all(Signal::KILL);
        }
        Fault::Frozen => {
            lan.hosts[host].signal_all(if is_on { Signal::STOP } else { Signal::CONT })
        }
        Fault::CutOff => lan.set_plugged(host, !is_on),
        Fault::CutOffFromMembers => lan.set_cut_from_members(host, is_on),
    }
}
