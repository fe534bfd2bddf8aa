//! Moves work on large jobs off the main thread.
//!
//! Encoding, checksumming or decoding the largest job takes longer than the others wait for a heartbeat. Ordinary
//! entries stay on the main thread, because a handoff costs more than they do.

use beanpole_link::{LinkWriter, write_frame};
use beanpole_queue::Part;
use beanpole_system::task;

/// From this size on, a message or an entry is large. A copy of it takes a few milliseconds, and no batch of small
/// jobs reaches it.
pub(crate) const LARGE_BYTES: usize = 4 << 20;

/// Runs `work`, whose cost is in proportion to `bytes`, on another thread if they are many.
pub(crate) async fn run<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes < LARGE_BYTES {
        return work();
    }
    match task::blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(output) => output,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Adds a frame whose body of about `bytes` is appended by `write`. Cancelling this adds nothing.
pub(crate) async fn feed(
    writer: &mut LinkWriter,
    (kind, id): (u8, u64),
    bytes: usize,
    write: impl FnOnce(&mut Vec<u8>) + Send + 'static,
) {
    if bytes < LARGE_BYTES {
        return writer.feed_with(kind, id, write);
    }
    let framed = run(bytes, move || {
        let mut frame = Vec::new();
        write_frame(&mut frame, kind, id, write);
        frame
    });
    writer.feed_frames(framed.await);
}

/// The size of the job bodies in `part`.
pub(crate) fn body_bytes(part: &Part) -> usize {
    match part {
        Part::Ops { ops, .. } => ops.iter().map(|op| op.action.body_bytes()).sum(),
        _ => 0,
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
