//! Finds out when a job was surely ready, and when a tube was surely not paused.
//!
//! A job is surely ready from the reply to the command that made it ready until the first command is sent
//! that could take it away. Such a command is an answered put or release without delay, or `kick-job`. Jobs
//! that become ready because a delay, a time to run or a connection ends do so at an unknown moment, and are
//! left out.
//!
//! An unanswered reserve may have taken any job of its tubes, at any time after it was sent. It is called a
//! *ghost* here. A ghost holds only one job, and does nothing with it, because its client has closed the
//! connection. So a job that is surely ready here may instead be held by a ghost, and the checks have to
//! count the ghosts. If an agent has moved a session to another member, its reserve may have held a job in
//! the same way until it was answered.

use std::collections::{BTreeMap, BTreeSet};

use super::fate::{self, NEVER};
use super::index::{Index, Job};
use crate::history::{Command, Record, Reply};
use beanpole_testbed::clock::Moment;

/// A job that is surely ready (or held by a ghost).
#[derive(Clone, Copy, Debug)]
pub(super) struct Ready<'a> {
    pub(super) tube: &'a str,
    /// The greatest priority number that it can have.
    pub(super) priority: u32,
    pub(super) id: u64,
    pub(super) from: Moment,
    /// The last moment.
    pub(super) until: Moment,
    /// The place of the command that made it ready.
    pub(super) since: usize,
}

/// The spans in which jobs are surely ready, by their beginning.
pub(super) fn spans<'a>(index: &Index<'a>) -> Vec<Ready<'a>> {
    let mut spans = Vec::new();
    for (&id, job) in &index.jobs {
        let Some(put) = index.put(job) else { continue };
        for &since in &job.records {
            let record = index.record(since);
            let Some(priority) = made_ready(index, job, record) else { continue };
            let until = first_taker(index, job, since);
            if until > record.returned {
                let (tube, from) = (put.tube, record.returned);
                spans.push(Ready { tube, priority, id, from, until, since });
            }
        }
    }
    spans.sort_by_key(|ready| ready.from);
    spans
}

/// The greatest priority number that the job can have, if this record made it ready.
fn made_ready(index: &Index<'_>, job: &Job, record: &Record) -> Option<u32> {
    match (&record.command, fate::reply(record)?) {
        (Command::Put { priority, delay: 0, .. }, Reply::Inserted { .. })
        | (Command::Release { priority, delay: 0, .. }, Reply::Released) => Some(*priority),
        (Command::KickJob { .. }, Reply::Kicked { .. }) => {
            priorities(index, job, record.invoked, record.returned).max()
        }
        _ => None,
    }
}

/// When the first command after this one was sent that could take the job away.
fn first_taker(index: &Index<'_>, job: &Job, since: usize) -> Moment {
    let from = index.record(since).invoked;
    let takers =
        job.records.iter().filter(|&&place| place != since).map(|&place| index.record(place));
    takers
        .filter(|record| takes(record) && fate::latest(record) > from)
        .map(|record| record.invoked)
        .min()
        .unwrap_or(NEVER)
}

fn takes(record: &Record) -> bool {
    let takes = matches!(
        record.command,
        Command::Reserve { .. } | Command::ReserveJob { .. } | Command::Delete { .. }
    );
    takes && fate::may_have_effect(record)
}

/// All priorities that a job can have at some moment of the span: those that commands have set before
/// `until`, without those that another command has surely replaced before `from`.
pub(super) fn priorities<'b>(
    index: &'b Index<'_>,
    job: &'b Job,
    from: Moment,
    until: Moment,
) -> impl Iterator<Item = u32> + 'b {
    let setters = move || {
        let records = job.records.iter().map(|&place| index.record(place));
        records.filter_map(set_priority).filter(move |(record, _)| record.invoked <= until)
    };
    let renewed = setters()
        .filter(|(record, _)| fate::has_effect(record) && record.returned <= from)
        .map(|(record, _)| record.invoked)
        .max()
        .unwrap_or_default();
    setters()
        .filter(move |(record, _)| fate::latest(record) >= renewed)
        .map(|(_, priority)| priority)
}

fn set_priority(record: &Record) -> Option<(&Record, u32)> {
    match record.command {
        Command::Put { priority, .. }
        | Command::Release { priority, .. }
        | Command::Bury { priority, .. } => {
            fate::may_have_effect(record).then_some((record, priority))
        }
        _ => None,
    }
}

/// The spans in which each tube may be paused, in order. They do not overlap.
pub(super) type Pauses<'a> = BTreeMap<&'a str, Vec<(Moment, Moment)>>;

/// A tube may be paused from the moment at which `pause-tube` was sent until a reserve that came after the
/// reply gets one of its jobs: a pause may last longer than requested.
pub(super) fn pauses<'a>(index: &Index<'a>) -> Pauses<'a> {
    let mut pauses = Pauses::new();
    let is_pause = |record: &Record| {
        matches!(record.command, Command::PauseTube { .. }) && fate::may_have_effect(record)
    };
    let paused: Vec<&Record> =
        index.history.records.iter().filter(|record| is_pause(record)).collect();
    if paused.is_empty() {
        return pauses;
    }
    let handed = handed_out(index);
    for record in paused {
        let Command::PauseTube { tube, .. } = &record.command else { continue };
        let after = (fate::latest(record), Moment(0));
        let first = handed.get(tube.as_str()).and_then(|tube| tube.range(after..).next());
        let until = first.map_or(NEVER, |&(_, returned)| returned);
        let spans = pauses.entry(tube).or_default();
        match spans.last_mut() {
            Some(last) if last.1 >= record.invoked => last.1 = last.1.max(until),
            _ => spans.push((record.invoked, until)),
        }
    }
    pauses
}

/// Whether a tube may be paused at some moment of a span.
pub(super) fn may_be_paused(pauses: &Pauses<'_>, tube: &str, from: Moment, until: Moment) -> bool {
    let Some(spans) = pauses.get(tube) else { return false };
    let next = spans.partition_point(|&(_, end)| end < from);
    spans.get(next).is_some_and(|&(begin, _)| begin <= until)
}

/// The reserves that got a job of each tube: when they were sent and answered.
fn handed_out<'a>(index: &Index<'a>) -> BTreeMap<&'a str, BTreeSet<(Moment, Moment)>> {
    let mut handed: BTreeMap<&str, BTreeSet<(Moment, Moment)>> = BTreeMap::new();
    for job in index.jobs.values() {
        let Some(put) = index.put(job) else { continue };
        for &place in &job.deliveries {
            let record = index.record(place);
            if matches!(record.command, Command::Reserve { .. }) {
                handed.entry(put.tube).or_default().insert((record.invoked, record.returned));
            }
        }
    }
    handed
}

/// How many ghosts may hold a job of these tubes at some moment of a span: unanswered reserves, and those
/// that may have been carried out twice.
pub(super) fn ghosts<'b>(
    index: &Index<'_>,
    tubes: impl Iterator<Item = &'b str>,
    span: (Moment, Moment),
) -> usize {
    let places: BTreeSet<usize> = tubes.flat_map(|tube| ghosts_in(index, tube, span)).collect();
    places.len()
}

/// The same for one tube.
pub(super) fn ghosts_of(index: &Index<'_>, tube: &str, span: (Moment, Moment)) -> usize {
    ghosts_in(index, tube, span).count()
}

fn ghosts_in<'b>(
    index: &'b Index<'_>,
    tube: &str,
    (from, until): (Moment, Moment),
) -> impl Iterator<Item = usize> + 'b {
    let begun = move |places: Option<&'b Vec<usize>>| {
        let places = places.map_or(&[][..], Vec::as_slice);
        let count = places.partition_point(|&place| index.record(place).invoked <= until);
        places[..count].iter().copied()
    };
    let passing = begun(index.passing.get(tube));
    let passing = passing.filter(move |&place| index.record(place).returned >= from);
    begun(index.ghosts.get(tube)).chain(passing)
}
