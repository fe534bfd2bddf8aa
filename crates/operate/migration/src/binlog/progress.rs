//! Tells people how much of the log has been read.

use std::cell::Cell;
use std::sync::Arc;

use beanpole_system::clock::SystemClock;
use beanpole_system::progress;

/// The messages on stderr. There are none between the parts of the work.
pub(crate) struct Progress {
    messages: progress::Progress,
    /// What is being done.
    work: Cell<&'static str>,
}

impl Progress {
    pub(super) fn new() -> Self {
        let messages = progress::Progress::new(Arc::new(SystemClock::new(None)));
        Self { messages, work: Cell::default() }
    }

    /// Begins the next part of the work.
    pub(crate) fn begin(&self, work: &'static str) {
        self.work.set(work);
    }

    /// Ends this part of the work. Other output follows.
    pub(crate) fn end(&self) {
        self.work.take();
        self.messages.end();
    }

    /// Says that `read` bytes of `all` have been read.
    pub(super) fn tell(&self, read: u64, all: u64) {
        if !self.work.get().is_empty() {
            self.messages.tell(|| format!("{}: {} %", self.work.get(), read * 100 / all.max(1)));
        }
    }
}
