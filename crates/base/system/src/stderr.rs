//! Writes the program's log to stderr without waiting for the reader.

use std::io;
use std::sync::LazyLock;
use std::time::Duration;

use crate::lines::Lines;

/// How long the process waits at its end for the last lines to be written.
const FINISH_LIMIT: Duration = Duration::from_secs(1);

static STDERR: LazyLock<Lines> = LazyLock::new(|| Lines::start(io::stderr(), tell_of_lost));

/// The writer, for `tracing`.
pub fn lines() -> &'static Lines {
    &STDERR
}

/// Writes `text`, which must end with a newline, to stderr.
pub fn print(text: &str) {
    STDERR.push(text.as_bytes());
}

/// Waits until all lines are written. To be called before the process ends, or the last are lost.
pub fn finish() {
    STDERR.finish(FINISH_LIMIT);
}

/// Ends the process without destructors, after its last lines are written.
pub fn abort() -> ! {
    if let Some(world) = crate::simulated::world() {
        world.abort();
    }
    finish();
    std::process::abort();
}

fn tell_of_lost(lost: u64) {
    tracing::warn!(
        target: "beanpole",
        lost,
        "lines of this log are missing because stderr was blocked or not writable; the count is since \
         startup"
    );
}
