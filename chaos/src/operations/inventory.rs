//! Compares the jobs that a server lists with those that it must have.

use std::collections::BTreeMap;

use serde::Deserialize;

/// A job, as `beanpole tube jobs --json` lists it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct Job {
    pub(super) id: u64,
    pub(super) tube: String,
    pub(super) state: String,
    pub(super) priority: u32,
}

impl Job {
    pub(super) fn ready(id: u64, tube: &str, priority: u32) -> Self {
        Self { id, tube: tube.to_owned(), state: "ready".to_owned(), priority }
    }
}

/// Describes how two lists differ, in any order. `None` if they are equal.
pub(super) fn difference(expected: &[Job], found: &[Job]) -> Option<String> {
    let problems =
        [("missing", surplus(expected, found)), ("unexpected", surplus(found, expected))];
    let described = problems.iter().filter_map(|(kind, jobs)| {
        Some(format!("{} {kind}, the first is {:?}", jobs.len(), jobs.first()?))
    });
    described.reduce(|first, second| format!("{first}; {second}"))
}

/// The jobs that `these` has more often than `those`.
pub(super) fn surplus<'a>(these: &'a [Job], those: &'a [Job]) -> Vec<&'a Job> {
    let mut counts: BTreeMap<&Job, i64> = BTreeMap::new();
    these.iter().for_each(|job| *counts.entry(job).or_default() += 1);
    those.iter().for_each(|job| *counts.entry(job).or_default() -= 1);
    counts.into_iter().filter(|(_, count)| *count > 0).map(|(job, _)| job).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_duplicated_and_changed_jobs_are_found() {
        let job = |id| Job::ready(id, "t", 0);
        let of = |found: &[Job]| difference(&[job(1), job(2)], found);
        assert_eq!(of(&[job(2), job(1)]), None);
        assert!(of(&[job(1)]).unwrap().starts_with("1 missing"));
        assert!(of(&[job(1), job(2), job(2)]).unwrap().starts_with("1 unexpected"));
        let buried = Job { state: "buried".to_owned(), ..job(2) };
        for changed in [buried, Job::ready(2, "other", 0), Job::ready(2, "t", 1)] {
            assert!(of(&[job(1), changed]).is_some());
        }
    }
}
