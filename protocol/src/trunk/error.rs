//! The errors of frames.

use super::frame::KEPT_REPLIES_MAX;
use crate::line::LINE_BYTES_MAX;

/// The input is no frame. The error never shows the input, which may contain a token.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum FrameError {
    /// A line is too long.
    #[error("a frame header is longer than {LINE_BYTES_MAX} bytes")]
    LineTooLong,
    /// A line begins with an unknown word.
    #[error("unknown frame type")]
    UnknownWord,
    /// The arguments are too few or too many, or one is out of its range.
    #[error("malformed frame `{word}`")]
    Malformed {
        /// The word of the frame.
        word: &'static str,
    },
    /// The announced payload is above the limit of this decoder.
    #[error("a payload of {bytes} bytes was announced, the limit is {bytes_max}")]
    PayloadTooBig {
        /// The announced length.
        bytes: u64,
        /// The limit.
        bytes_max: usize,
    },
    /// More kept replies are announced than a session can have.
    #[error("{count} replies were announced, the limit is {KEPT_REPLIES_MAX}")]
    TooManyKept {
        /// The announced number.
        count: u64,
    },
    /// Another frame stands where a `was` has to follow.
    #[error("of the replies announced, {missing} are missing")]
    MissingKept {
        /// How many are missing.
        missing: u64,
    },
}
