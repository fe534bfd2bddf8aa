//! The output of a demo.

use std::io;
use std::sync::LazyLock;
use std::time::Duration;

use beanpole_system::lines::Lines;

/// How long the demo waits at its end for a slow reader.
const FINISH_LIMIT: Duration = Duration::from_secs(1);

/// Lines are written by a thread of its own, because a terminal that is stopped must not stop the demo.
static SCREEN: LazyLock<Lines> = LazyLock::new(|| Lines::start(io::stdout(), tell_of_lost));

/// Prints a line.
pub(super) fn tell(line: &str) {
    SCREEN.push(format!("{line}\n").as_bytes());
}

fn tell_of_lost(lost: u64) {
    tell(&format!("{lost} lines were dropped since startup, because the output was blocked"));
}

/// Waits until all lines are written, but not for long.
pub(super) fn finish() {
    SCREEN.finish(FINISH_LIMIT);
}
