//! When a member asks for votes, and when it refuses them.
//!
//! A member defends its leader for [`Timing::election_max`] after each contact, unless the leader's process is gone.
//! As soon as it no longer does, it asks the others whether they would elect it. That pre-vote makes it
//! harmless to ask too early.
//!
//! When the term has risen, a member neither asks nor agrees to another election for a while, because that would abort the
//! one that is under way. This pause follows the measured times, and doubles with each term that ends without a leader.
//!
//! All times are boot times.

use std::time::Duration;

use parking_lot::Mutex;

use super::lease::TICK;
use super::progress::Standing;
use super::timing::{Pace, Timing};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::random;

/// For this long, a refused pre-vote is repeated at every tick. After that, there is probably no quorum.
const EAGER_FOR: Duration = Duration::from_secs(2);
const RETRY_RARELY: Duration = Duration::from_millis(100);

/// The pause after a new term is longer by up to this, so that two members do not collide in every round.
const JITTER_TICKS: u64 = 5;

/// The most that saving a vote adds to that pause, the most doublings, and the most that they can make of it.
const SAVING_MAX: Duration = Duration::from_secs(3);
const DOUBLINGS_MAX: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// A member that has asked for a pre-vote counts as looking for a leader for this long.
const CANDIDATE_LIFE: Duration = Duration::from_secs(2);

/// What this member knows of the leader and of past elections.
#[derive(Debug)]
pub struct Elections {
    timing: Timing,
    state: Mutex<State>,
}

/// A member's vote, as a beat finds it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ballot {
    /// The term of the last vote that is saved.
    pub term: u64,
    /// How long saving it has taken.
    pub saving_time: Duration,
    /// The next vote is waiting for the disk.
    pub is_saving: bool,
}

#[derive(Debug, Default)]
struct State {
    ballot: Ballot,
    standing: Standing,
    /// The term and the time of the last contact with a leader.
    contact: Option<(u64, Duration)>,
    /// When the leader last renewed the lease, unless the link for that has ended since.
    renewed_at: Option<Duration>,
    renewals: u64,
    /// The end of the pause after a new term.
    electing_until: Duration,
    /// The terms in a row that have had no leader.
    failed_terms: u32,
    /// This member does not ask before this time.
    patient_until: Duration,
    /// Since when it has defended no leader, and has waited for no election.
    free_since: Option<Duration>,
    /// When another member last asked for a pre-vote.
    asked_at: Option<Duration>,
}

impl State {
    /// The last contact with a leader whose term is not over.
    fn contact_at(&self) -> Option<Duration> {
        self.contact.filter(|(term, _)| *term >= self.ballot.term).map(|(_, at)| at)
    }

    fn is_electing(&self, now: Duration) -> bool {
        self.ballot.is_saving || (self.contact_at().is_none() && now < self.electing_until)
    }
}

impl Elections {
    /// A member that starts in `term`. If it `has_followed` another, it may have had contact just before.
    pub fn new(timing: &Timing, term: u64, has_followed: bool, now: Duration) -> Self {
        let state = State {
            ballot: Ballot { term, ..Ballot::default() },
            contact: has_followed.then_some((term, now)),
            patient_until: now + timing.election_min,
            ..State::default()
        };
        Self { timing: timing.clone(), state: Mutex::new(state) }
    }

    /// Notes that this member has won the last election, and taken over.
    pub fn settle(&self) {
        let mut state = self.state.lock();
        (state.electing_until, state.failed_terms) = (Duration::ZERO, 0);
    }

    /// Notes that the leader of `term` is alive.
    pub fn contact(&self, term: u64, now: Duration) {
        let mut state = self.state.lock();
        if term >= state.ballot.term {
            (state.contact, state.failed_terms) = (state.contact.max(Some((term, now))), 0);
        }
    }

    /// Notes that the leader of `term` has renewed the lease.
    pub fn renewed(&self, term: u64, now: Duration) {
        self.contact(term, now);
        let mut state = self.state.lock();
        (state.renewed_at, state.renewals) = (Some(now), state.renewals + 1);
    }

    /// How often a leader has renewed the lease.
    pub fn renewals(&self) -> u64 {
        self.state.lock().renewals
    }

    /// Notes that the link for renewals has ended.
    pub fn lost(&self) {
        self.state.lock().renewed_at = None;
    }

    /// Notes that the process of the leader of `term` has ended. Another contact with it takes that back.
    pub fn give_up(&self, term: u64) {
        let mut state = self.state.lock();
        if state.contact.take_if(|(led, _)| *led <= term).is_some() {
            state.electing_until = Duration::ZERO;
        }
    }

    /// Notes that another member has asked for a pre-vote.
    pub fn note_candidate(&self, now: Duration) {
        self.state.lock().asked_at = Some(now);
    }

    /// True if another member is looking for a leader.
    pub fn hears_candidate(&self, now: Duration) -> bool {
        self.state.lock().asked_at.is_some_and(|at| now < at + CANDIDATE_LIFE)
    }

    /// Asks for no votes for a few heartbeats, because this member has begun an election that its vote does not show yet.
    pub fn hold_back(&self, now: Duration) {
        self.state.lock().patient_until = now + self.timing.heartbeat * 3;
    }

    /// Notes a pause of this process. The leader may have been paused too, and resume a moment later. A member that had no
    /// leader before is not held back, or one whose host throttles it would never ask.
    pub fn excuse(&self, now: Duration) {
        if self.state.lock().free_since.is_none() {
            self.hold_back(now);
        }
    }

    /// Adds what a beat has found.
    pub fn observe(&self, ballot: Ballot, standing: Standing, now: Duration) {
        let mut state = self.state.lock();
        let has_new_vote =
            ballot.term > state.ballot.term || state.ballot.is_saving && !ballot.is_saving;
        if has_new_vote {
            state.electing_until = now + self.pause(ballot, standing.pace, state.failed_terms);
        }
        let is_new_term = std::mem::replace(&mut state.ballot, ballot).term < ballot.term;
        if is_new_term && state.contact_at().is_none() {
            state.failed_terms = DOUBLINGS_MAX.min(state.failed_terms + 1);
        }
        state.standing = standing;
        let defends = self.defends(&state, now);
        if let Some((_, at)) = state.contact.as_mut().filter(|_| defends && standing.delays_leader)
        {
            *at = now;
        }
        let is_free = !defends && !state.is_electing(now);
        state.free_since = is_free.then(|| state.free_since.unwrap_or(now));
    }

    /// True if this member votes for no other than its leader, unless that one has handed over.
    pub fn defends_leader(&self, now: Duration) -> bool {
        self.defends(&self.state.lock(), now)
    }

    /// True if this member agrees to no new election.
    pub fn refuses_pre_votes(&self, now: Duration) -> bool {
        let state = self.state.lock();
        self.defends(&state, now) || state.is_electing(now)
    }

    /// If this member should ask for votes, the time after which it repeats a refused request. It asks two round trips late,
    /// measured to its `nearest_quorum`, so that a nearer member has won by then.
    pub fn campaign(&self, nearest_quorum: Duration, now: Duration) -> Option<Duration> {
        let state = self.state.lock();
        let free_for = now.saturating_sub(state.free_since?);
        // The last heartbeat may have reached only the nearer member, which then defends its leader for a beat longer.
        let missed_beat = if nearest_quorum >= TICK { self.timing.beat() } else { Duration::ZERO };
        let is_late_enough =
            free_for + TICK > nearest_quorum * 2 + missed_beat || planted::is(Bug::FarMemberPrompt);
        let is_due = is_late_enough && now >= state.patient_until && !self.defends(&state, now);
        is_due.then_some(if free_for < EAGER_FOR { TICK } else { RETRY_RARELY })
    }

    /// True if a leader's messages arrive, whatever they bring.
    pub fn has_contact(&self, now: Duration) -> bool {
        let state = self.state.lock();
        state.contact_at().is_some_and(|at| now < at + self.timing.silence_max(state.standing.pace))
    }

    /// True if the leader has renewed the lease a moment ago.
    pub fn is_heard(&self, now: Duration) -> bool {
        let state = self.state.lock();
        let silence_max = self.timing.heartbeat * 3 + state.standing.pace.round_trip * 2;
        state.renewed_at.is_some_and(|at| now <= at + silence_max)
    }

    /// For how long there is no reason to doubt the leader, even if nothing arrives.
    pub fn calm_for(&self, now: Duration) -> Duration {
        let overdue_at = self.state.lock().renewed_at.map(|at| at + self.timing.beat_overdue());
        overdue_at.unwrap_or_default().saturating_sub(now)
    }

    fn defends(&self, state: &State, now: Duration) -> bool {
        state.contact_at().is_some_and(|at| now < at + self.timing.election_max)
    }

    /// The time for the others to get a request, save their votes, and hear from the winner.
    fn pause(&self, ballot: Ballot, pace: Pace, failed_terms: u32) -> Duration {
        let least = self.timing.election_min + TICK * (random::number() % JITTER_TICKS) as u32;
        if planted::is(Bug::FixedPatience) {
            return least;
        }
        let pause = least + pace.round_trip * 2 + ballot.saving_time.min(SAVING_MAX) * 2;
        (pause * (1 << failed_terms)).min(PAUSE_MAX).max(pause)
    }
}

#[cfg(test)]
mod tests;
