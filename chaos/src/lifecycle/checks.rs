//! The four promises of a lifecycle run. They are pure functions of its history.

use std::collections::BTreeSet;
use std::fmt;

use super::history::{Event, History, Job};

/// The most violations that are printed of one promise.
const SHOWN_MAX: usize = 10;

/// The result of one check.
#[derive(Debug)]
pub(super) struct Finding {
    promise: &'static str,
    /// What was checked.
    cases: String,
    pub(super) violations: Vec<String>,
}

pub(super) fn judge(history: &History) -> [Finding; 4] {
    [nothing_lost, no_healthy_job_failed, nothing_revoked_works, no_host_touched]
        .map(|check| check(history))
}

fn nothing_lost(history: &History) -> Finding {
    let promise = "L1 no acknowledged job is lost, beyond what a backup or survivor lacks";
    if !history.is_drained {
        let violations = vec!["the queue was not drained".to_owned()];
        return Finding { promise, cases: "not checked".to_owned(), violations };
    }
    // The cluster has acknowledged the job at some time between the two that the producer has noted.
    let is_in_gap = |job: &&Job| {
        history.gaps.iter().any(|gap| job.acknowledged >= gap.start && job.sent <= gap.end)
    };
    let missing = history.jobs.iter().filter(|job| !history.done.contains(&job.name));
    let (lacking, lost): (Vec<_>, Vec<_>) = missing.partition(is_in_gap);
    let describe = |job: &Job| {
        format!("{} was acknowledged at {:.3?}, and never ran", job.name, job.acknowledged)
    };
    let mut violations: Vec<_> = lost.into_iter().map(describe).collect();
    violations.extend(history.jobs.is_empty().then(|| "no job was acknowledged".to_owned()));
    let (jobs, lacking) = (history.jobs.len(), lacking.len());
    let cases = format!("{jobs} jobs, {lacking} lost in the gaps {:.3?}", history.gaps);
    Finding { promise, cases, violations }
}

/// The poison job shows that the rule is in force, and that the list is the right one.
fn no_healthy_job_failed(history: &History) -> Finding {
    let (mut lists, mut seen, mut violations) = (0, BTreeSet::new(), Vec::new());
    for (step, event) in &history.events {
        let Event::Failed(ids) = event else { continue };
        lists += 1;
        if !history.poison.is_some_and(|id| ids.contains(&id)) {
            violations.push(format!("{step}: the poison job is not among the failed jobs"));
        }
        let healthy = ids.iter().filter(|&&id| Some(id) != history.poison && seen.insert(id));
        violations.extend(healthy.map(|id| format!("{step}: job {id} has failed")));
    }
    let cases = format!("{lists} lists of failed jobs");
    Finding { promise: "L2 no healthy job is dead-lettered", cases, violations }
}

fn nothing_revoked_works(history: &History) -> Finding {
    let (mut attempts, mut reports, mut revoked, mut violations) =
        (0, 0, BTreeSet::new(), Vec::new());
    for (step, event) in &history.events {
        match event {
            Event::Revoked(name) => drop(revoked.insert(name)),
            Event::Reported(name) => reports += u32::from(revoked.remove(name)),
            Event::Tried { name, has_worked } if revoked.contains(name) => {
                attempts += 1;
                violations.extend(has_worked.then(|| format!("{step}: {name} works")));
            }
            _ => {}
        }
    }
    let cases = format!("{attempts} attempts, {reports} credentials reported");
    Finding {
        promise: "L3 nothing revoked works, unless a restore has reported it",
        cases,
        violations,
    }
}

fn no_host_touched(history: &History) -> Finding {
    let (mut sightings, mut violations) = (0, Vec::new());
    for (step, event) in &history.events {
        let Event::Seen(seen) = event else { continue };
        sightings += 1;
        let touched = (seen.commands > 0).then(|| format!("{} commands were run", seen.commands));
        let problems = touched.iter().chain(&seen.problem);
        violations.extend(problems.map(|problem| format!("{step}: {}: {problem}", seen.host)));
    }
    let cases = format!("{sightings} inspections");
    Finding { promise: "L4 application hosts and the monitor go on untouched", cases, violations }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}: {}; {} violations", self.promise, self.cases, self.violations.len())?;
        self.violations.iter().take(SHOWN_MAX).try_for_each(|it| writeln!(out, "     {it}"))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::lifecycle::history::Sighting;

    const POISON: u64 = 1;

    fn job(name: &str, sent: u64, acknowledged: u64) -> Job {
        let [sent, acknowledged] = [sent, acknowledged].map(Duration::from_secs);
        Job { name: name.to_owned(), sent, acknowledged }
    }

    /// One job that ran, a gap from 10 s to 20 s, and these events.
    fn history(events: Vec<Event>) -> History {
        History {
            jobs: vec![job("ran", 1, 2)],
            done: ["ran".to_owned()].into(),
            is_drained: true,
            gaps: vec![Duration::from_secs(10)..Duration::from_secs(20)],
            poison: Some(POISON),
            events: events.into_iter().map(|event| ("step".to_owned(), event)).collect(),
        }
    }

    /// The number of violations of each promise.
    fn violations(history: &History) -> [usize; 4] {
        judge(history).map(|finding| finding.violations.len())
    }

    #[test]
    fn a_job_may_be_lost_only_in_a_gap() {
        for (sent, acknowledged, lost) in
            [(8, 9, 1), (9, 11, 0), (12, 13, 0), (19, 25, 0), (21, 22, 1)]
        {
            let mut history = history(Vec::new());
            history.jobs.push(job("missing", sent, acknowledged));
            assert_eq!(violations(&history), [lost, 0, 0, 0], "{sent} to {acknowledged}");
        }
    }

    #[test]
    fn a_run_without_jobs_or_without_its_end_is_no_pass() {
        let sound = history(Vec::new());
        assert_eq!(violations(&sound), [0; 4]);
        assert_eq!(violations(&History { jobs: Vec::new(), ..sound.clone() }), [1, 0, 0, 0]);
        assert_eq!(violations(&History { is_drained: false, ..sound }), [1, 0, 0, 0]);
    }

    #[test]
    fn exactly_the_poison_job_must_have_failed() {
        for (ids, wrong) in [(vec![POISON], 0), (vec![POISON, 7], 1), (vec![], 1), (vec![7], 2)] {
            // A restore may undo a failure, so the last list is not enough.
            let events = vec![Event::Failed(ids.clone()), Event::Failed(vec![POISON])];
            assert_eq!(violations(&history(events)), [0, wrong, 0, 0], "{ids:?}");
        }
    }

    #[test]
    fn a_revoked_credential_may_work_only_from_its_report_to_its_next_revocation() {
        let revoked = || Event::Revoked("bob".to_owned());
        let reported = |name: &str| Event::Reported(name.to_owned());
        let tried = |has_worked| Event::Tried { name: "bob".to_owned(), has_worked };
        for (events, wrong) in [
            (vec![tried(true), revoked(), tried(false)], 0),
            (vec![revoked(), tried(true)], 1),
            (vec![revoked(), reported("bob"), tried(true)], 0),
            (vec![revoked(), reported("eve"), tried(true)], 1),
            (vec![revoked(), tried(true), reported("bob")], 1),
            (vec![revoked(), reported("bob"), revoked(), tried(true)], 1),
        ] {
            assert_eq!(violations(&history(events.clone())), [0, 0, wrong, 0], "{events:?}");
        }
    }

    #[test]
    fn a_host_that_needs_a_command_or_stops_working_is_found() {
        for (commands, problem, wrong) in
            [(0, None, 0), (1, None, 1), (0, Some("it has exited"), 1)]
        {
            let problem = problem.map(str::to_owned);
            let seen = Event::Seen(Sighting { host: "app-1".to_owned(), commands, problem });
            assert_eq!(violations(&history(vec![seen])), [0, 0, 0, wrong]);
        }
    }
}
