//! What the unit tests of several crates share: a disk that can lose its power, golden files, seeded
//! random numbers, a clock.

use std::sync::Arc;
use std::time::Duration;

pub mod bit_damage;
pub mod golden;
pub mod random;
pub mod sim;
#[cfg(test)]
mod tests;
pub mod variants;

/// The machine's clock, for code that is handed the time.
#[expect(clippy::disallowed_methods, reason = "time is handed in; here by a test")]
pub fn test_now() -> Arc<dyn Fn() -> Duration + Send + Sync> {
    let start = std::time::Instant::now();
    Arc::new(move || start.elapsed())
}
