//! A model of one job on a single server.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::fate::{self, NEVER};
use super::super::index::{self, Connection, Index, Job, Put, seconds};
use crate::history::{Command, Record, Reply};
use beanpole_testbed::clock::Moment;

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum State {
    /// It was not put yet.
    Absent,
    /// It is not ready before `due`.
    Delayed {
        due: Moment,
    },
    Ready,
    /// It is not ready before its time to run ends, unless its holder does something or leaves.
    Reserved {
        by: Connection,
        expires: Moment,
    },
    /// A ghost (see `ready.rs`) holds it, at most until this moment.
    Ghost {
        until: Moment,
    },
    Buried,
    Deleted,
}

/// An answered command, or the put of the job.
#[derive(Clone, Copy, Debug)]
pub(super) struct Op {
    pub(super) invoked: Moment,
    /// The last moment at which it may take effect.
    pub(super) latest: Moment,
    pub(super) kind: Kind,
    pub(super) by: Connection,
    pub(super) place: usize,
}

/// A command, and what its reply says about the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Put {
        delay: Duration,
    },
    PutBuried,
    /// `reserve` got the job.
    Reserve,
    /// `reserve-job` got the job.
    ReserveJob,
    ReserveJobRefused,
    Delete,
    DeleteRefused,
    Release {
        delay: Duration,
    },
    Bury,
    Touch,
    /// `release`, `bury` or `touch` was refused: this connection does not hold the job.
    HolderRefused,
    KickJob,
    KickJobRefused,
    /// The job exists, in any state.
    Found,
    /// It does not exist.
    NotFound,
    SeenReady,
    SeenDelayed,
    SeenReserved,
    SeenBuried,
}

impl Kind {
    /// What a record says about its job. `None` if it says nothing. An unanswered put counts as answered,
    /// because the job exists.
    pub(super) fn of(record: &Record) -> Option<Self> {
        if let Command::Put { delay, .. } = record.command {
            let is_buried = matches!(fate::reply(record), Some(Reply::Buried { .. }));
            let kind =
                if is_buried { Self::PutBuried } else { Self::Put { delay: seconds(delay) } };
            return fate::may_have_effect(record).then_some(kind);
        }
        let reply = fate::reply(record)?;
        Some(match (&record.command, reply) {
            (Command::ReserveJob { .. }, Reply::Reserved { .. }) => Self::ReserveJob,
            (_, Reply::Reserved { .. }) => Self::Reserve,
            (Command::ReserveJob { .. }, Reply::NotFound) => Self::ReserveJobRefused,
            (Command::Delete { .. }, Reply::Deleted) => Self::Delete,
            (Command::Delete { .. }, Reply::NotFound) => Self::DeleteRefused,
            (Command::Release { delay, .. }, Reply::Released) => {
                Self::Release { delay: seconds(*delay) }
            }
            (Command::Release { .. } | Command::Bury { .. }, Reply::Buried { .. }) => Self::Bury,
            (Command::Touch { .. }, Reply::Touched) => Self::Touch,
            (
                Command::Release { .. } | Command::Bury { .. } | Command::Touch { .. },
                Reply::NotFound,
            ) => Self::HolderRefused,
            (Command::KickJob { .. }, Reply::Kicked { .. }) => Self::KickJob,
            (Command::KickJob { .. }, Reply::NotFound) => Self::KickJobRefused,
            (Command::PeekReady { .. }, Reply::Found { .. }) => Self::SeenReady,
            (Command::PeekDelayed { .. }, Reply::Found { .. }) => Self::SeenDelayed,
            (Command::PeekBuried { .. }, Reply::Found { .. }) => Self::SeenBuried,
            (Command::Peek { .. }, Reply::Found { .. }) => Self::Found,
            (Command::Peek { .. } | Command::StatsJob { .. }, Reply::NotFound) => Self::NotFound,
            (Command::StatsJob { .. }, Reply::Stats { values }) => {
                match values.get("state").map(String::as_str) {
                    Some("ready") => Self::SeenReady,
                    Some("delayed") => Self::SeenDelayed,
                    Some("reserved") => Self::SeenReserved,
                    Some("buried") => Self::SeenBuried,
                    _ => Self::Found,
                }
            }
            _ => return None,
        })
    }

    /// The state after the command, if a single server would give this reply in `state`. Delays and times to
    /// run begin at the earliest when the command was sent: a member may count them from the moment at which
    /// it accepts the command, although other clients see the effect only when it is on the disk.
    pub(super) fn apply(
        self,
        state: State,
        by: Connection,
        sent: Moment,
        ttr: Duration,
    ) -> Option<State> {
        let is_there = !matches!(state, State::Absent | State::Deleted);
        let is_own = matches!(state, State::Reserved { by: holder, .. } if holder == by);
        let is_held = matches!(state, State::Reserved { .. })
            || matches!(state, State::Ghost { until } if until >= sent);
        let is_parked = matches!(state, State::Delayed { .. } | State::Buried);
        let reserved = State::Reserved { by, expires: sent.after(ttr) };
        let (is_possible, next) = match self {
            Self::Put { delay } => (state == State::Absent, released(sent, delay)),
            Self::PutBuried => (state == State::Absent, State::Buried),
            Self::Reserve => (state == State::Ready, reserved),
            Self::ReserveJob => (is_there && !is_held, reserved),
            Self::ReserveJobRefused => (!is_there || is_held, state),
            Self::Delete => (is_own || (is_there && !is_held), State::Deleted),
            Self::DeleteRefused => (!is_there || (is_held && !is_own), state),
            Self::Release { delay } => (is_own, released(sent, delay)),
            Self::Bury => (is_own, State::Buried),
            Self::Touch => (is_own, reserved),
            Self::HolderRefused => (!is_own, state),
            Self::KickJob => (is_parked, State::Ready),
            Self::KickJobRefused => (!is_parked, state),
            Self::Found => (is_there, state),
            Self::NotFound => (!is_there, state),
            Self::SeenReady => (state == State::Ready, state),
            Self::SeenDelayed => (matches!(state, State::Delayed { .. }), state),
            Self::SeenReserved => (is_held, state),
            Self::SeenBuried => (state == State::Buried, state),
        };
        is_possible.then_some(next)
    }
}

/// The state of a job after a put or release with this delay, which was sent at `sent`.
fn released(sent: Moment, delay: Duration) -> State {
    if delay.is_zero() { State::Ready } else { State::Delayed { due: sent.after(delay) } }
}

/// The spans in which uncertain events may happen to jobs of each tube.
#[derive(Debug, Default)]
pub(super) struct Windows<'a> {
    /// Kicks may have moved jobs. The spans are in order, and do not overlap.
    kicks: BTreeMap<&'a str, Vec<(Moment, Moment)>>,
    /// From this moment on, an unanswered reserve may hold a job.
    ghosts: BTreeMap<&'a str, Moment>,
    /// A reserve that was carried out twice may have held a job. The spans are as those of `kicks`.
    passing: BTreeMap<&'a str, Vec<(Moment, Moment)>>,
}

impl<'a> Windows<'a> {
    pub(super) fn new(index: &Index<'a>) -> Self {
        let mut windows = Self::default();
        for (tube, places) in &index.kicks {
            windows.kicks.insert(tube, spans(index, places));
        }
        for (tube, places) in &index.passing {
            windows.passing.insert(tube, spans(index, places));
        }
        for (tube, places) in &index.ghosts {
            if let Some(&first) = places.first() {
                windows.ghosts.insert(tube, index.record(first).invoked);
            }
        }
        windows
    }
}

/// The spans in which any of these commands may have its effect, in order, without overlaps.
fn spans(index: &Index<'_>, places: &[usize]) -> Vec<(Moment, Moment)> {
    let mut merged: Vec<(Moment, Moment)> = Vec::new();
    for record in places.iter().map(|&place| index.record(place)) {
        match merged.last_mut() {
            Some(last) if last.1 >= record.invoked => last.1 = last.1.max(fate::latest(record)),
            _ => merged.push((record.invoked, fate::latest(record))),
        }
    }
    merged
}

/// The first moment from `now` on that lies in one of the spans, and the end of that span.
fn next_within(spans: &[(Moment, Moment)], now: Moment) -> Option<(Moment, Moment)> {
    let next = spans.partition_point(|&(_, until)| until < now);
    spans.get(next).map(|&(from, until)| (from.max(now), until))
}

/// The uncertain events of one job.
pub(super) struct Env<'a, 'b> {
    pub(super) ttr: Duration,
    index: &'b Index<'a>,
    kicks: &'b [(Moment, Moment)],
    /// From this moment on, an unanswered `reserve` may hold it.
    ghost: Moment,
    passing: &'b [(Moment, Moment)],
    /// From this moment on, an unanswered `reserve-job` may hold it, even if it was delayed or buried.
    ghost_by_id: Moment,
    /// From this moment on, an unanswered `kick-job` may move it.
    kick_job: Moment,
    /// Unanswered deletes, releases and buries.
    doubtful: Vec<&'a Record>,
}

impl<'a, 'b> Env<'a, 'b> {
    pub(super) fn new(
        index: &'b Index<'a>,
        windows: &'b Windows<'a>,
        job: &Job,
        put: Put<'_>,
    ) -> Self {
        let mut env = Self {
            ttr: put.ttr,
            index,
            kicks: windows.kicks.get(put.tube).map_or(&[], Vec::as_slice),
            ghost: windows.ghosts.get(put.tube).copied().unwrap_or(NEVER),
            passing: windows.passing.get(put.tube).map_or(&[], Vec::as_slice),
            ghost_by_id: NEVER,
            kick_job: NEVER,
            doubtful: Vec::new(),
        };
        for record in job.records.iter().map(|&place| index.record(place)) {
            if !fate::is_doubtful(record) {
                continue;
            }
            match record.command {
                Command::ReserveJob { .. } => env.ghost_by_id = env.ghost_by_id.min(record.invoked),
                Command::KickJob { .. } => env.kick_job = env.kick_job.min(record.invoked),
                Command::Delete { .. } | Command::Release { .. } | Command::Bury { .. } => {
                    env.doubtful.push(record);
                }
                _ => {}
            }
        }
        env
    }

    /// Calls `to` with every state that the job may come to by an uncertain event or by the passage of time,
    /// and with the earliest moment. `is_busy` returns whether further commands of a connection need a place
    /// in the order, so that it cannot have ended.
    pub(super) fn steps(
        &self,
        state: State,
        now: Moment,
        is_busy: impl Fn(Connection) -> bool,
        mut to: impl FnMut(State, Moment),
    ) {
        match state {
            State::Absent | State::Deleted => return,
            State::Delayed { due } => {
                to(State::Ready, now.max(due));
                self.kicked(now, &mut to);
                self.held_by_id(now, &mut to);
            }
            State::Ready => {
                let from = self.ghost.min(self.ghost_by_id);
                if from < NEVER {
                    to(State::Ghost { until: NEVER }, now.max(from));
                } else if let Some((from, until)) = next_within(self.passing, now) {
                    to(State::Ghost { until }, from);
                }
            }
            State::Reserved { by, expires } => {
                let gone = if is_busy(by) { NEVER } else { self.index.sure_until(by) };
                to(State::Ready, now.max(expires.min(gone)));
            }
            State::Ghost { .. } => to(State::Ready, now),
            State::Buried => {
                self.kicked(now, &mut to);
                self.held_by_id(now, &mut to);
            }
        }
        for record in &self.doubtful {
            let by = index::connection(record);
            let is_own = matches!(state, State::Reserved { by: holder, .. } if holder == by);
            let is_free = !matches!(state, State::Reserved { .. } | State::Ghost { .. });
            let at = now.max(record.invoked);
            match record.command {
                Command::Delete { .. } if is_own || is_free => to(State::Deleted, at),
                Command::Release { delay, .. } if is_own => {
                    to(released(record.invoked, seconds(delay)), at);
                }
                Command::Bury { .. } if is_own => to(State::Buried, at),
                _ => {}
            }
        }
    }

    fn kicked(&self, now: Moment, to: &mut impl FnMut(State, Moment)) {
        let by_tube = next_within(self.kicks, now).map_or(NEVER, |(from, _)| from);
        let by_id = if self.kick_job == NEVER { NEVER } else { self.kick_job.max(now) };
        if by_tube.min(by_id) < NEVER {
            to(State::Ready, by_tube.min(by_id));
        }
    }

    fn held_by_id(&self, now: Moment, to: &mut impl FnMut(State, Moment)) {
        if self.ghost_by_id < NEVER {
            to(State::Ghost { until: NEVER }, now.max(self.ghost_by_id));
        }
    }
}
