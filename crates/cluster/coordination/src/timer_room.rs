//! Which other members have no room for the cold jobs that timers would bring into memory.
//!
//! One such member holds the timers of the whole cluster. It could not refuse the entries, and they are so small that a
//! full log would not stop them before they exhaust its memory.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::roster::Members;

/// A shortage that is neither repeated nor taken back ends after this time, which outlasts a restart of its member.
const SHORTAGE_LIFE: Duration = Duration::from_secs(60);

/// The boot times of the last reports of a shortage.
#[derive(Debug, Default)]
pub struct TimerRoom(BTreeMap<u64, Duration>);

impl TimerRoom {
    /// Notes a report.
    pub fn note(&mut self, member: u64, lacks_room: bool, now: Duration) {
        self.0.retain(|other, at| *other != member && now < *at + SHORTAGE_LIFE);
        self.0.extend(lacks_room.then_some((member, now)));
    }

    /// The members that lack room.
    pub fn lacking(&self, now: Duration) -> Members {
        self.0.iter().filter(|(_, at)| now < **at + SHORTAGE_LIFE).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_lasts_until_it_is_taken_back_or_its_member_is_long_gone() {
        let (mut room, start) = (TimerRoom::default(), Duration::ZERO);
        room.note(2, true, start);
        room.note(3, true, start);
        room.note(2, false, start);
        assert_eq!(room.lacking(SHORTAGE_LIFE / 2), [3].into());
        assert_eq!(room.lacking(SHORTAGE_LIFE), [].into());
    }
}
