//! Random numbers, from the kernel.

use std::time::Duration;

use rustix::rand::{GetRandomFlags, getrandom};

/// The kernel interrupts no request of up to so many bytes.
const BYTES_MAX: usize = 256;

/// Fills `bytes` with random ones.
///
/// # Panics
///
/// When there are more than 256.
pub fn fill(bytes: &mut [u8]) {
    assert!(bytes.len() <= BYTES_MAX, "{} random bytes at once", bytes.len());
    if let Some(world) = crate::simulated::world() {
        return world.fill(bytes);
    }
    let filled = getrandom(&mut *bytes, GetRandomFlags::empty());
    assert_eq!(filled, Ok(bytes.len()), "the kernel always has random bytes");
}

/// A random number.
pub fn number() -> u64 {
    let mut bytes = [0; 8];
    fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

/// Half to one and a half of `time`.
pub fn jittered(time: Duration) -> Duration {
    let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX / 2).max(1);
    Duration::from_micros(micros / 2 + number() % micros)
}
