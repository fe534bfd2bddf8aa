//! Tells people how far the import is.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use beanpole_system::clock::Clock;

use beanpole_system::progress;

/// The messages on stderr.
#[derive(Clone)]
pub(super) struct Progress(Rc<Shared>);

struct Shared {
    messages: progress::Progress,
    /// What is being done.
    work: Cell<&'static str>,
}

impl Progress {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        let messages = progress::Progress::new(clock);
        Self(Rc::new(Shared { messages, work: Cell::default() }))
    }

    /// Begins the next part of the work.
    pub(super) fn begin(&self, work: &'static str) {
        self.0.work.set(work);
    }

    /// Ends this part of the work. Other output follows.
    pub(super) fn end(&self) {
        self.0.work.take();
        self.0.messages.end();
    }

    /// Is told how much of the log was read.
    pub(super) fn report(&self) -> Box<dyn Fn(u64, u64)> {
        let shared = Rc::clone(&self.0);
        Box::new(move |read, all| {
            let share = || format!("{}: {} %", shared.work.get(), read * 100 / all.max(1));
            if !shared.work.get().is_empty() {
                shared.messages.tell(share);
            }
        })
    }
}
