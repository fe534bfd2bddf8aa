//! Frees the buffers of idle connections: with thousands of clients, most of them are idle.

use bytes::BytesMut;

/// Frees the memory of an empty buffer if it is more than `kept_bytes_max`.
pub(super) fn give_up_empty(buffer: &mut BytesMut, kept_bytes_max: usize) {
    if !buffer.is_empty() {
        return;
    }
    // `capacity` excludes the space of bytes that were consumed from the front. `try_reclaim` regains that space if
    // asked for more than `capacity`, and never allocates.
    let _ = buffer.try_reclaim(buffer.capacity() + 1);
    if buffer.capacity() > kept_bytes_max {
        *buffer = BytesMut::new();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf;

    use super::*;

    #[test]
    fn memory_before_the_front_is_freed_too() {
        let mut buffer = BytesMut::new();
        buffer.extend_from_slice(&[0; 10_000]);
        give_up_empty(&mut buffer, 4096);
        assert_eq!(buffer.len(), 10_000);
        buffer.advance(10_000);
        assert!(buffer.is_empty() && buffer.capacity() < 4096);
        give_up_empty(&mut buffer, 4096);
        assert!(!buffer.try_reclaim(1), "no memory is left");
        buffer.extend_from_slice(&[0; 3000]);
        buffer.advance(3000);
        give_up_empty(&mut buffer, 4096);
        assert!(buffer.capacity() >= 3000, "a little is kept, and counted");
    }
}
