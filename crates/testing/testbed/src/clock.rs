//! The clock of a run. All clients, faults and samples are on one machine, so its monotonic clock orders them
//! exactly.

use std::fmt;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// A moment, in nanoseconds since the run began.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Moment(pub u64);

/// When a run began.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    began: Instant,
}

impl Clock {
    /// Starts the clock of a run.
    pub fn start() -> Self {
        Self { began: now() }
    }

    /// The time since the run began.
    pub fn now(&self) -> Moment {
        let elapsed = (now() - self.began).as_nanos();
        Moment(u64::try_from(elapsed).expect("a run takes less than 500 years"))
    }
}

impl Moment {
    /// The moment that is `duration` later.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        let nanoseconds = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(nanoseconds))
    }

    /// The time from `earlier` to this moment; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:.6} s", Duration::from_nanos(self.0).as_secs_f64())
    }
}

/// The monotonic clock as other processes read it, such as PHP with `hrtime`.
pub fn since_boot() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    Duration::try_from(time).expect("the monotonic clock is not negative")
}

/// The time, for deadlines that are not in a history.
#[expect(clippy::disallowed_methods, reason = "the one reader of time in this crate")]
pub fn now() -> Instant {
    Instant::now()
}
