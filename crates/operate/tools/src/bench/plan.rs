//! What the operator has asked for, and the limits that follow from it.

use std::num::NonZeroU32;
use std::time::Duration;

use super::body::HEADER_BYTES;
use super::error::BenchError;
use beanpole_protocol::{MOVER_TUBE, TubeName};

/// The most jobs in the queue, in addition to [`BACKLOG_PER_CONNECTION`]. Producers are faster than workers, and would
/// otherwise fill the server.
const BACKLOG_BASE: usize = 256;
const BACKLOG_PER_CONNECTION: usize = 4;
const BACKLOG_BYTES_MAX: usize = 128 << 20;

/// Some jobs are delayed for this long. If workers took every job at once, a crash would find none to lose.
pub(super) const DELAY_SECONDS: u32 = 1;
/// The least time between two delayed jobs, so that they are a small part of a heavy load.
const DELAY_SPACING_MIN: Duration = Duration::from_millis(10);

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// When puts are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// At even intervals, however slow the server is.
    PerSecond(NonZeroU32),
    /// Whenever a producer is free, and the workers have kept up.
    Max,
}

/// A load.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The server: HOST:PORT or unix:PATH.
    pub address: String,
    /// A tube that has neither jobs nor workers.
    pub tube: TubeName,
    /// When puts are due.
    pub pace: Pace,
    /// How long jobs are put.
    pub duration: Duration,
    /// The number of producers, and also that of workers.
    pub connections: usize,
    /// The size of a job's body.
    pub size_bytes: usize,
}

impl Pace {
    /// When the put with this number is due, from the start of the load. The first number is 0.
    pub(super) fn due(self, number: u64) -> Option<Duration> {
        match self {
            Self::PerSecond(rate) => Some(Duration::from_secs(number) / rate.get()),
            Self::Max => None,
        }
    }

    /// How many puts have a fixed time before `end`.
    pub(super) fn due_before(self, end: Duration) -> u64 {
        let Self::PerSecond(rate) = self else { return 0 };
        let puts = (end.as_nanos() * u128::from(rate.get())).div_ceil(NANOS_PER_SECOND);
        u64::try_from(puts).unwrap_or(u64::MAX)
    }
}

impl Plan {
    pub(super) fn check(&self) -> Result<(), BenchError> {
        let why = if self.size_bytes < HEADER_BYTES {
            format!("invalid --size: a job needs {HEADER_BYTES} bytes for its number")
        } else if self.size_bytes.saturating_mul(self.connections) > BACKLOG_BYTES_MAX {
            format!(
                "--size multiplied by --connections must be at most {}M",
                BACKLOG_BYTES_MAX >> 20
            )
        } else if self.tube == TubeName::default_tube() || self.tube.as_str() == MOVER_TUBE {
            format!("invalid --tube: other clients use the tube {}", self.tube)
        } else {
            return Ok(());
        };
        Err(BenchError::Invalid(why))
    }

    /// The most jobs that may be in the queue, or on their way to it.
    pub(super) fn backlog_max(&self) -> usize {
        let jobs = BACKLOG_BASE + BACKLOG_PER_CONNECTION * self.connections;
        jobs.min(BACKLOG_BYTES_MAX / self.size_bytes)
    }

    /// The least time between two delayed jobs. They take at most half of the backlog, so that they do not limit the rate.
    pub(super) fn delay_spacing(&self) -> Duration {
        let delayed_max = self.backlog_max() as f64 / 2.0;
        Duration::from_secs_f64(f64::from(DELAY_SECONDS) / delayed_max).max(DELAY_SPACING_MIN)
    }
}
