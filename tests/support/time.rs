//! The clock of the integration tests.

use std::time::{Duration, Instant};

use super::PATIENCE;

/// The monotonic clock of this machine.
#[expect(clippy::disallowed_methods, reason = "tests watch real servers in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Polls until the condition holds, and fails the test if that takes too long.
pub(crate) fn wait_until(what: &str, is_true: impl Fn() -> bool) {
    let deadline = now() + 4 * PATIENCE;
    while !is_true() {
        assert!(now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
