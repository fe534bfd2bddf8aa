//! When a follower asks for an election.
//!
//! openraft would wait for a random time. This member asks at once when the leader is silent or its
//! link has ended: a pre-vote makes it harmless to ask too early. When the term has risen, it asks
//! nothing for a while: with slow disks, it would else abort elections that are under way.
//!
//! Members that have heard a leader elect no other for [`Timing::election_max`]. Each takes that
//! back when it finds the leader's process gone. It can be wrong, if the network resets and refuses
//! connections. Then it may hear the same leader again, and goes on refusing votes.

use std::sync::atomic::{AtomicU64, Ordering};

use super::lease::ticks;
use super::timing::Timing;
use beanpole_system::random;

/// How many elections in a row may be asked for at every tick. After that there is probably no
/// majority.
const EVERY_TICK_MAX: u64 = 100;

/// After that, one tick in so many is used.
const RARE_TICKS: u64 = 5;

/// The pause after a new term is longer by up to this, so that two members do not collide in every round.
const JITTER_TICKS: u64 = 5;

/// No leader has been heard; the first tick is 1.
const NEVER: u64 = 0;

/// No leader has been lost; the first member is 1.
const NOBODY: u64 = 0;

/// No leader has been given up; the first term is 1.
const NO_TERM: u64 = 0;

/// What this member knows of the leader and of past elections.
#[derive(Debug)]
pub struct Elections {
    silence_ticks: u64,
    pause_ticks: u64,
    loyal_ticks: u64,
    overdue_ticks: u64,
    /// The tick at which a leader last answered.
    heard_at: AtomicU64,
    /// The leader whose links have ended.
    lost: AtomicU64,
    /// The term whose leader's process was last found gone.
    given_up: AtomicU64,
    term: AtomicU64,
    /// No election is asked for before this tick.
    paused_until: AtomicU64,
    /// How many elections in a row were due.
    asked: AtomicU64,
}

impl Elections {
    /// No leader has been heard yet.
    pub fn new(timing: &Timing) -> Self {
        Self {
            silence_ticks: ticks(timing.heartbeat * 3),
            pause_ticks: ticks(timing.election_min),
            loyal_ticks: ticks(timing.election_max),
            overdue_ticks: ticks(timing.beat_overdue()),
            heard_at: AtomicU64::new(NEVER),
            lost: AtomicU64::new(NOBODY),
            given_up: AtomicU64::new(NO_TERM),
            term: AtomicU64::new(0),
            paused_until: AtomicU64::new(0),
            asked: AtomicU64::new(0),
        }
    }

    /// Notes that the leader has answered at `tick`.
    pub fn heard(&self, tick: u64) {
        self.heard_at.store(tick, Ordering::Relaxed);
        self.lost.store(NOBODY, Ordering::Relaxed);
        self.asked.store(0, Ordering::Relaxed);
    }

    /// Leaves so many ticks before `tick` out of the leader's silence, because this member did not run in them. The
    /// leader may have been paused too, and resume a moment later.
    pub fn excuse(&self, ticks: u64, tick: u64) {
        let heard_at = self.heard_at.load(Ordering::Relaxed);
        if heard_at != NEVER {
            self.heard_at.store(tick.min(heard_at + ticks), Ordering::Relaxed);
        }
    }

    /// True if the leader has answered shortly before `tick`.
    pub fn is_heard(&self, tick: u64) -> bool {
        let heard_at = self.heard_at.load(Ordering::Relaxed);
        heard_at != NEVER && tick <= heard_at + self.silence_ticks
    }

    /// For how many ticks after `tick` there is no reason to doubt the leader, even if nothing arrives.
    pub fn calm_ticks(&self, tick: u64) -> u64 {
        let heard_at = self.heard_at.load(Ordering::Relaxed);
        let is_doubted = heard_at == NEVER || self.lost.load(Ordering::Relaxed) != NOBODY;
        if is_doubted { 0 } else { (heard_at + self.overdue_ticks).saturating_sub(tick) }
    }

    /// Notes that the link to `leader` has ended because its process has.
    pub fn lost(&self, leader: u64) {
        self.lost.store(leader, Ordering::Relaxed);
    }

    /// Notes that the process of the leader of `term` is gone.
    pub fn give_up(&self, term: u64) {
        self.heard_at.store(NEVER, Ordering::Relaxed);
        self.given_up.store(term, Ordering::Relaxed);
    }

    /// True if the leader of `term` was given up and has answered since, so that this member must
    /// not vote for another. openraft's own promise cannot be renewed within a term.
    pub fn is_loyal_again(&self, tick: u64, term: u64) -> bool {
        let heard_at = self.heard_at.load(Ordering::Relaxed);
        self.given_up.load(Ordering::Relaxed) == term
            && heard_at != NEVER
            && tick <= heard_at + self.loyal_ticks
    }

    /// True if an election is to be asked for at `tick`. `leader` is the last one known in `term`.
    pub fn is_due(&self, tick: u64, term: u64, leader: Option<u64>) -> bool {
        if self.term.swap(term, Ordering::Relaxed) < term {
            let pause = self.pause_ticks + random::number() % JITTER_TICKS;
            self.paused_until.store(tick + pause, Ordering::Relaxed);
        }
        if tick < self.paused_until.load(Ordering::Relaxed) {
            return false;
        }
        let is_lost = leader.is_none_or(|leader| leader == self.lost.load(Ordering::Relaxed));
        if !is_lost && tick <= self.heard_at.load(Ordering::Relaxed) + self.silence_ticks {
            return false;
        }
        let asked = self.asked.fetch_add(1, Ordering::Relaxed);
        asked < EVERY_TICK_MAX || asked.is_multiple_of(RARE_TICKS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elections() -> Elections {
        let elections = Elections::new(&Timing::default());
        assert!(!elections.is_due(100, 1, Some(2)), "the term has just risen");
        elections.heard(120);
        elections
    }

    #[test]
    fn a_leader_that_is_heard_is_left_alone() {
        let elections = elections();
        assert!(!elections.is_due(121, 1, Some(2)));
        assert!(!elections.is_due(129, 1, Some(2)));
    }

    #[test]
    fn a_leader_is_heard_for_a_short_while() {
        let elections = Elections::new(&Timing::default());
        assert!(!elections.is_heard(1), "none has been heard yet");
        elections.heard(120);
        assert!(elections.is_heard(129) && !elections.is_heard(130));
    }

    #[test]
    fn silence_or_the_end_of_its_link_calls_an_election() {
        let elections = elections();
        assert!(elections.is_due(150, 1, Some(2)));
        elections.heard(150);
        elections.lost(2);
        assert!(elections.is_due(151, 1, Some(2)));
        assert!(!elections.is_due(151, 1, Some(3)), "another member leads");
        assert!(elections.is_due(151, 1, None));
    }

    #[test]
    fn a_leader_that_was_given_up_and_is_heard_again_is_defended() {
        let elections = elections();
        assert!(!elections.is_loyal_again(121, 1), "openraft keeps the promise");
        elections.give_up(1);
        assert!(!elections.is_loyal_again(121, 1));
        assert!(elections.is_due(121, 1, Some(2)));
        elections.heard(130);
        assert!(!elections.is_due(131, 1, Some(2)));
        assert!(elections.is_loyal_again(150, 1) && !elections.is_loyal_again(151, 1));
        assert!(!elections.is_loyal_again(131, 2), "there is another leader");
    }

    #[test]
    fn after_many_elections_without_a_leader_they_are_asked_for_less_often() {
        let elections = elections();
        let asked = (200..700).filter(|tick| elections.is_due(*tick, 1, Some(2))).count();
        assert_eq!(asked as u64, EVERY_TICK_MAX + 400 / RARE_TICKS);
        elections.heard(700);
        elections.lost(2);
        assert!((701..711).all(|tick| elections.is_due(tick, 1, Some(2))));
    }

    #[test]
    fn no_election_is_asked_for_while_another_is_under_way() {
        let elections = elections();
        elections.lost(2);
        assert!(elections.is_due(130, 1, Some(2)));
        assert!(!elections.is_due(131, 2, None));
        assert!(!elections.is_due(140, 2, None));
        assert!(elections.is_due(140 + JITTER_TICKS, 2, None));
    }
}
