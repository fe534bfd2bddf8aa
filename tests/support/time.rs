//! The clock of the integration tests.

use std::time::{Duration, Instant};

/// The monotonic clock of this machine.
#[expect(clippy::disallowed_methods, reason = "tests watch real servers in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Polls until the condition holds, and fails the test after `limit`.
pub(crate) fn wait_until(what: &str, limit: Duration, mut is_true: impl FnMut() -> bool) {
    let deadline = now() + limit;
    while !is_true() {
        assert!(now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
