//! Runs a script in a thread until it is told to finish.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow};

/// A running script. If this is dropped, the script finishes without being waited for.
pub(crate) struct Actor<T> {
    wake: SyncSender<()>,
    thread: JoinHandle<Result<T>>,
}

/// The script's end of an [`Actor`].
pub(crate) struct Pacer(Receiver<()>);

impl<T: Send + 'static> Actor<T> {
    pub(crate) fn start(script: impl FnOnce(&Pacer) -> Result<T> + Send + 'static) -> Self {
        let (wake, woken) = sync_channel(1);
        Self { wake, thread: thread::spawn(move || script(&Pacer(woken))) }
    }

    /// Ends the script's pause, so that its next command coincides with a fault.
    pub(crate) fn wake(&self) {
        // It was woken already, or has failed, which `finish` reports.
        self.wake.try_send(()).ok();
    }

    /// Lets the script complete its round without pauses, and returns its result.
    pub(crate) fn finish(self) -> Result<T> {
        drop(self.wake);
        self.thread.join().map_err(|_| anyhow!("a script has panicked"))?
    }
}

impl Pacer {
    /// Sleeps unless it is woken. Returns false if the script is to finish.
    pub(crate) fn pause(&self, duration: Duration) -> bool {
        self.0.recv_timeout(duration) != Err(RecvTimeoutError::Disconnected)
    }
}
