//! Reads the jobs that are left at the end of the log.

use std::collections::BTreeMap;
use std::vec;

use beanpole_protocol::TubeName;
use bytes::Bytes;

use super::error::LogError;
use super::layout::{Facts, State};
use super::log::{Kind, Log};
use super::record::Record;
use super::remaining::{Fate, Survey};
use super::scan::{Item, Scan};
use super::window::Window;

/// So many jobs with more than one record are followed at a time: 64 bytes each. If there are more,
/// the log is read again for the others.
const FOLLOWED_MAX: usize = 1 << 21;

/// How much is read at once of records with bodies, which mostly follow each other, bytes.
const FULL_WINDOW_BYTES: usize = 256 << 10;

/// The same of the last record of a job that was changed.
const LAST_WINDOW_BYTES: usize = 4 << 10;

/// A job as beanstalkd has it after a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Job {
    /// What the last record says.
    pub(crate) facts: Facts,
    /// Its tube.
    pub(crate) tube: TubeName,
    /// Buried jobs are in this order. It is less than [`Log::bytes`].
    pub(crate) order: u64,
    /// The length of the body, bytes.
    pub(crate) body_bytes: u64,
    /// The body; empty if bodies are not read.
    pub(crate) body: Bytes,
}

/// The jobs of a log, roughly in the order in which they were put.
pub(crate) struct Jobs<'a> {
    survey: &'a Survey,
    log: &'a Log,
    has_bodies: bool,
    pub(super) followed_max: usize,
    /// `None` once the log was read to the end.
    scan: Option<Scan<'a>>,
    followers: Followers,
    /// What the scan has followed.
    found: vec::IntoIter<Followed>,
    full: Cursor<'a>,
    last: Cursor<'a>,
}

/// Where the records of a job are in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Followed {
    /// The first one: beanstalkd lists jobs in this order.
    first: u64,
    /// The last one with the body.
    full: u64,
    /// The last one.
    last: u64,
}

/// The changed jobs in a range of ids.
#[derive(Default)]
struct Followers {
    from: u64,
    /// The range ends before this id. It shrinks when there are too many jobs.
    to: Option<u64>,
    jobs: BTreeMap<u64, Followed>,
}

/// Reads records at places of the log.
struct Cursor<'a> {
    log: &'a Log,
    window_bytes: usize,
    /// The file that is open, by its position.
    open: Option<(usize, Window)>,
}

impl Log {
    /// The jobs that beanstalkd has after a restart.
    pub(crate) fn jobs<'a>(&'a self, survey: &'a Survey, has_bodies: bool) -> Jobs<'a> {
        Jobs {
            survey,
            log: self,
            has_bodies,
            followed_max: FOLLOWED_MAX,
            scan: Some(Scan::new(self)),
            followers: Followers::default(),
            found: Vec::new().into_iter(),
            full: Cursor { log: self, window_bytes: FULL_WINDOW_BYTES, open: None },
            last: Cursor { log: self, window_bytes: LAST_WINDOW_BYTES, open: None },
        }
    }
}

impl Iterator for Jobs<'_> {
    type Item = Result<Job, LogError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().map(|found| found.map(|(job, _)| job)).transpose()
    }
}

impl Jobs<'_> {
    /// Makes [`Self::read`] cheap for records that do not follow each other.
    pub(super) fn for_random_access(mut self) -> Self {
        self.full.window_bytes = LAST_WINDOW_BYTES;
        self
    }

    pub(super) fn advance(&mut self) -> Result<Option<(Job, Followed)>, LogError> {
        loop {
            if let Some(followed) = self.found.next() {
                return Ok(Some((self.read(followed)?, followed)));
            }
            let Some(scan) = &mut self.scan else { return Ok(None) };
            let Some(item) = scan.next()? else {
                self.end_scan();
                continue;
            };
            let Item::Record(place, record) = item else { continue };
            match self.survey.fate(record.facts.id) {
                Fate::Ended => {}
                Fate::Unchanged if self.followers.from > 0 || !record.is_full() => {}
                Fate::Unchanged => {
                    let job = Job::read(scan.window(), &record, place, self.has_bodies)?;
                    return Ok(Some((job, Followed { first: place, full: place, last: place })));
                }
                Fate::Changed => self.followers.see(place, &record, self.followed_max),
            }
        }
    }

    /// Has the changed jobs read next, and the log again if there were too many.
    fn end_scan(&mut self) {
        let Followers { to, jobs, .. } = std::mem::take(&mut self.followers);
        let mut found: Vec<_> = jobs.into_values().collect();
        found.sort_unstable_by_key(|followed| followed.full);
        self.found = found.into_iter();
        self.scan = to.map(|_| Scan::new(self.log));
        self.followers.from = to.unwrap_or_default();
    }

    pub(super) fn read(&mut self, followed: Followed) -> Result<Job, LogError> {
        let Followed { first, full, last } = followed;
        let (record, window) = self.full.at(full)?;
        let mut job = Job::read(window, &record, first, self.has_bodies)?;
        if last != full {
            job.facts = self.last.at(last)?.0.facts.after_restart();
        }
        Ok(job)
    }
}

impl Job {
    /// Reads the job of a full record.
    fn read(
        window: &mut Window,
        record: &Record,
        order: u64,
        has_bodies: bool,
    ) -> Result<Self, LogError> {
        let tube = TubeName::new(window.range(&record.name)?).expect("the record was checked");
        let range = record.body();
        let body = match has_bodies {
            true => Bytes::copy_from_slice(window.range(&range)?),
            false => Bytes::new(),
        };
        let body_bytes = range.end - range.start;
        Ok(Self { facts: record.facts.after_restart(), tube, order, body_bytes, body })
    }
}

impl Facts {
    /// beanstalkd buries buried jobs again when it starts, and counts that.
    fn after_restart(mut self) -> Self {
        self.buries += u32::from(self.state == State::Buried);
        self
    }
}

impl Followers {
    fn see(&mut self, place: u64, record: &Record, jobs_max: usize) {
        let id = record.facts.id;
        if id < self.from || self.to.is_some_and(|to| id >= to) {
            return;
        }
        if record.facts.state == State::Deleted {
            self.jobs.remove(&id);
        } else if let Some(known) = self.jobs.get_mut(&id) {
            known.last = place;
            if record.is_full() {
                known.full = place;
            }
        } else if record.is_full() {
            self.jobs.insert(id, Followed { first: place, full: place, last: place });
            if self.jobs.len() > jobs_max {
                self.to = self.jobs.pop_last().map(|(id, _)| id);
            }
        }
    }
}

impl Cursor<'_> {
    /// Reads the record at a place of the log, which was found there before.
    fn at(&mut self, place: u64) -> Result<(Record, &mut Window), LogError> {
        let position = self.log.files.partition_point(|file| file.start <= place) - 1;
        let file = &self.log.files[position];
        if self.open.as_ref().is_none_or(|(open, _)| *open != position) {
            self.open = Some((position, Window::open(&file.path, self.window_bytes)?));
        }
        let (_, window) = self.open.as_mut().expect("it was just opened");
        let offset = place - file.start;
        let changed = || LogError::Changed { path: file.path.clone(), offset };
        let Kind::Records(layout) = file.kind else { return Err(changed()) };
        let record = Record::read(window, &layout, offset)?.map_err(|_| changed())?;
        Ok((record, window))
    }
}
