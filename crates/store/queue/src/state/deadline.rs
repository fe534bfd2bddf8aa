//! The timers of the queue in order of time.

use std::collections::BTreeSet;

use crate::ids::{JobId, LogicalTime, MemberId, SessionId, TubeId};

/// What happens at a deadline. Timers of the same time fire in this order: jobs become ready before
/// waits end, so that a job that is due together with a timeout still finds its waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The first delayed job of a tube becomes ready.
    Delay(JobId, TubeId),
    /// A tube's pause ends.
    Pause(TubeId),
    /// A tube's rate limit allows another delivery, or no longer depends on earlier ones.
    Pace(TubeId),
    /// A waiting session is warned that one of its jobs is about to run out of time.
    DeadlineSoon(SessionId),
    /// A reserved job's time to run is over.
    Expiry(JobId),
    /// The first overdue job of a tube has reached the limit of `overrun`.
    Overrun(TubeId),
    /// The grace for earlier incarnations of a member is over.
    Grace(MemberId),
    /// The lease of a detached session is over.
    Lease(SessionId),
    /// The timeout of a `reserve` is over.
    WaitOver(SessionId),
    /// The next ready job of a tube is too old.
    Age(TubeId),
}

/// Timers in the order in which they fire.
pub(crate) type Timers = BTreeSet<(LogicalTime, Timer)>;

/// The index of deadlines.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Deadlines {
    /// The timers that are never held.
    pub(crate) others: Timers,
    /// [`Timer::Delay`].
    pub(crate) delays: Timers,
    /// [`Timer::Age`]. Those of a backlog lie in the past, and would come before all others until it is gone.
    pub(crate) ages: Timers,
    /// The tubes that have a [`Timer::Pause`], so that a listing finds them without visiting all others.
    pub(crate) paused: BTreeSet<TubeId>,
}

/// What the last entry has left of the timers. It is not replicated, so no outcome may depend on it.
#[derive(Debug, Default)]
pub(crate) struct LeftTimers {
    /// If that entry has held timers, the next deadline of the others.
    pub(crate) beside_held: Option<Option<LogicalTime>>,
    /// Since when every entry has left a delay or an expiry that was due.
    pub(crate) behind_since: Option<LogicalTime>,
}

impl Deadlines {
    pub(crate) fn add(&mut self, at: LogicalTime, timer: Timer) {
        let added = self.index(timer).insert((at, timer));
        assert!(added, "{timer:?} is set twice at {at:?}");
        if let Timer::Pause(tube) = timer {
            self.paused.insert(tube);
        }
    }

    pub(crate) fn remove(&mut self, at: LogicalTime, timer: Timer) {
        let removed = self.index(timer).remove(&(at, timer));
        assert!(removed, "{timer:?} is not set at {at:?}");
        if let Timer::Pause(tube) = timer {
            self.paused.remove(&tube);
        }
    }

    pub(crate) fn first(&self) -> Option<(LogicalTime, Timer)> {
        self.others.first().copied().into_iter().chain(self.first_recall()).min()
    }

    /// The first of the timers that may bring a cold job into memory.
    pub(crate) fn first_recall(&self) -> Option<(LogicalTime, Timer)> {
        self.delays.first().into_iter().chain(self.ages.first()).min().copied()
    }

    /// All of those that are due at this time.
    pub(crate) fn due_recalls(&self, now: LogicalTime) -> impl Iterator<Item = Timer> {
        let indexes = [&self.delays, &self.ages].into_iter();
        indexes
            .flat_map(move |index| index.iter().take_while(move |(at, _)| *at <= now))
            .map(|(_, timer)| *timer)
    }

    fn index(&mut self, timer: Timer) -> &mut Timers {
        match timer {
            Timer::Delay(..) => &mut self.delays,
            Timer::Age(_) => &mut self.ages,
            _ => &mut self.others,
        }
    }
}
