//! Summarizes refused puts in two log lines: one when the refusals start, and one when they end.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

/// A period of refusals ends after this long without one. With a shorter time, every retry of a client would log two
/// more lines.
const CALM: Duration = Duration::from_secs(10);

/// Counts puts that were refused for one reason.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    spell: Mutex<Option<Spell>>,
    total: AtomicU64,
    /// The uptime at the latest refusal.
    last: Mutex<Option<Duration>>,
}

/// A period in which puts are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spell {
    /// The uptime at the first refusal.
    pub(crate) began: Duration,
    /// The uptime at the latest refusal.
    last: Duration,
    /// The number of refusals.
    pub(crate) count: u64,
}

impl Refusals {
    /// Counts a refused put. Returns true if it starts a new period. `now` is the uptime.
    pub(crate) fn count(&self, now: Duration) -> bool {
        self.total.fetch_add(1, Ordering::Relaxed);
        *self.last.lock() = Some(now);
        let mut spell = self.spell.lock();
        let begins = spell.is_none();
        let spell = spell.get_or_insert(Spell { began: now, last: now, count: 0 });
        spell.last = now;
        spell.count += 1;
        begins
    }

    /// Ends and returns the current period if there is capacity again, and no put was refused for [`CALM`].
    pub(crate) fn end(&self, now: Duration, has_room: bool) -> Option<Spell> {
        let is_over = |spell: &mut Spell| has_room && now.saturating_sub(spell.last) >= CALM;
        self.spell.lock().take_if(is_over)
    }

    /// The current period, if there is one.
    pub(super) fn spell(&self) -> Option<Spell> {
        *self.spell.lock()
    }

    pub(super) fn has_any_since(&self, uptime: Duration) -> bool {
        *self.last.lock() >= Some(uptime)
    }

    /// How many puts were refused since the start.
    pub(super) fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }
}

impl Spell {
    /// The time from the first refusal to the last.
    pub(crate) fn duration(&self) -> Duration {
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
