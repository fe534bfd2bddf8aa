//! What a client tells a member beside its commands. Notes travel in `do` frames and get no reply. They go only to a
//! member whose [`Offer`](super::Offer) accepts them.

use std::net::SocketAddr;

use super::frame::{ChannelNumber, ClientFrame};

/// The longest note, bytes.
const NOTE_BYTES_MAX: usize = 96;

/// A fact about a trunk or one of its channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// `note version <text>`: the client's release. The channel does not matter.
    Version(String),
    /// `note peer <ip>:<port>`: the address from which the channel's worker has connected to the proxy.
    Peer(SocketAddr),
    /// A note of a later release, which is ignored.
    Unknown,
    /// `note unreached [<id> ..]`: the members that an agent has failed to reach for 30 s, although the cluster has reached
    /// them. It holds until the next such note, or the end of the trunk. Ids that do not fit into a note are left out.
    Unreached(Vec<u64>),
    /// `note refused <commands> <puts> <reason>`: what an agent has refused by itself, and has told no member before.
    Refused {
        /// The label `reason` of the metrics.
        reason: String,
        /// How many commands.
        commands: u32,
        /// How many of those were puts.
        puts: u32,
    },
    /// `note certificate expired` or `note certificate current`: the certificate with which an agent would connect now.
    /// A member cannot tell that, because a trunk keeps the certificate with which it has begun.
    Certificate {
        /// It holds until the next such note, or the end of the trunk.
        has_expired: bool,
    },
    /// `note leaving`: the client gives up this trunk, and will resume its sessions. Without this note, a member takes
    /// the end of the trunk for the end of the client's process.
    Leaving,
}

impl Note {
    /// Its frame.
    #[must_use]
    pub fn frame(&self, channel: ChannelNumber) -> ClientFrame {
        let payload = match self {
            Self::Version(version) => format!("note version {version}\r\n"),
            Self::Peer(address) => format!("note peer {address}\r\n"),
            Self::Certificate { has_expired: true } => "note certificate expired\r\n".to_owned(),
            Self::Certificate { has_expired: false } => "note certificate current\r\n".to_owned(),
            Self::Leaving => "note leaving\r\n".to_owned(),
            Self::Unknown => "note \r\n".to_owned(),
            Self::Unreached(members) => unreached_line(members),
            Self::Refused { reason, commands, puts } => {
                format!("note refused {commands} {puts} {reason}\r\n")
            }
        };
        ClientFrame::Do { channel, number: 1, answered: 0, payload: payload.into() }
    }

    /// Reads a payload. `None` if it is not a note.
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let line = payload.strip_prefix(b"note ").filter(|_| payload.len() <= NOTE_BYTES_MAX)?;
        let line = str::from_utf8(line).ok()?.strip_suffix("\r\n")?;
        Some(Self::parse_known(line).unwrap_or(Self::Unknown))
    }

    fn parse_known(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("version", version)) => Some(Self::Version(version.to_owned())),
            Some(("peer", address)) => address.parse().ok().map(Self::Peer),
            Some(("certificate", "expired")) => Some(Self::Certificate { has_expired: true }),
            Some(("certificate", "current")) => Some(Self::Certificate { has_expired: false }),
            None if line == "leaving" => Some(Self::Leaving),
            None if line == "unreached" => Some(Self::Unreached(Vec::new())),
            Some(("unreached", ids)) => {
                ids.split(' ').map(|id| id.parse().ok()).collect::<Option<_>>().map(Self::Unreached)
            }
            Some(("refused", rest)) => {
                let mut words = rest.splitn(3, ' ');
                let commands: u32 = words.next()?.parse().ok()?;
                let puts = words.next()?.parse::<u32>().ok().filter(|puts| *puts <= commands)?;
                Some(Self::Refused { reason: words.next()?.to_owned(), commands, puts })
            }
            _ => None,
        }
    }
}

/// A member would take a longer line for a command.
fn unreached_line(members: &[u64]) -> String {
    let mut line = "note unreached".to_owned();
    for word in members.iter().map(|id| format!(" {id}")) {
        if line.len() + word.len() + "\r\n".len() <= NOTE_BYTES_MAX {
            line += &word;
        }
    }
    line + "\r\n"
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

    #[test]
    fn reports_have_the_documented_form() {
        let refused = Note::Refused { reason: "job size".into(), commands: 3, puts: 2 };
        for (note, line) in [
            (Note::Unreached(vec![2, 3]), "note unreached 2 3\r\n"),
            (Note::Unreached(vec![]), "note unreached\r\n"),
            (Note::Certificate { has_expired: true }, "note certificate expired\r\n"),
            (Note::Certificate { has_expired: false }, "note certificate current\r\n"),
            (Note::Leaving, "note leaving\r\n"),
            (refused, "note refused 3 2 job size\r\n"),
        ] {
            let ClientFrame::Do { payload, .. } = note.frame(ChannelNumber(1)) else { panic!() };
            assert_eq!(payload, line);
            assert_eq!(Note::parse(&payload), Some(note));
        }
        for rest in
            ["unreached x", "unreached 1 ", "refused 1 1", "refused 1 2 a", "refused -1 0 a"]
        {
            assert_eq!(Note::parse(format!("note {rest}\r\n").as_bytes()), Some(Note::Unknown));
        }
    }

    #[test]
    fn a_report_of_many_members_is_still_a_note() {
        let line = unreached_line(&[u64::MAX; 32]);
        assert_eq!(Note::parse(line.as_bytes()), Some(Note::Unreached(vec![u64::MAX; 3])));
    }
}
