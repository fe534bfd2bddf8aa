//! Who leads, as far as this member can tell by itself; logs each change.
//!
//! openraft names the last leader until another member asks for votes, even if that leader is dead
//! or has lost its majority. Here a leader counts only while it is heard.

use std::time::Duration;

use parking_lot::Mutex;

use super::lease::ticks;

/// If no leader has been heard for so long, nobody leads. An election takes less.
const NOBODY_AFTER: Duration = Duration::from_secs(1);

/// Who leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    /// Its number.
    pub member: u64,
    /// Since which term of Raft.
    pub term: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Logged {
    #[default]
    Nothing,
    Nobody,
    Leads(Leader),
}

/// Who leads, as it was last logged.
#[derive(Debug, Default)]
pub struct Leadership {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    logged: Logged,
    /// The last tick at which a leader was heard; 0 if none was.
    heard_at: u64,
    /// How often somebody began to lead.
    changes: u64,
}

impl Leadership {
    /// Notes the leader that is heard at `tick`, if any.
    pub fn observe(&self, tick: u64, leader: Option<Leader>) {
        match self.changed(tick, leader) {
            Logged::Leads(Leader { member, term }) => {
                tracing::info!(target: "beanpole", term, "member {member} is now the leader");
            }
            Logged::Nobody => {
                let millis = NOBODY_AFTER.as_millis();
                tracing::info!(
                    target: "beanpole",
                    "no leader: this member has had no contact with one for {millis} ms"
                );
            }
            Logged::Nothing => {}
        }
    }

    /// True if a leader was heard within `NOBODY_AFTER`.
    pub fn has_leader(&self) -> bool {
        matches!(self.inner.lock().logged, Logged::Leads(_))
    }

    /// How often a member has begun to lead since this one started.
    pub fn changes(&self) -> u64 {
        self.inner.lock().changes
    }

    /// The change that is to be logged at `tick`.
    fn changed(&self, tick: u64, leader: Option<Leader>) -> Logged {
        let mut inner = self.inner.lock();
        let now = match leader {
            Some(leader) => {
                inner.heard_at = tick;
                Logged::Leads(leader)
            }
            None if tick < inner.heard_at + ticks(NOBODY_AFTER) => return Logged::Nothing,
            None => Logged::Nobody,
        };
        if std::mem::replace(&mut inner.logged, now) == now {
            return Logged::Nothing;
        }
        inner.changes += u64::from(matches!(now, Logged::Leads(_)));
        now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Leader = Leader { member: 1, term: 4 };
    const LATER: Leader = Leader { member: 2, term: 5 };

    #[test]
    fn a_change_of_leader_is_logged_once() {
        let leadership = Leadership::default();
        assert_eq!(leadership.changed(1, Some(FIRST)), Logged::Leads(FIRST));
        assert_eq!(leadership.changed(2, Some(FIRST)), Logged::Nothing);
        assert_eq!(leadership.changed(20, None), Logged::Nothing);
        assert_eq!(leadership.changed(30, Some(LATER)), Logged::Leads(LATER));
        let again = Leader { term: 6, ..LATER };
        assert_eq!(leadership.changed(31, Some(again)), Logged::Leads(again));
    }

    #[test]
    fn nobody_leads_after_a_second_without_a_leader_and_that_is_logged_once() {
        let leadership = Leadership::default();
        leadership.changed(1, Some(FIRST));
        assert_eq!(leadership.changed(50, None), Logged::Nothing);
        assert!(leadership.has_leader());
        assert_eq!(leadership.changed(51, None), Logged::Nobody);
        assert_eq!(leadership.changed(52, None), Logged::Nothing);
        assert!(!leadership.has_leader());
        assert_eq!(leadership.changed(60, Some(FIRST)), Logged::Leads(FIRST), "it is heard again");
        assert_eq!(leadership.changes(), 2);
    }

    #[test]
    fn a_pause_in_hearing_the_leader_is_not_logged() {
        let leadership = Leadership::default();
        leadership.changed(1, Some(FIRST));
        leadership.changed(40, None);
        assert_eq!(leadership.changed(41, Some(FIRST)), Logged::Nothing);
    }

    #[test]
    fn who_has_just_started_waits_before_it_says_that_nobody_leads() {
        let leadership = Leadership::default();
        assert_eq!(leadership.changed(49, None), Logged::Nothing);
        assert!(!leadership.has_leader(), "nobody was heard yet");
        assert_eq!(leadership.changed(50, None), Logged::Nobody);
    }
}
