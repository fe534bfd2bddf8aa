//! Waits for log lines. A server writes its log on a separate thread, so a line can appear after the reply or
//! the other effect that it describes.

use std::thread;
use std::time::Duration;

use super::{PATIENCE, now};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Calls `read` until the log has a complete line that contains `text`, and returns the log.
///
/// # Panics
///
/// No such line appears within [`PATIENCE`].
#[track_caller]
pub(crate) fn wait_for_log(read: impl Fn() -> String, text: &str) -> String {
    let deadline = now() + PATIENCE;
    loop {
        let log = read();
        if log.find(text).is_some_and(|start| log[start..].contains('\n')) {
            return log;
        }
        assert!(now() < deadline, "the log does not contain {text:?}:\n{log}");
        thread::sleep(POLL_INTERVAL);
    }
}
