//! Turns many refused puts into two lines of the log: one when refusals begin, one when they are over.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

/// Refusals are over after this time without one. With a shorter time, clients that try again would cause two
/// lines each time.
const CALM: Duration = Duration::from_secs(10);

/// Counts puts that were refused for one reason.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    spell: Mutex<Option<Spell>>,
    total: AtomicU64,
}

/// A period in which puts are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spell {
    /// When the first was refused, as time since the start.
    pub(crate) began: Duration,
    /// When the last was refused.
    last: Duration,
    /// How many there were.
    pub(crate) count: u64,
}

impl Refusals {
    /// Counts a refused put. Returns true if it is the first of a spell. `now` is the time since the start.
    pub(crate) fn count(&self, now: Duration) -> bool {
        self.total.fetch_add(1, Ordering::Relaxed);
        let mut spell = self.spell.lock();
        let begins = spell.is_none();
        let spell = spell.get_or_insert(Spell { began: now, last: now, count: 0 });
        spell.last = now;
        spell.count += 1;
        begins
    }

    /// Returns the spell if it is over: there is room again, and no put was refused for a while.
    pub(crate) fn end(&self, now: Duration, has_room: bool) -> Option<Spell> {
        let is_over = |spell: &mut Spell| has_room && now.saturating_sub(spell.last) >= CALM;
        self.spell.lock().take_if(is_over)
    }

    /// The spell that is not over yet.
    pub(super) fn spell(&self) -> Option<Spell> {
        *self.spell.lock()
    }

    /// How many puts were refused since the start.
    pub(super) fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }
}

impl Spell {
    /// The time from the first refusal to the last.
    pub(super) fn duration(&self) -> Duration {
        self.last.saturating_sub(self.began)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spell_begins_once_and_ends_once_when_there_is_room_and_calm() {
        let refusals = Refusals::default();
        let at = Duration::from_secs;
        assert_eq!(refusals.end(at(1), true), None);
        let began = [5, 6, 12].map(|second| refusals.count(at(second)));
        assert_eq!(began, [true, false, false]);
        assert_eq!(refusals.end(at(21), true), None, "somebody was refused a moment ago");
        assert_eq!(refusals.end(at(22), false), None, "nobody asks, and there is no room");
        assert_eq!(refusals.spell().map(|spell| spell.count), Some(3));
        let spell = refusals.end(at(22), true).expect("it is over");
        assert_eq!((spell.count, spell.duration()), (3, at(7)));
        assert_eq!((refusals.end(at(99), true), refusals.spell()), (None, None));
        assert!(refusals.count(at(99)), "another one");
        assert_eq!(refusals.total(), 4);
    }
}
