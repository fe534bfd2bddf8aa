//! Q18: a backup holds every job once.
//!
//! A restored backup has each job that existed before the command began and cannot have been deleted before
//! it ended. It has no job that was deleted before it began, none twice, and only bodies that were put under
//! these ids. The operator's tubes are idle during a backup, so audits compare them exactly.
//!
//! Not checked: the states and priorities of the workload's jobs.

use std::collections::BTreeSet;

use super::index::Index;
use super::{Finding, audits, fate};
use crate::history::{Backup, Command, History, Topic};

pub(super) fn check(history: &History) -> Finding {
    let mut finding = audits::check(history, Topic::Backups);
    if history.backups.is_empty() {
        return finding;
    }
    let index = Index::new(history);
    for backup in &history.backups {
        check_bodies(&index, backup, &mut finding);
        check_ids(&index, backup, &mut finding);
    }
    finding.measure("backups restored", history.backups.len());
    finding
}

fn check_bodies(index: &Index<'_>, backup: &Backup, finding: &mut Finding) {
    let mut keys = BTreeSet::new();
    for &(id, key) in &backup.jobs {
        let put = index.puts.get(&key).map(|&place| index.record(place));
        let was_put = put.is_some_and(|put| {
            fate::may_have_effect(put) && fate::job(put).is_none_or(|known| known == id)
        });
        if !was_put || !keys.insert(key) {
            let what =
                format!("job {id} is damaged or a duplicate in the backup of {}", backup.began);
            finding.break_with(what, Vec::new());
        }
    }
}

fn check_ids(index: &Index<'_>, backup: &Backup, finding: &mut Finding) {
    let ids: BTreeSet<u64> = backup.jobs.iter().map(|(id, _)| *id).collect();
    for (id, job) in &index.jobs {
        let records = || job.records.iter().map(|&place| index.record(place));
        if !records().any(|it| fate::shows_job(it) && it.returned < backup.began) {
            continue;
        }
        finding.cases += 1;
        let mut deletes = records().filter(|it| matches!(it.command, Command::Delete { .. }));
        let problem = if ids.contains(id) {
            let was_deleted = deletes.any(|it| fate::has_effect(it) && it.returned < backup.began);
            was_deleted.then_some("was deleted, but is in")
        } else {
            let may_be_gone =
                deletes.any(|it| fate::may_have_effect(it) && it.invoked < backup.ended);
            (!may_be_gone).then_some("is missing from")
        };
        if let Some(problem) = problem {
            let what = format!("job {id} {problem} the backup of {}", backup.began);
            finding.break_with(what, job.records.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::Story;
    use super::*;

    /// Job 1 is deleted before the backup, job 2 during it, and job 3 after it. Put 4 gets no reply.
    fn violations(jobs: &[(u64, u64)]) -> u64 {
        let mut story = Story::new();
        story.put(1, 10, 1).put(1, 20, 2).put(1, 30, 3).put_unanswered(2, 40, 4);
        let mut history = story.delete(1, 50, 1).delete(1, 150, 2).delete(1, 250, 3).history();
        let (began, ended) = (Story::moment(100), Story::moment(200));
        history.backups.push(Backup { began, ended, jobs: jobs.to_vec() });
        check(&history).broken
    }

    #[test]
    fn concurrent_and_unanswered_changes_may_be_in_a_backup_or_not() {
        assert_eq!(violations(&[(3, 3)]), 0);
        assert_eq!(violations(&[(2, 2), (3, 3), (4, 4)]), 0);
    }

    #[test]
    fn missing_deleted_damaged_and_duplicated_jobs_are_found() {
        assert_eq!(violations(&[]), 1);
        assert_eq!(violations(&[(1, 1), (3, 3)]), 1);
        assert_eq!(violations(&[(3, 0)]), 1);
        assert_eq!(violations(&[(3, 2)]), 1);
        assert_eq!(violations(&[(3, 3), (4, 4), (5, 4)]), 1);
    }
}
