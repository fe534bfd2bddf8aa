//! Reads frames, in whatever pieces they arrive.
//!
//! `head` reads the lines. This file adds the payloads, and puts the parts of [`MemberFrame::Resumed`]
//! together.

mod head;

use bytes::{Buf, Bytes, BytesMut};

use self::head::{ClientHead, Head, MemberHead};
use super::error::FrameError;
use super::frame::{ChannelNumber, ClientFrame, KEPT_REPLIES_MAX, MemberFrame};
use super::offer::Offer;
use super::reserved_stats::ReservedStats;
use super::view::{ClusterView, VIEW_BYTES_MAX};
use crate::body::IncomingBytes;
use crate::line::{CRLF, LineScanner, Scan};

/// Reads the frames of a client.
///
/// After an error the connection is of no more use: every later call returns the same error.
#[derive(Debug)]
pub struct ClientFrameDecoder(Reader<ClientHead>);

/// Reads the frames of a member.
///
/// After an error the connection is of no more use: every later call returns the same error.
#[derive(Debug)]
pub struct MemberFrameDecoder {
    reader: Reader<MemberHead>,
    resumed: Option<Resumed>,
    accepts_views: bool,
    /// The newest view that was not taken yet.
    view: Option<ClusterView>,
}

/// What a member sends, in the order of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incoming {
    /// A frame that every release knows.
    Frame(MemberFrame),
    /// The frame `offer`.
    Offer(Offer),
    /// The frame `stats`.
    Stats(ReservedStats),
}

/// A command whose payload was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusedDo {
    /// The channel.
    pub channel: ChannelNumber,
    /// The number of the command in its session.
    pub number: u64,
    /// The client knows the replies to all commands up to this number.
    pub answered: u64,
}

/// Reads lines, and the payloads behind them.
#[derive(Debug)]
struct Reader<H> {
    payload_bytes_max: usize,
    state: State<H>,
}

#[derive(Debug)]
enum State<H> {
    Line(LineScanner),
    Payload(H, IncomingBytes),
    /// Dropping a payload, of which so many bytes are still to come.
    Skipping(usize),
    Failed(FrameError),
}

/// A [`MemberFrame::Resumed`] that is still arriving.
#[derive(Debug)]
struct Resumed {
    channel: ChannelNumber,
    last: u64,
    waiting: Option<u64>,
    kept: Vec<(u64, Bytes)>,
    missing: u64,
}

impl ClientFrameDecoder {
    /// A decoder that accepts payloads of up to `payload_bytes_max` bytes.
    #[must_use]
    pub fn new(payload_bytes_max: usize) -> Self {
        Self(Reader::new(payload_bytes_max))
    }

    /// Takes the next frame from the front of `input`; `None` when more input is needed.
    ///
    /// # Errors
    ///
    /// [`FrameError`], if the input is no frame.
    pub fn next_frame(&mut self, input: &mut BytesMut) -> Result<Option<ClientFrame>, FrameError> {
        let Some((head, payload)) = self.0.next(input)? else { return Ok(None) };
        Ok(Some(match head {
            ClientHead::Whole(frame) => frame,
            ClientHead::Do { channel, number, answered, bytes: _ } => {
                ClientFrame::Do { channel, number, answered, payload }
            }
        }))
    }

    /// Drops an unfinished payload: what has arrived of it at once, and the rest as it comes. Returns
    /// its command, or `None` if no payload is arriving.
    pub fn refuse_payload(&mut self, input: &mut BytesMut) -> Option<RefusedDo> {
        match self.0.refuse_payload(input)? {
            ClientHead::Do { channel, number, answered, bytes: _ } => {
                Some(RefusedDo { channel, number, answered })
            }
            ClientHead::Whole(_) => None,
        }
    }

    /// The memory that an unfinished payload takes up outside of the input buffer, bytes: at most twice
    /// what has arrived, or [`BODY_BUFFERED_BYTES_MAX`](crate::BODY_BUFFERED_BYTES_MAX) if that is
    /// more.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.0.held_bytes()
    }
}

impl MemberFrameDecoder {
    /// As [`ClientFrameDecoder::new`].
    #[must_use]
    pub fn new(payload_bytes_max: usize) -> Self {
        Self {
            reader: Reader::new(payload_bytes_max),
            resumed: None,
            accepts_views: false,
            view: None,
        }
    }

    /// For a client that has sent [`PING_FOR_VIEWS`](super::PING_FOR_VIEWS). [`Self::next_frame`] keeps the views
    /// that it passes for [`Self::take_view`]. It also accepts the frames that
    /// [`PING_FOR_OFFERS`](super::PING_FOR_OFFERS) asks for, which only [`Self::next_incoming`] returns.
    #[must_use]
    pub fn with_views(payload_bytes_max: usize) -> Self {
        Self { accepts_views: true, ..Self::new(payload_bytes_max) }
    }

    /// The newest view since the last call.
    pub fn take_view(&mut self) -> Option<ClusterView> {
        self.view.take()
    }

    /// Whether a payload has arrived in part.
    #[must_use]
    pub fn is_inside_payload(&self) -> bool {
        matches!(self.reader.state, State::Payload(..))
    }

    /// Takes the next frame from the front of `input`; `None` when more input is needed.
    ///
    /// # Errors
    ///
    /// [`FrameError`], if the input is no frame.
    pub fn next_frame(&mut self, input: &mut BytesMut) -> Result<Option<MemberFrame>, FrameError> {
        while let Some(incoming) = self.next_incoming(input)? {
            if let Incoming::Frame(frame) = incoming {
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    /// Like [`Self::next_frame`], but skips neither offers nor statistics.
    ///
    /// # Errors
    ///
    /// [`FrameError`], if the input is no frame.
    pub fn next_incoming(&mut self, input: &mut BytesMut) -> Result<Option<Incoming>, FrameError> {
        while let Some((head, payload)) = self.reader.next(input)? {
            match self.add(head, payload) {
                Ok(None) => {}
                Ok(frame) => return Ok(frame),
                Err(error) => return Err(self.reader.fail(error)),
            }
        }
        Ok(None)
    }

    fn add(&mut self, head: MemberHead, payload: Bytes) -> Result<Option<Incoming>, FrameError> {
        if let Some(resumed) = &mut self.resumed {
            let MemberHead::Was { number, bytes: _ } = head else {
                return Err(FrameError::MissingKept { missing: resumed.missing });
            };
            resumed.kept.push((number, payload));
            resumed.missing -= 1;
            return Ok(self.finish_resumed());
        }
        match head {
            MemberHead::Whole(frame) => Ok(Some(Incoming::Frame(frame))),
            MemberHead::Reply { channel, number, bytes: _ } => {
                Ok(Some(Incoming::Frame(MemberFrame::Reply { channel, number, payload })))
            }
            MemberHead::Resumed { count, .. } if count > KEPT_REPLIES_MAX => {
                Err(FrameError::TooManyKept { count })
            }
            MemberHead::Resumed { channel, last, waiting, count } => {
                let kept = Vec::new();
                self.resumed = Some(Resumed { channel, last, waiting, kept, missing: count });
                Ok(self.finish_resumed())
            }
            MemberHead::View { .. } | MemberHead::Offer { .. } | MemberHead::Stats { .. }
                if !self.accepts_views =>
            {
                Err(FrameError::UnknownWord)
            }
            MemberHead::Offer { .. } => {
                let offer =
                    Offer::decode(&payload).ok_or(FrameError::Malformed { word: "offer" })?;
                Ok(Some(Incoming::Offer(offer)))
            }
            MemberHead::Stats { channel, .. } => {
                let stats = ReservedStats::decode(channel, &payload);
                Ok(Some(Incoming::Stats(stats.ok_or(FrameError::Malformed { word: "stats" })?)))
            }
            MemberHead::View { .. } => {
                let view = Some(&payload[..])
                    .filter(|it| it.len() <= VIEW_BYTES_MAX)
                    .and_then(ClusterView::decode);
                self.view = Some(view.ok_or(FrameError::Malformed { word: "view" })?);
                Ok(None)
            }
            MemberHead::Was { .. } => Err(FrameError::Malformed { word: "was" }),
        }
    }

    fn finish_resumed(&mut self) -> Option<Incoming> {
        let Resumed { channel, last, waiting, kept, .. } =
            self.resumed.take_if(|resumed| resumed.missing == 0)?;
        Some(Incoming::Frame(MemberFrame::Resumed { channel, last, waiting, kept }))
    }
}

impl<H: Head> Reader<H> {
    fn new(payload_bytes_max: usize) -> Self {
        Self { payload_bytes_max, state: State::start() }
    }

    fn next(&mut self, input: &mut BytesMut) -> Result<Option<(H, Bytes)>, FrameError> {
        if !self.skip(input) {
            return Ok(None);
        }
        match &mut self.state {
            State::Failed(error) => return Err(error.clone()),
            State::Payload(..) | State::Skipping(_) => {}
            State::Line(scanner) => match scanner.scan(input) {
                Scan::Incomplete => return Ok(None),
                Scan::TooLong => return Err(self.fail(FrameError::LineTooLong)),
                Scan::Line(length) => {
                    let line = input.split_to(length);
                    input.advance(CRLF.len());
                    self.state = self.behind(&line).map_err(|error| self.fail(error))?;
                }
            },
        }
        Ok(self.take_payload(input))
    }

    /// The state behind a line.
    fn behind(&self, line: &[u8]) -> Result<State<H>, FrameError> {
        let head = H::parse(line)?;
        let bytes = head.payload_bytes();
        let bytes_max = self.payload_bytes_max;
        let within = usize::try_from(bytes).ok().filter(|bytes| *bytes <= bytes_max);
        let within = within.ok_or(FrameError::PayloadTooBig { bytes, bytes_max })?;
        Ok(State::Payload(head, IncomingBytes::new(within)))
    }

    fn take_payload(&mut self, input: &mut BytesMut) -> Option<(H, Bytes)> {
        let State::Payload(_, incoming) = &mut self.state else { return None };
        let payload = incoming.take(input)?;
        match std::mem::replace(&mut self.state, State::start()) {
            State::Payload(head, _) => Some((head, payload)),
            State::Line(_) | State::Skipping(_) | State::Failed(_) => None,
        }
    }

    fn refuse_payload(&mut self, input: &mut BytesMut) -> Option<H> {
        let State::Payload(_, incoming) = &self.state else { return None };
        let rest = State::Skipping(incoming.missing_bytes());
        let before = std::mem::replace(&mut self.state, rest);
        self.skip(input);
        match before {
            State::Payload(head, _) => Some(head),
            State::Line(_) | State::Skipping(_) | State::Failed(_) => None,
        }
    }

    /// Drops what has arrived of an unwanted payload. Returns true when all of it is dropped.
    fn skip(&mut self, input: &mut BytesMut) -> bool {
        let State::Skipping(rest_bytes) = &mut self.state else { return true };
        let skipped = input.len().min(*rest_bytes);
        input.advance(skipped);
        *rest_bytes -= skipped;
        let is_over = *rest_bytes == 0;
        if is_over {
            self.state = State::start();
        }
        is_over
    }

    fn held_bytes(&self) -> usize {
        match &self.state {
            State::Payload(_, incoming) => incoming.held_bytes(),
            State::Line(_) | State::Skipping(_) | State::Failed(_) => 0,
        }
    }

    fn fail(&mut self, error: FrameError) -> FrameError {
        self.state = State::Failed(error.clone());
        error
    }
}

impl<H> State<H> {
    fn start() -> Self {
        Self::Line(LineScanner::default())
    }
}

#[cfg(test)]
mod tests;
