//! Reads small bodies that follow each other in a file with one system call.
//!
//! A search, a bulk command or a drained tube reads each file's bodies in sequence. A pool skips
//! from tube to tube, and reads only what it needs.

use bytes::Bytes;

/// A read ends with the last page of its body. The next page was not announced with the body, so the main thread would wait
/// for the disk once in each file. All [open files](super::OPEN_FILES_MAX) together keep at most 1.25 MiB.
const PAGE_BYTES: usize = 4 << 10;

/// Too few longer bodies would fit into a window.
const BODY_BYTES_MAX: usize = PAGE_BYTES / 4;

/// The part of one file that was last read ahead. Files never change, so it is never out of date.
#[derive(Default)]
pub(super) struct ReadAhead {
    start: u64,
    window: Vec<u8>,
    /// The end of the last body.
    next: u64,
}

impl ReadAhead {
    /// The bytes of a body, which must not reach beyond `bodies_end`. `read` takes an offset and a length.
    pub(super) fn body<E>(
        &mut self,
        offset: u64,
        length: usize,
        bodies_end: u64,
        read: impl Fn(u64, usize) -> Result<Vec<u8>, E>,
    ) -> Result<Bytes, E> {
        let is_next = std::mem::replace(&mut self.next, offset + length as u64) == offset;
        if is_next && length <= BODY_BYTES_MAX && self.find(offset, length).is_none() {
            let window_bytes =
                (self.next.next_multiple_of(PAGE_BYTES as u64).min(bodies_end) - offset) as usize;
            // An error after the body, such as a bad sector, must not cost the body.
            (self.start, self.window) = (offset, read(offset, window_bytes).unwrap_or_default());
        }
        match self.find(offset, length) {
            Some(body) => Ok(Bytes::copy_from_slice(body)),
            None => read(offset, length).map(Bytes::from),
        }
    }

    fn find(&self, offset: u64, length: usize) -> Option<&[u8]> {
        let skipped = usize::try_from(offset.checked_sub(self.start)?).ok()?;
        self.window.get(skipped..)?.get(..length)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const BODY: usize = 200;
    const BODIES: usize = 100;

    /// Reads these bodies of a file of which only `readable` bytes can be read. Returns the lengths of the reads.
    fn reads(bodies: impl Iterator<Item = usize>, readable: usize) -> Vec<usize> {
        let file: Vec<u8> = (0..BODIES * BODY).map(|at| (at % 251) as u8).collect();
        let (mut ahead, lengths) = (ReadAhead::default(), RefCell::new(Vec::new()));
        let read = |offset: u64, length: usize| {
            lengths.borrow_mut().push(length);
            file[..readable].get(offset as usize..offset as usize + length).map(Vec::from).ok_or(())
        };
        for offset in bodies.map(|number| number * BODY) {
            let body = ahead.body(offset as u64, BODY, file.len() as u64, read);
            assert_eq!(body.as_deref(), Ok(&file[offset..offset + BODY]));
        }
        lengths.into_inner()
    }

    #[test]
    fn bodies_in_sequence_share_reads_that_end_with_a_page_or_the_last_one() {
        assert_eq!(reads(0..BODIES, BODIES * BODY), [4096, 4192, 4288, 4184, 3800]);
    }

    #[test]
    fn scattered_bodies_are_read_alone() {
        assert_eq!(reads([7, 90, 3, 50].into_iter(), BODIES * BODY), [BODY; 4]);
    }

    #[test]
    fn an_error_after_a_body_does_not_cost_it() {
        assert_eq!(reads(0..2, 2 * BODY), [4096, BODY, 3896, BODY]);
    }
}
