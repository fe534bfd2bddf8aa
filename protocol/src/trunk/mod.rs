//! Trunks: connections that many sessions share. A trunk carries frames of many channels, and each
//! channel is a session that outlives the connection.
//!
//! A client begins with the line `trunk 2`. A member answers `TRUNK 1 <member> <bytes>`, any other
//! server `UNKNOWN_COMMAND`. Then both directions carry frames. A frame is a line, and behind some
//! lines a payload with the length that the line says. Numbers are decimal, without sign or leading
//! zeros, with one space between words. docs/internals/TRUNKS.md says what the frames mean.
//!
//! Unlike on a plain connection, malformed input is an error, and nothing behind it is read.

mod decoder;
mod encode;
mod error;
mod frame;
mod local_answer;
mod note;
mod offer;
mod reserved_stats;
mod token;
mod unreceived;
mod view;

pub use decoder::{ClientFrameDecoder, Incoming, MemberFrameDecoder, RefusedDo};
pub use encode::encode_reply_head;
pub use error::FrameError;
pub use frame::{
    ANSWERED_OPEN_IF_LOST, COMMAND_NUMBER_MAX, ChannelNumber, ClientFrame, EARLY_REPLIES_MAX,
    KEPT_REPLIES_MAX, LEASE_MILLIS_MAX, LEASE_MILLIS_MIN, LEASE_MILLIS_UNSET, MemberFrame,
    TRUNK_VERSION, TRUNK_VERSION_EARLY,
};
pub use local_answer::LocalAnswer;
pub use note::Note;
pub use offer::{ANSWERED_OPEN_IN_EPOCH, OFFER_BYTES_MAX, Offer, PING_FOR_OFFERS};
pub use reserved_stats::ReservedStats;
pub use token::Token;
pub use unreceived::{UNRECEIVED_JOBS_MAX, UnreceivedReport};
pub use view::{ClusterView, MemberView, PING_FOR_VIEWS, VIEW_BYTES_MAX};
