//! Reads the [`Request`]s of a client.
//!
//! This file splits the input into lines and bodies; `command_line` reads the lines. Two faults of
//! beanstalkd are not copied: here a CR without LF does not hide the end of a line, and a line that is
//! too long ends at its own CR LF.
//!
//! beanstalkd also refuses the head of an HTTP request line by line, and then runs its body. So a web page
//! or the URL of a webhook can send commands to a port on loopback. Here the request line means `quit`.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio_util::codec::Decoder;

use crate::body::{IncomingBytes, MissingCrlf};
use crate::command_line::{self, CommandLine, PutLine};
use crate::commands::Command;
use crate::line::{CRLF, LineScanner, Scan, skip_to_tail};
use crate::request::{Refusal, Request};

/// The length of the end of an HTTP request line, bytes without CR LF.
const HTTP_VERSION_BYTES: usize = " HTTP/1.1".len();

/// Reads the requests of one connection, in whatever pieces they arrive.
///
/// It never fails: input that is no command becomes [`Request::Refused`], and reading continues where
/// beanstalkd would. The time that it takes is linear in the input. If the connection begins with an
/// HTTP request, its first request is [`Command::Quit`].
///
/// Between calls, the input buffer keeps the beginning of something unfinished. The caller may only
/// append to it.
#[derive(Debug)]
pub struct CommandDecoder {
    job_size_max: u32,
    state: State,
    /// No request has been read yet. A later line that looks like HTTP may be the body of a malformed put.
    is_first: bool,
}

#[derive(Debug)]
enum State {
    Line(LineScanner),
    Body(PutLine, IncomingBytes),
    /// Dropping the body of a put that is refused.
    SkippingBody {
        rest_bytes: u64,
        refusal: Refusal,
    },
    /// Dropping what is left of a line that is too long.
    SkippingLine,
}

impl CommandDecoder {
    /// A decoder at the start of a connection that accepts bodies of 0 to `job_size_max` bytes.
    #[must_use]
    pub fn new(job_size_max: u32) -> Self {
        Self { job_size_max, state: State::start(), is_first: true }
    }

    /// The longest body that it accepts, bytes.
    #[must_use]
    pub fn job_size_max(&self) -> u32 {
        self.job_size_max
    }

    /// Changes the limit for the puts whose line has not been read yet.
    pub fn set_job_size_max(&mut self, job_size_max: u32) {
        self.job_size_max = job_size_max;
    }

    /// Takes the next request from the front of `input`; `None` when more input is needed.
    pub fn next_request(&mut self, input: &mut BytesMut) -> Option<Request> {
        loop {
            match &mut self.state {
                State::Line(scanner) => match scanner.scan(input) {
                    Scan::Incomplete => return None,
                    Scan::TooLong => self.state = State::SkippingLine,
                    Scan::Line(length) => match self.read_line(length, input) {
                        Some(request) => return Some(request),
                        None => continue,
                    },
                },
                State::Body(line, body) => {
                    let request = put_request(*line, body.take_body(input)?);
                    return Some(self.finish(request));
                }
                State::SkippingBody { rest_bytes, refusal } => {
                    skip(rest_bytes, input)?;
                    let request = Request::Refused(*refusal);
                    return Some(self.finish(request));
                }
                State::SkippingLine => {
                    let length = skip_to_tail(input, HTTP_VERSION_BYTES)?;
                    let request =
                        self.refuse_line(&input[..length], Refusal::BadFormat { counts: None });
                    input.advance(length + CRLF.len());
                    return Some(self.finish(request));
                }
            }
        }
    }

    /// Whether no request has begun. Bytes that no call has looked at do not count.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        matches!(&self.state, State::Line(scanner) if scanner.is_at_start())
    }

    /// The memory that an unfinished body takes up outside of the input buffer, bytes: at most twice
    /// what has arrived, or [`BODY_BUFFERED_BYTES_MAX`](crate::BODY_BUFFERED_BYTES_MAX) if that is more.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        match &self.state {
            State::Body(_, body) => body.held_bytes(),
            _ => 0,
        }
    }

    /// How much input the body that is arriving still needs, with its CR LF, bytes; 0 if none is arriving. What is
    /// in the input buffer counts too.
    #[must_use]
    pub fn missing_bytes(&self) -> usize {
        match &self.state {
            State::Body(_, body) => body.missing_bytes() + CRLF.len(),
            _ => 0,
        }
    }

    /// Refuses the body that is arriving, for want of memory: drops what has arrived, and the rest as
    /// it comes. The put becomes a refused request. Returns false if no body is arriving.
    pub fn refuse_body(&mut self) -> bool {
        let State::Body(_, body) = &self.state else { return false };
        let rest_bytes = (body.missing_bytes() + CRLF.len()) as u64;
        self.state = State::SkippingBody { rest_bytes, refusal: Refusal::OutOfMemory };
        true
    }

    /// Takes a line. Returns `None` if a body has to come first.
    fn read_line(&mut self, length: usize, input: &mut BytesMut) -> Option<Request> {
        let line = command_line::parse(&input[..length], self.job_size_max)
            .map_err(|refusal| self.refuse_line(&input[..length], refusal));
        input.advance(length + CRLF.len());
        match line {
            Ok(CommandLine::Command(command)) => {
                return Some(self.finish(Request::Command(command)));
            }
            Err(request) => return Some(self.finish(request)),
            Ok(CommandLine::Put(line)) => {
                self.state = State::Body(line, IncomingBytes::new(line.size_bytes as usize));
            }
            Ok(CommandLine::PutTooBig { size_bytes }) => {
                let rest_bytes = u64::from(size_bytes) + CRLF.len() as u64;
                self.state = State::SkippingBody { rest_bytes, refusal: Refusal::JobTooBig };
            }
        }
        None
    }

    /// The request for a line that is no command, and ends with `tail`. Only the version identifies an HTTP
    /// request, because its sender chooses the method and the length of the URL.
    fn refuse_line(&self, tail: &[u8], refusal: Refusal) -> Request {
        match tail.last_chunk::<HTTP_VERSION_BYTES>() {
            Some([b' ', b'H', b'T', b'T', b'P', b'/', b'0'..=b'9', b'.', b'0'..=b'9'])
                if self.is_first =>
            {
                Request::Command(Command::Quit)
            }
            _ => Request::Refused(refusal),
        }
    }

    fn finish(&mut self, request: Request) -> Request {
        self.state = State::start();
        self.is_first = false;
        request
    }
}

impl State {
    fn start() -> Self {
        Self::Line(LineScanner::default())
    }
}

impl Decoder for CommandDecoder {
    type Item = Request;
    /// Never returned: the trait needs a type that I/O errors convert to.
    type Error = io::Error;

    fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Request>, io::Error> {
        Ok(self.next_request(input))
    }

    /// An unfinished request at the end of the input is dropped without an error, as in beanstalkd.
    fn decode_eof(&mut self, input: &mut BytesMut) -> Result<Option<Request>, io::Error> {
        let request = self.next_request(input);
        if request.is_none() {
            input.clear();
            self.state = State::start();
        }
        Ok(request)
    }
}

fn put_request(line: PutLine, body: Result<Bytes, MissingCrlf>) -> Request {
    let PutLine { priority, delay, ttr, size_bytes: _ } = line;
    match body {
        Ok(body) => Request::Command(Command::Put { priority, delay, ttr, body }),
        Err(MissingCrlf) => Request::Refused(Refusal::ExpectedCrlf),
    }
}

/// Drops up to `rest_bytes` of `input`. Returns `Some` once all of them are dropped.
fn skip(rest_bytes: &mut u64, input: &mut BytesMut) -> Option<()> {
    let skipped = usize::try_from(*rest_bytes).map_or(input.len(), |rest| rest.min(input.len()));
    input.advance(skipped);
    *rest_bytes -= skipped as u64;
    (*rest_bytes == 0).then_some(())
}

#[cfg(test)]
mod tests;
