//! Reads the [`Reply`]s of a server. This file splits the input into lines and bodies; `replies` reads
//! the lines.

use std::io;

use bytes::{Buf, BytesMut};

use crate::body::{IncomingBytes, MissingCrlf};
use crate::line::{CRLF, LINE_BYTES_MAX, LineScanner, Scan};
use crate::replies::{BodyLine, Reply, ReplyLine};

/// The default limit for the body of a reply, bytes: the greatest `-z` of beanstalkd.
pub const REPLY_BODY_BYTES_MAX: u32 = 1 << 30;

/// Reads the replies on one connection, in whatever pieces they arrive.
///
/// After an error, the connection is of no more use.
#[derive(Debug)]
pub struct ReplyDecoder {
    body_bytes_max: u32,
    state: State,
}

/// The input is no reply.
#[derive(Debug, thiserror::Error)]
pub enum ReplyDecodeError {
    /// The connection failed, or ended in the middle of a reply.
    #[error("reading a reply failed")]
    Io(#[from] io::Error),
    /// A line is too long.
    #[error("a reply line is longer than {LINE_BYTES_MAX} bytes")]
    LineTooLong,
    /// No server of this protocol sends such a line.
    #[error("invalid reply: {line:?}")]
    NotAReply {
        /// The line without its CR LF. Bytes that are not UTF-8 are replaced.
        line: String,
    },
    /// The announced body is above the limit of this decoder.
    #[error("a body of {bytes} bytes was announced, the limit is {bytes_max}")]
    BodyTooBig {
        /// The announced length.
        bytes: u64,
        /// The limit.
        bytes_max: u32,
    },
    /// A body is not followed by CR LF.
    #[error("the body of {bytes} bytes is not followed by CR LF")]
    MissingCrlf {
        /// The announced length.
        bytes: u64,
    },
}

#[derive(Debug)]
enum State {
    Line(LineScanner),
    Body(BodyLine, IncomingBytes),
}

impl ReplyDecoder {
    /// A decoder at the start of a connection that accepts bodies of 0 to `body_bytes_max` bytes.
    #[must_use]
    pub fn new(body_bytes_max: u32) -> Self {
        Self { body_bytes_max, state: State::start() }
    }

    /// The job id in an encoded reply, if that is `RESERVED`. It does not read the body.
    #[must_use]
    pub fn reserved_job(reply: &[u8]) -> Option<u64> {
        let id = reply.strip_prefix(b"RESERVED ")?.split(u8::is_ascii_whitespace).next()?;
        str::from_utf8(id).ok()?.parse().ok()
    }

    /// Takes the next reply from the front of `input`; `None` when more input is needed.
    ///
    /// # Errors
    ///
    /// Everything in [`ReplyDecodeError`] but I/O.
    pub fn next_reply(&mut self, input: &mut BytesMut) -> Result<Option<Reply>, ReplyDecodeError> {
        loop {
            match &mut self.state {
                State::Line(scanner) => match scanner.scan(input) {
                    Scan::Incomplete => return Ok(None),
                    Scan::TooLong => return Err(ReplyDecodeError::LineTooLong),
                    Scan::Line(length) => match self.read_line(length, input)? {
                        Some(reply) => return Ok(Some(reply)),
                        None => continue,
                    },
                },
                State::Body(line, body) => {
                    let line = *line;
                    let Some(body) = body.take_body(input) else { return Ok(None) };
                    self.state = State::start();
                    let body = body.map_err(|MissingCrlf| ReplyDecodeError::MissingCrlf {
                        bytes: line.bytes,
                    })?;
                    return Ok(Some(line.reply(body)));
                }
            }
        }
    }

    /// True between two replies: what was consumed so far has been given out whole.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        matches!(&self.state, State::Line(scanner) if scanner.is_at_start())
    }

    /// Takes a line; gives a reply unless a body has to come first.
    fn read_line(
        &mut self,
        length: usize,
        input: &mut BytesMut,
    ) -> Result<Option<Reply>, ReplyDecodeError> {
        let text = &input[..length];
        let Some(line) = ReplyLine::parse(text) else {
            let line = String::from_utf8_lossy(text).into_owned();
            return Err(ReplyDecodeError::NotAReply { line });
        };
        input.advance(length + CRLF.len());
        match line {
            ReplyLine::Reply(reply) => Ok(Some(reply)),
            ReplyLine::Body(line) => {
                let (bytes, bytes_max) = (line.bytes, self.body_bytes_max);
                if bytes > u64::from(bytes_max) {
                    return Err(ReplyDecodeError::BodyTooBig { bytes, bytes_max });
                }
                self.state = State::Body(line, IncomingBytes::new(bytes as usize));
                Ok(None)
            }
        }
    }
}

impl Default for ReplyDecoder {
    fn default() -> Self {
        Self::new(REPLY_BODY_BYTES_MAX)
    }
}

impl State {
    fn start() -> Self {
        Self::Line(LineScanner::default())
    }
}

#[cfg(test)]
mod tests;
