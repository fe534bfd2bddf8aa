//! Encodes messages with large jobs off the main thread.

use beanpole_link::{LinkWriter, write_frame};
pub(crate) use beanpole_system::offload::{LARGE_BYTES, run};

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
