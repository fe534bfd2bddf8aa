//! The clocks of the machine. All time is read here.
//!
//! Clippy refuses `Instant::now` and `SystemTime::now` everywhere else.

use std::fmt::Debug;
use std::time::{Duration, SystemTime};

use beanpole_planted::{self as planted, Bug};
use rustix::time::{ClockId, clock_gettime};

use crate::simulated::{World, world};

/// The clocks of a machine, in nanoseconds.
pub trait Clock: Send + Sync + Debug {
    /// Time since the machine booted, including suspensions. Never goes back.
    fn boot_nanos(&self) -> u64;
    /// Time since 1970 by the wall clock. May jump.
    fn wall_nanos(&self) -> u64;
    /// A random number that the machine chooses at each boot; 0 if unknown.
    fn boot_id(&self) -> u128;
}

/// The clocks of this machine.
#[derive(Debug)]
pub struct SystemClock {
    boot_id: u128,
}

impl SystemClock {
    /// `boot_id` is the text of the kernel's `random/boot_id`, or `None` when it could not be read:
    /// then every restart counts as a reboot.
    pub fn new(boot_id: Option<&str>) -> Self {
        let hex: String =
            boot_id.unwrap_or_default().chars().filter(char::is_ascii_hexdigit).collect();
        Self { boot_id: u128::from_str_radix(&hex, 16).unwrap_or(0) }
    }
}

impl Clock for SystemClock {
    fn boot_nanos(&self) -> u64 {
        match planted::is(Bug::WallClock) {
            true => self.wall_nanos(),
            false => world().map_or_else(|| read(ClockId::Boottime), World::boot_nanos),
        }
    }

    /// Reads the clock through the C library, unlike `boot_nanos`, so that tests can make it jump
    /// with libfaketime.
    #[expect(clippy::disallowed_methods, reason = "this is the only reader of time")]
    fn wall_nanos(&self) -> u64 {
        if let Some(world) = world() {
            return world.wall_nanos();
        }
        let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
    }

    fn boot_id(&self) -> u128 {
        self.boot_id
    }
}

/// The time since the machine booted, for measuring intervals.
pub fn since_boot() -> Duration {
    Duration::from_nanos(SystemClock::new(None).boot_nanos())
}

fn read(id: ClockId) -> u64 {
    let time = clock_gettime(id);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}
