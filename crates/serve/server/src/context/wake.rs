//! Wakes a connection's task when the memory that it waits for may be available.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// A handle to the task of a connection.
#[derive(Debug, Default)]
pub(crate) struct Wake {
    notify: Notify,
    /// Its put waits for memory.
    awaits_memory: AtomicBool,
    /// Its list of tubes waits until others are sent.
    awaits_list: AtomicBool,
}

impl std::task::Wake for Wake {
    fn wake(self: Arc<Self>) {
        self.notify.notify_one();
    }
}

impl Wake {
    /// Wakes the task.
    pub(crate) fn wake(&self) {
        self.notify.notify_one();
    }

    /// Completes when the task was woken. Cancel-safe.
    pub(crate) async fn woken(&self) {
        self.notify.notified().await;
    }

    /// Marks the connection as waiting for job memory. Returns false if it already was.
    pub(crate) fn park(&self) -> bool {
        !self.awaits_memory.swap(true, Ordering::Relaxed)
    }

    /// Wakes the task, because there may be memory for the put.
    pub(super) fn unpark(&self) {
        self.awaits_memory.store(false, Ordering::Relaxed);
        self.wake();
    }

    /// Marks the connection as waiting for a list permit.
    pub(super) fn park_list(&self) {
        self.awaits_list.store(true, Ordering::Relaxed);
    }

    /// Whether the connection waits for a list permit.
    pub(crate) fn awaits_list(&self) -> bool {
        self.awaits_list.load(Ordering::Relaxed)
    }

    /// Wakes the task, because a list permit may be available.
    pub(super) fn unpark_list(&self) {
        self.awaits_list.store(false, Ordering::Relaxed);
        self.wake();
    }
}
