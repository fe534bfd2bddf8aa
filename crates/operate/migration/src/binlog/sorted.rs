//! Reads the jobs in an order that does not depend on where their records are.

use std::collections::BinaryHeap;

use super::error::LogError;
use super::jobs::{Followed, Job, Jobs};
use super::log::Log;
use super::remaining::Survey;

/// So many jobs are sorted at a time. If there are more, the log is read again for the others.
pub(crate) const SORTED_MAX: usize = 1 << 21;

struct Sorted<'a, K, F> {
    log: &'a Log,
    survey: &'a Survey,
    key: F,
    sorted_max: usize,
    reader: Jobs<'a>,
    /// The next jobs, and how many follow them.
    next: std::vec::IntoIter<(K, Followed)>,
    unsorted: u64,
    last: Option<(K, Followed)>,
}

impl Log {
    /// The same jobs as [`Self::jobs`], with their bodies, in order of `key`. That gets each job without its body.
    /// `sorted_max` is [`SORTED_MAX`], except in tests.
    pub(crate) fn sorted_jobs<'a, K: Ord + Copy + 'a>(
        &'a self,
        survey: &'a Survey,
        key: impl Fn(&Job) -> K + 'a,
        sorted_max: usize,
    ) -> impl Iterator<Item = Result<Job, LogError>> + 'a {
        let (reader, next) = (self.jobs(survey, true).for_random_access(), Vec::new().into_iter());
        let mut sorted = Sorted {
            log: self,
            survey,
            key,
            sorted_max,
            reader,
            next,
            unsorted: survey.jobs(),
            last: None,
        };
        std::iter::from_fn(move || sorted.advance().transpose())
    }
}

impl<K: Ord + Copy, F: Fn(&Job) -> K> Sorted<'_, K, F> {
    fn advance(&mut self) -> Result<Option<Job>, LogError> {
        if self.next.len() == 0 && self.unsorted > 0 {
            self.sort_more()?;
        }
        self.last = self.next.next();
        self.last.map(|(_, records)| self.reader.read(records)).transpose()
    }

    fn sort_more(&mut self) -> Result<(), LogError> {
        self.next = Vec::new().into_iter();
        let (mut jobs, mut first) = (self.log.jobs(self.survey, false), BinaryHeap::new());
        self.unsorted = 0;
        while let Some((job, records)) = jobs.advance()? {
            let entry = ((self.key)(&job), records);
            if Some(entry) <= self.last {
                continue;
            }
            if first.len() < self.sorted_max {
                first.push(entry);
            } else if let Some(mut greatest) = first.peek_mut() {
                *greatest = entry.min(*greatest);
                self.unsorted += 1;
            }
        }
        self.next = first.into_sorted_vec().into_iter();
        Ok(())
    }
}
