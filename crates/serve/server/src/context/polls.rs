//! Recognizes an agent that keeps asking for the members on the member port, but never arrives on the client port.

use std::time::Duration;

/// An agent is cut off after this long and this many requests. A few commands with its profile are not enough.
const DURATION_MIN: Duration = Duration::from_secs(30);
const COUNT_MIN: u32 = 5;

/// A longer pause begins a new series. Each request goes to a random member, so one member sees long pauses.
const PAUSE_MAX: Duration = Duration::from_secs(50);

/// A host that has been silent for this long may have been switched off.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// A series of requests from a host without a trunk. The times are since the boot of the machine.
#[derive(Default)]
pub(super) struct Polls {
    first: Duration,
    last: Duration,
    count: u32,
}

impl Polls {
    pub(super) fn add(&mut self, now: Duration) {
        if self.count == 0 || now > self.last + PAUSE_MAX {
            (self.first, self.count) = (now, 0);
        }
        (self.last, self.count) = (now, self.count.saturating_add(1));
    }

    pub(super) fn is_cut_off(&self, now: Duration) -> bool {
        let has_lasted = self.count >= COUNT_MIN && self.last >= self.first + DURATION_MIN;
        has_lasted && now <= self.last + SILENCE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_that_keeps_asking_is_cut_off() {
        for (times, now, expected) in [
            (&[0, 5, 10, 20, 30][..], 40, true),
            (&[0, 5, 10, 20, 30], 46, false),
            (&[0, 5, 10, 20, 29], 40, false),
            (&[0, 40], 40, false),
            (&[0, 60, 120, 180, 240], 240, false),
        ] {
            let mut polls = Polls::default();
            times.iter().for_each(|at| polls.add(Duration::from_secs(*at)));
            assert_eq!(polls.is_cut_off(Duration::from_secs(now)), expected, "{times:?} at {now}");
        }
    }
}
