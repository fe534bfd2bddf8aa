//! The value of the tube rule `rate`.

use std::fmt;
use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::duration::{format_seconds, parse_seconds};

/// The most deliveries in one period.
pub(crate) const RATE_COUNT_MAX: u32 = 1_000_000;

/// The longest period, seconds. A tube exists until its last delivery no longer counts.
const PERIOD_SECONDS_MAX: u32 = 86_400;

/// A number of deliveries per period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    count: NonZeroU32,
    seconds: NonZeroU32,
}

impl Rate {
    /// Reads `100/s`, `5/min` or `300/15m`.
    pub(crate) fn read(typed: &str) -> Option<Self> {
        let (count, period) = typed.split_once('/')?;
        let period = period.trim();
        let one = if period.starts_with(char::is_alphabetic) { "1" } else { "" };
        let seconds = parse_seconds(&format!("{one}{period}")).ok()?;
        let rate = Self { count: count.trim().parse().ok()?, seconds: NonZeroU32::new(seconds)? };
        (rate.count.get() <= RATE_COUNT_MAX && seconds <= PERIOD_SECONDS_MAX).then_some(rate)
    }

    /// The time between two deliveries, rounded up.
    pub fn interval(self) -> Duration {
        let nanos = u64::from(self.seconds.get()) * 1_000_000_000;
        Duration::from_nanos(nanos.div_ceil(u64::from(self.count.get())))
    }

    /// The burst without the rule `burst`: the deliveries of a tenth of a second, which make up for late timers.
    pub fn default_burst(self) -> u32 {
        self.count.get().div_ceil(self.seconds.get().saturating_mul(10))
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let period = format_seconds(self.seconds.get());
        let unit = period.strip_prefix('1').filter(|rest| rest.starts_with(char::is_alphabetic));
        write!(f, "{}/{}", self.count, unit.unwrap_or(&period))
    }
}
