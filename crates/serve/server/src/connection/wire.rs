//! The differences between a plain connection and a channel of a trunk: on a channel, replies are framed, and
//! commands and their ops have numbers.

use beanpole_protocol::Reply;
use beanpole_protocol::trunk::{ChannelNumber, encode_reply_head};
use bytes::BytesMut;

use beanpole_queue::Numbered;

/// The end of a line.
const CRLF: &[u8] = b"\r\n";

/// The most bytes that come before a reply on a trunk.
const FRAME_HEAD_BYTES: usize = 64;

/// How a pipeline encodes its replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Wire {
    /// A plain connection.
    #[default]
    Plain,
    /// A channel of a trunk. Its commands have numbers, which are in the replies.
    Channel {
        /// The number of the channel.
        channel: ChannelNumber,
        /// The command that is being accepted.
        next: Numbered,
    },
}

impl Wire {
    /// The wire of a channel.
    pub(super) fn of_channel(channel: ChannelNumber) -> Self {
        Self::Channel { channel, next: Numbered::default() }
    }

    /// Sets the number of the channel's next command. Does nothing on a plain connection.
    pub(super) fn begin_command(&mut self, command: Numbered) {
        if let Self::Channel { next, .. } = self {
            *next = command;
        }
    }

    /// The number of the command that is being accepted; 0 on a plain connection.
    pub(super) fn number(self) -> u64 {
        match self {
            Self::Plain => 0,
            Self::Channel { next, .. } => next.number,
        }
    }

    /// The sequence number that the op of command `number` carries in the log; `None` on a plain connection.
    pub(super) fn place_of(self, number: u64) -> Option<Numbered> {
        match self {
            Self::Plain => None,
            Self::Channel { next, .. } => Some(Numbered { number, ..next }),
        }
    }

    /// Appends the reply to a command.
    pub(super) fn push_reply(self, number: u64, reply: &Reply, output: &mut BytesMut) {
        let Self::Channel { channel, .. } = self else { return reply.encode(output) };
        let mut line = BytesMut::new();
        let body = reply.encode_line(&mut line);
        let payload = line.len() + body.map_or(0, |body| body.len() + CRLF.len());
        output.reserve(payload + FRAME_HEAD_BYTES);
        encode_reply_head(channel, number, payload, output);
        output.extend_from_slice(&line);
        if let Some(body) = body {
            output.extend_from_slice(body);
            output.extend_from_slice(CRLF);
        }
    }
}
