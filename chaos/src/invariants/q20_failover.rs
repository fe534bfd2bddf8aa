//! Q20: a failover takes less than its limit.
//!
//! Its duration is the longest time in which no client got a write acknowledged, from the signal to the leader
//! until the first acknowledgement of a write that was sent after the leader had stopped.
//!
//! Measured, but not judged: the slowest command that was under way in that time, except reserves. It
//! includes the time that an agent needs to move a session.

use std::time::Duration;

use super::{Finding, fate};
use crate::history::{Command, Failover, History, Record};
use beanpole_testbed::clock::Moment;

pub(super) fn check(history: &History) -> Finding {
    let mut finding = Finding::default();
    let mut writes: Vec<&Record> =
        history.records.iter().filter(|it| fate::has_effect(it)).collect();
    writes.sort_by_key(|write| write.returned);
    for failover in &history.failovers {
        finding.cases += 1;
        let Failover { what, began, limit_ms, .. } = failover;
        let Some((outage, ended)) = outage(&writes, failover) else {
            finding.break_with(format!("no write succeeded after {what} at {began}"), Vec::new());
            continue;
        };
        let (outage, slowest) = (outage.as_millis(), slowest(history, *began, ended).as_millis());
        let figure = format!("{outage} ms (limit {limit_ms} ms, slowest client {slowest} ms)");
        if outage >= u128::from(*limit_ms) {
            finding.break_with(format!("failover at {began}, {what}: {figure}"), Vec::new());
        }
        finding.measure(&format!("failover, {what}"), figure);
    }
    finding
}

/// The duration of a failover, and its end.
fn outage(writes: &[&Record], failover: &Failover) -> Option<(Duration, Moment)> {
    let (mut longest, mut previous) = (Duration::ZERO, failover.began);
    for write in writes.iter().filter(|write| write.returned >= failover.began) {
        longest = longest.max(write.returned.since(previous));
        previous = write.returned;
        if write.invoked >= failover.stopped {
            return Some((longest, previous));
        }
    }
    None
}

fn slowest(history: &History, from: Moment, until: Moment) -> Duration {
    let affected = history.records.iter().filter(|record| {
        let may_wait = matches!(record.command, Command::Reserve { .. } | Command::Broken);
        !may_wait && record.invoked <= until && record.returned >= from
    });
    affected.map(|record| record.returned.since(record.invoked)).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Story, inserted, measure, put};
    use super::*;

    /// The leader is killed at 1,000 ms, and a reply that it has sent arrives at 1,020 ms.
    fn finding(next_put: Option<u64>) -> Finding {
        let mut story = Story::new();
        story.op(1, (990, 1_020), put(1), inserted(1)).put_unanswered(2, 1_030, 2);
        if let Some(returned) = next_put {
            story.op(1, (1_025, returned), put(3), inserted(3));
        }
        let mut history = story.history();
        let (began, stopped) = (Story::moment(1_000), Story::moment(1_010));
        history.failovers.push(Failover { what: "kill".to_owned(), began, stopped, limit_ms: 500 });
        check(&history)
    }

    #[test]
    fn a_fast_failover_is_measured() {
        let finding = finding(Some(1_100));
        assert_eq!((finding.cases, finding.broken), (1, 0));
        let expected = "80 ms (limit 500 ms, slowest client 75 ms)";
        assert_eq!(measure(&finding, "failover, kill"), expected);
    }

    #[test]
    fn a_late_reply_of_the_old_leader_does_not_hide_an_outage() {
        assert_eq!(finding(Some(1_520)).broken, 1);
        assert_eq!(finding(None).broken, 1);
    }
}
