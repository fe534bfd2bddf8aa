//! Q1: no acknowledged job is lost.
//!
//! At the end of a run, one client reserves and deletes all jobs, until every tube is empty: the drain. A job
//! is lost if it surely existed (its put was answered, or a reply showed it), and was neither deleted before
//! nor found in the drain. If a delete was not answered, its job may be gone. A server that has lost jobs may
//! assign their ids again, so each acknowledged put of an id is a separate job.
//!
//! Losses are counted by their position among the answered puts of their client: at the beginning (the whole
//! state was lost), at the end (its last part was not synced), or in the middle (damage, or members that
//! differ).
//!
//! Not checked: runs whose drain was not completed, and unanswered puts whose jobs were never seen.

use std::collections::BTreeMap;

use super::Finding;
use super::fate;
use super::index::{self, Index};
use crate::history::{Command, History, PhaseName};
use beanpole_testbed::clock::Moment;

pub(super) fn check(history: &History) -> Finding {
    let mut finding = Finding::default();
    let drain = index::phase(history, PhaseName::Drain);
    let (Some((drained_from, _)), Some(_)) = (drain, index::phase(history, PhaseName::Over)) else {
        finding.measure("not judged", "the drain did not come to its end");
        return finding;
    };
    let index = Index::new(history);
    let mut losses: BTreeMap<u32, Vec<bool>> = BTreeMap::new();
    for Life { id, put, records } in by_put(&index) {
        finding.cases += 1;
        let is_lost = !is_accounted_for(&index, records, drained_from);
        let client = put.map_or(u32::MAX, |place| index.record(place).client);
        losses.entry(client).or_default().push(is_lost);
        if is_lost {
            let last = records.last().map_or(Moment(0), |&place| index.record(place).returned);
            let what =
                format!("job {id} is lost: it was there and never deleted, last seen {last}");
            finding.break_with(what, records.to_vec());
        }
    }
    let [prefix, middle, suffix] = split(&losses);
    finding.measure("lost at the beginning of a client's puts", prefix);
    finding.measure("lost in the middle", middle);
    finding.measure("lost at the end", suffix);
    finding
}

/// One job, and the records of its id until that id was assigned again.
struct Life<'a> {
    id: u64,
    put: Option<usize>,
    records: &'a [usize],
}

/// All jobs that surely existed, in the order of their puts.
fn by_put<'a>(index: &'a Index<'_>) -> Vec<Life<'a>> {
    // A put with an idempotency key may return the id of an existing job.
    let creates_job = |place: usize| {
        let record = index.record(place);
        matches!(record.command, Command::Put { under: None, .. }) && fate::has_effect(record)
    };
    let mut lives = Vec::new();
    for (&id, job) in &index.jobs {
        let is_reuse = |place: usize| job.put != Some(place) && creates_job(place);
        for records in job.records.chunk_by(|_, &next| !is_reuse(next)) {
            let put = if is_reuse(records[0]) { Some(records[0]) } else { job.put };
            lives.push(Life { id, put, records });
        }
    }
    lives.retain(|life| life.records.iter().any(|&place| fate::shows_job(index.record(place))));
    lives.sort_by_key(|life| life.put);
    lives
}

fn is_accounted_for(index: &Index<'_>, records: &[usize], drained_from: Moment) -> bool {
    records.iter().map(|&place| index.record(place)).any(|record| match record.command {
        Command::Delete { .. } => fate::may_have_effect(record),
        _ => index::is_delivery(record) && record.invoked >= drained_from,
    })
}

/// How many jobs are lost at the beginning, in the middle and at the end of their clients' puts.
fn split(losses: &BTreeMap<u32, Vec<bool>>) -> [usize; 3] {
    let mut split = [0; 3];
    for lost in losses.values() {
        let all = lost.iter().filter(|&&is_lost| is_lost).count();
        let prefix = lost.iter().take_while(|&&is_lost| is_lost).count();
        let rest = &lost[prefix..];
        let suffix = rest.iter().rev().take_while(|&&is_lost| is_lost).count();
        split[0] += prefix;
        split[1] += all - prefix - suffix;
        split[2] += suffix;
    }
    split
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Story, inserted, keyed, measure, put};
    use super::check;
    use crate::history::{Command, PhaseName};

    /// Three jobs, of which the last is deleted while clients work.
    fn begun() -> Story {
        let mut story = Story::new();
        story.phase(PhaseName::Warm, 0);
        story.put(1, 10, 1).put(1, 20, 2).put(1, 30, 3);
        story.reserve(2, 40, 3).delete(2, 50, 3);
        story
    }

    #[test]
    fn a_job_that_nobody_finds_is_lost() {
        let mut story = begun();
        story.phase(PhaseName::Drain, 100).reserve(9, 110, 2).delete(9, 120, 2);
        story.phase(PhaseName::Over, 200);
        let finding = check(&story.history());
        assert_eq!((finding.cases, finding.broken), (3, 1));
        assert!(finding.violations[0].what.contains("job 1 "));
        assert_eq!(measure(&finding, "lost at the beginning of a client's puts"), "1");
    }

    #[test]
    fn a_job_that_was_seen_is_lost_though_its_put_was_not_answered() {
        let mut story = begun();
        story.put_unanswered(4, 35, 4).reserve(5, 60, 4);
        story.phase(PhaseName::Drain, 100);
        story.reserve(9, 110, 1).delete(9, 120, 1).reserve(9, 130, 2).delete(9, 140, 2);
        story.phase(PhaseName::Over, 200);
        assert_eq!((check(&story.history()).cases, check(&story.history()).broken), (4, 1));
    }

    #[test]
    fn jobs_that_may_be_deleted_or_never_put_are_not_lost() {
        let mut story = begun();
        story.unanswered(3, 60, Command::Delete { id: 1 }).put_unanswered(4, 70, 4);
        story.phase(PhaseName::Drain, 100).reserve(9, 110, 2);
        story.unanswered(9, 120, Command::Delete { id: 2 });
        story.phase(PhaseName::Over, 200);
        let finding = check(&story.history());
        assert_eq!((finding.cases, finding.broken), (3, 0));
    }

    #[test]
    fn a_job_is_lost_although_a_later_job_with_its_id_is_deleted() {
        let mut story = begun();
        // Job 3 was deleted before its id is reused. Job 1 was not.
        story.told(4, 60, put(4), inserted(1)).told(4, 70, put(5), inserted(3));
        story.phase(PhaseName::Drain, 100).delete(9, 110, 1).delete(9, 120, 2).delete(9, 130, 3);
        story.phase(PhaseName::Over, 200);
        let finding = check(&story.history());
        assert_eq!((finding.cases, finding.broken), (5, 1));
        assert!(finding.violations[0].what.contains("job 1 "));
        assert_eq!(finding.violations[0].records, [0]);
    }

    #[test]
    fn a_repeated_put_with_an_idempotency_key_is_no_second_job() {
        let mut story = Story::new();
        story.told(1, 10, keyed("k", 1), inserted(1)).told(1, 20, keyed("k", 2), inserted(1));
        story.phase(PhaseName::Drain, 100).delete(9, 110, 1).phase(PhaseName::Over, 200);
        let finding = check(&story.history());
        assert_eq!((finding.cases, finding.broken), (1, 0));
    }

    #[test]
    fn nothing_is_said_without_the_end_of_the_drain() {
        let mut story = begun();
        story.phase(PhaseName::Drain, 100);
        let finding = check(&story.history());
        assert_eq!((finding.cases, finding.broken), (0, 0));
        assert!(measure(&finding, "not judged").contains("drain"));
    }
}
