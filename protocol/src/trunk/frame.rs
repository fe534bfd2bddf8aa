//! The frames of both directions, and the ranges of their values.

use std::fmt;

use bytes::Bytes;

use super::token::Token;

/// The version of the frames. There is only one.
pub const TRUNK_VERSION: u32 = 1;

/// Clients ask for this version. It means the same as [`TRUNK_VERSION`], which the member names in its reply.
pub const TRUNK_VERSION_EARLY: u32 = 2;

/// The most commands of a session that are answered and not committed.
pub const EARLY_REPLIES_MAX: usize = 128;

/// The shortest lease, milliseconds.
pub const LEASE_MILLIS_MIN: u32 = 1_000;

/// The longest lease, milliseconds.
pub const LEASE_MILLIS_MAX: u32 = 60_000;

/// The lease of a client whose user has chosen none, milliseconds. Silence does not take its jobs before their
/// TTR. It is a valid lease, so that members of every release accept it, and one that no whole number of seconds gives.
pub const LEASE_MILLIS_UNSET: u32 = 10_001;

/// The greatest number of a command. A million commands a second reach it after 146,000 years.
pub const COMMAND_NUMBER_MAX: u64 = 1 << 62;

/// As `<answered>` of a `resume`, it asks the member to open the session if its early opening was certainly lost.
/// The reply is then `opened`.
pub const ANSWERED_OPEN_IF_LOST: u64 = COMMAND_NUMBER_MAX + 1;

/// The most kept replies in a [`MemberFrame::Resumed`].
pub const KEPT_REPLIES_MAX: u64 = 64;

/// The number of a session on its connection: 1 to 4294967295, chosen by the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChannelNumber(pub u32);

/// A frame of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientFrame {
    /// `open <channel> <token> <lease>`: begins a session, or finds it again. Commands may follow at
    /// once.
    Open {
        /// A number that is free on this connection.
        channel: ChannelNumber,
        /// The token, which names the session from now on.
        token: Token,
        /// How long the session lasts without a connection, milliseconds: [`LEASE_MILLIS_MIN`] to
        /// [`LEASE_MILLIS_MAX`].
        lease_millis: u32,
    },
    /// `resume <channel> <token> <lease> <answered>`: attaches to an existing session. No command may
    /// follow before the answer.
    Resume {
        /// A number that is free on this connection.
        channel: ChannelNumber,
        /// The token of the session.
        token: Token,
        /// As in [`ClientFrame::Open`].
        lease_millis: u32,
        /// The client knows the replies to all commands up to this number; 0 if to none.
        answered: u64,
    },
    /// `do <channel> <number> <answered> <bytes>` and the payload: one command.
    Do {
        /// The channel of the session.
        channel: ChannelNumber,
        /// The number of the command. The client counts upwards from 1, for each session.
        number: u64,
        /// As in [`ClientFrame::Resume`].
        answered: u64,
        /// The same bytes as on a plain connection: the line with its CR LF, and for a put the body
        /// with its CR LF.
        payload: Bytes,
    },
    /// `stop <channel>`: the client sends no more commands. A `reserve` that waits is answered without
    /// a job.
    Stop {
        /// The channel of the session.
        channel: ChannelNumber,
    },
    /// `close <channel>`: ends the session. The channel number is free again after the answer.
    Close {
        /// The channel of the session.
        channel: ChannelNumber,
    },
    /// `ping <number>`: asks whether the member is there.
    Ping(u64),
}

/// A frame of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberFrame {
    /// `opened <channel>`: a new session has begun.
    Opened {
        /// The channel of the session.
        channel: ChannelNumber,
    },
    /// `resumed <channel> <last> <waiting> <count>`, followed by `<count>` times `was <number> <bytes>`
    /// and a line: the client is attached to an existing session.
    Resumed {
        /// The channel of the session.
        channel: ChannelNumber,
        /// The greatest number of a command that was carried out; 0 if none was.
        last: u64,
        /// The command that waits. Its reply follows.
        waiting: Option<u64>,
        /// The kept replies to other commands, at most [`KEPT_REPLIES_MAX`]: the number of the command,
        /// and the first line of the reply or `GONE` with CR LF.
        kept: Vec<(u64, Bytes)>,
    },
    /// `lapsed <channel>`: there is no such session. The channel number is free again.
    Lapsed {
        /// The channel of the question.
        channel: ChannelNumber,
    },
    /// `refused <channel>`: a limit is reached. The channel number is free again.
    Refused {
        /// The channel of the question.
        channel: ChannelNumber,
    },
    /// `moved <channel>`: the session was attached to another connection. The channel number is free
    /// again.
    Moved {
        /// The channel that the session had.
        channel: ChannelNumber,
    },
    /// `closed <channel>`: the session has ended. The channel number is free again.
    Closed {
        /// The channel that the session had.
        channel: ChannelNumber,
    },
    /// `re <channel> <number> <bytes>` and the payload: the reply to a command.
    Reply {
        /// The channel of the session.
        channel: ChannelNumber,
        /// The number of the command.
        number: u64,
        /// The same bytes as on a plain connection.
        payload: Bytes,
    },
    /// `later <channel> <number> <millis>`: there is no room for the command. It was dropped, and so
    /// are all commands behind it until it comes again.
    Later {
        /// The channel of the session.
        channel: ChannelNumber,
        /// The number of the command.
        number: u64,
        /// How long the client has to wait at least, milliseconds.
        millis: u32,
    },
    /// `pong <number>`: the answer to a ping. A member that cannot carry out commands
    /// at once does not answer.
    Pong(u64),
}

impl fmt::Display for ChannelNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
