//! The clock of the run.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use beanpole_testbed::clock::Moment;
use tokio::time::{Instant, Timeout};

/// Each reading of the clock takes this long, so that no two moments of a history are equal.
const READING_NANOS: u64 = 20;

/// The wall clock when a run begins: 8 seconds before a full minute, so that schedules come due during faults.
const WALL_BEGIN_NANOS: u64 = (1_800_000_000 - 8) * 1_000_000_000;

static BEGAN: OnceLock<Instant> = OnceLock::new();
static LAST_READING: AtomicU64 = AtomicU64::new(0);

/// Starts the clock. Must be called inside the runtime, whose paused clock it reads.
pub(super) fn begin() {
    BEGAN.set(Instant::now()).expect("there is one world in a process");
}

/// The time of timers: whole milliseconds since the run began.
pub fn millis() -> u64 {
    BEGAN.get().map_or(0, |began| began.elapsed().as_millis() as u64)
}

/// The time since the run began. It is later than any earlier reading.
pub fn now() -> Moment {
    let nanos = (millis() * 1_000_000).max(LAST_READING.load(Relaxed) + READING_NANOS);
    LAST_READING.store(nanos, Relaxed);
    Moment(nanos)
}

/// The wall clock of a machine that was never set, nanoseconds since 1970.
pub fn wall_nanos() -> u64 {
    WALL_BEGIN_NANOS + now().0
}

pub async fn sleep(millis: u64) {
    if millis > 0 {
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }
}

/// Never ends before `limit` has passed by [`now`], which is ahead of the timers by the readings of this millisecond.
pub fn timeout<F: Future>(limit: Duration, future: F) -> Timeout<F> {
    let ahead = LAST_READING.load(Relaxed).saturating_sub(millis() * 1_000_000);
    tokio::time::timeout(limit + Duration::from_nanos(ahead), future)
}
