//! Finds the ends of lines.

use bytes::{Buf, BytesMut};
use memchr::{memchr, memmem};

/// The longest line, of a command or of a reply, in bytes with its CR LF.
///
/// It is beanstalkd's `LINE_BUF_SIZE`: `pause-tube` with a name of 200 bytes and a delay of 10
/// digits fits exactly.
pub const LINE_BYTES_MAX: usize = 224;

/// The end of a line. A CR or an LF alone is an ordinary byte.
pub(crate) const CRLF: &[u8] = b"\r\n";

/// The search for the end of a line. It can be continued at any byte.
#[derive(Debug, Default)]
pub(crate) struct LineScanner {
    /// How many bytes at the front of the input do not contain the end.
    scanned: usize,
}

/// The result of a search.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Scan {
    /// There is a line with this length, bytes without CR LF.
    Line(usize),
    /// The end has not arrived yet.
    Incomplete,
    /// The line is longer than [`LINE_BYTES_MAX`].
    TooLong,
}

impl LineScanner {
    /// Searches what has arrived since the last call. `input` begins with the line. After
    /// [`Scan::Incomplete`], it must still have everything that it had then.
    pub(crate) fn scan(&mut self, input: &[u8]) -> Scan {
        let window = &input[..input.len().min(LINE_BYTES_MAX)];
        // To search for the LF and look back works also if CR and LF arrive in two pieces.
        while let Some(offset) = memchr(b'\n', &window[self.scanned..]) {
            let line_feed = self.scanned + offset;
            if window[..line_feed].ends_with(b"\r") {
                self.scanned = 0;
                return Scan::Line(line_feed - 1);
            }
            self.scanned = line_feed + 1;
        }
        if window.len() == LINE_BYTES_MAX {
            self.scanned = 0;
            return Scan::TooLong;
        }
        self.scanned = window.len();
        Scan::Incomplete
    }

    /// Whether no line has begun.
    pub(crate) fn is_at_start(&self) -> bool {
        self.scanned == 0
    }
}

/// Drops a line as it arrives, except for at least its last `tail_bytes`. Returns the length of what is
/// left of it, without CR LF, or `None` if its end has not arrived yet.
pub(crate) fn skip_to_tail(input: &mut BytesMut, tail_bytes: usize) -> Option<usize> {
    let length = memmem::find(input, CRLF);
    if length.is_none() {
        // One more byte stays, because the last may be the CR that ends the line.
        input.advance(input.len().saturating_sub(tail_bytes + 1));
    }
    length
}
