//! What a client tells a member for operators to see. Notes travel in `do` frames and get no reply. They go only to a
//! member whose [`Offer`](super::Offer) accepts them.

use std::net::SocketAddr;

use super::frame::{ChannelNumber, ClientFrame};

/// The longest note, bytes.
const NOTE_BYTES_MAX: usize = 96;

/// A fact about a trunk or one of its channels.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Note {
    /// `note version <text>`: the client's release. The channel does not matter.
    Version(String),
    /// `note peer <ip>:<port>`: the address from which the channel's worker has connected to the proxy.
    Peer(SocketAddr),
    /// A note of a later release, which is ignored.
    Unknown,
}

impl Note {
    /// Its frame.
    #[must_use]
    pub fn frame(&self, channel: ChannelNumber) -> ClientFrame {
        let payload = match self {
            Self::Version(version) => format!("note version {version}\r\n"),
            Self::Peer(address) => format!("note peer {address}\r\n"),
            Self::Unknown => "note \r\n".to_owned(),
        };
        ClientFrame::Do { channel, number: 1, answered: 0, payload: payload.into() }
    }

    /// Reads a payload. `None` if it is not a note.
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let line = payload.strip_prefix(b"note ").filter(|_| payload.len() <= NOTE_BYTES_MAX)?;
        Some(match str::from_utf8(line).ok()?.strip_suffix("\r\n")?.split_once(' ') {
            Some(("version", version)) => Self::Version(version.to_owned()),
            Some(("peer", address)) => address.parse().map_or(Self::Unknown, Self::Peer),
            _ => Self::Unknown,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_read_as_they_were_written() {
        let longest = "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff%4294967295]:65535".parse().unwrap();
        for note in [Note::Version("0.5.0".into()), Note::Peer(longest), Note::Unknown] {
            let ClientFrame::Do { payload, .. } = note.frame(ChannelNumber(1)) else { panic!() };
            assert_eq!(Note::parse(&payload), Some(note));
        }
        assert_eq!(Note::parse(b"note peer nowhere\r\n"), Some(Note::Unknown));
        assert_eq!(Note::parse(b"stats\r\n"), None);
    }
}
