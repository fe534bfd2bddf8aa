//! Prometheus finds each fault of real servers by the rules of `packaging`, and no other.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use super::faults::{self, Fault, Step};
use super::prometheus::{Alert, Prometheus, TUBES};
use crate::support::{PATIENCE, alone, left_out, now};

/// Longer than any alert waits before it fires.
const HEALTHY_FOR: Duration = Duration::from_secs(45);
const FIRES_WITHIN: Duration = Duration::from_secs(60);
/// Some alerts last until the last trace has left their window of a minute.
const ENDS_WITHIN: Duration = Duration::from_secs(90);
/// This one has a window of ten minutes, so its end is in `beanpole.test.yml` only.
const LASTS: &str = "BeanpoleLeaderChanges";
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[test]
#[ignore = "release: alerts"]
fn each_alert_fires_within_a_minute_of_its_fault_and_ends_when_it_is_healed() {
    let _alone = alone();
    let mut faults = faults::all();
    let Some(prometheus) = Prometheus::watching(faults.iter().flat_map(jobs)) else {
        return left_out("alerts of real faults: prometheus is not installed");
    };
    let servers = faults.iter().map(|fault| fault.targets.len()).sum::<usize>();
    let deadline = now() + PATIENCE;
    while prometheus.query("beanpole_serving == 1").len() < servers {
        assert!(now() < deadline, "not all servers are seen to serve");
        thread::sleep(POLL_INTERVAL);
    }
    thread::sleep(HEALTHY_FOR);
    assert_eq!(prometheus.firing(), BTreeSet::new(), "healthy servers raise nothing");

    let mut expected: Vec<_> = faults.iter().flat_map(alerts).collect();
    expected.sort_unstable();
    let (fired, ended) = thread::scope(|scope| {
        let begin = |fault| {
            let (hurt, is_hurt) = mpsc::channel();
            scope.spawn(move || suffer(fault, &is_hurt));
            hurt
        };
        let hurt: Vec<_> = faults.iter_mut().map(begin).collect();
        let fired = first_seen(FIRES_WITHIN, || (prometheus.firing(), false));
        drop(hurt);
        let ended = first_seen(ENDS_WITHIN, || {
            let firing = prometheus.firing();
            let ended = fired.keys().filter(|alert| !firing.contains(alert)).cloned().collect();
            (ended, firing.iter().all(|alert| alert.name == LASTS))
        });
        (fired, ended)
    });
    let table = table(&fired, &ended);
    eprintln!("{table}");
    let mut found: Vec<_> = fired.keys().map(|alert| (alert.fault(), &*alert.name)).collect();
    found.sort_unstable();
    assert_eq!(found, expected, "{table}");
    let mut lasting = fired.keys().filter(|alert| !ended.contains_key(alert));
    assert!(lasting.all(|alert| alert.name == LASTS), "{table}");
}

/// The scrape jobs for the servers of a fault.
fn jobs(fault: &Fault) -> [(String, Vec<SocketAddr>); 2] {
    ["", TUBES].map(|end| (format!("{}{end}", fault.name), fault.targets.clone()))
}

fn alerts(fault: &Fault) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
    let name = fault.name;
    fault.alerts.iter().map(move |alert| (name, *alert))
}

/// Does all steps of a fault. It is healed when the sender is dropped, also by a panic.
fn suffer(fault: &mut Fault, is_hurt: &Receiver<()>) {
    (fault.act)(Step::Begin);
    while is_hurt.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
        (fault.act)(Step::GoOn);
    }
    (fault.act)(Step::Heal);
}

/// When each alert was found first. `look` also returns whether it need not be called again.
fn first_seen(
    limit: Duration,
    look: impl Fn() -> (BTreeSet<Alert>, bool),
) -> BTreeMap<Alert, Duration> {
    let began = now();
    let mut seen = BTreeMap::new();
    loop {
        let (found, is_over) = look();
        for alert in found {
            seen.entry(alert).or_insert_with(|| now() - began);
        }
        if is_over || now() > began + limit {
            return seen;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Seconds until each alert fired and ended.
fn table(fired: &BTreeMap<Alert, Duration>, ended: &BTreeMap<Alert, Duration>) -> String {
    let seconds = |time: &Duration| format!("{} s", time.as_secs());
    let mut table = "| Fault | Alert | fires after | ends after |\n|---|---|---|---|\n".to_owned();
    for (alert, after) in fired {
        let (after, ends) = (seconds(after), ended.get(alert).map_or("-".to_owned(), seconds));
        writeln!(table, "| {} | `{}` | {after} | {ends} |", alert.fault(), alert.name)
            .expect("a string takes everything");
    }
    table
}
