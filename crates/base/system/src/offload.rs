//! Moves work on large jobs, and calls that wait for the disk, off the main thread.
//!
//! Encoding, checksumming or decoding the largest job takes longer than the others wait for a heartbeat. Ordinary
//! jobs stay on the main thread, because a handoff costs more than they do.

use crate::task;

/// From this size on, a message, entry or record is large. A copy of it takes a few milliseconds, and no batch of small
/// jobs reaches it.
pub const LARGE_BYTES: usize = 4 << 20;

/// Runs `work`, whose cost is in proportion to `bytes`, on another thread if they are many.
pub async fn run<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes < LARGE_BYTES {
        return work();
    }
    blocking(work).await
}

/// Runs `work`, which may wait for the disk, on another thread. Its panic continues in the caller.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match task::blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(output) => output,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_large_work_leaves_the_thread() {
        let thread = || std::thread::current().id();
        assert_eq!(run(LARGE_BYTES - 1, thread).await, thread());
        assert_ne!(run(LARGE_BYTES, thread).await, thread());
    }
}
