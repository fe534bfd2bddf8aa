//! The payloads by which a client reports the commands that it has answered itself. They travel in `do` frames, and
//! only to a member that has sent an [`Offer`](super::Offer).

use bytes::Bytes;

use crate::commands::CommandName;

const PREDICTED: &[u8] = b"predicted ";
const COUNTED: &[u8] = b"counted ";

/// The reads that a client can answer.
const READS: [CommandName; 3] =
    [CommandName::StatsJob, CommandName::ListTubeUsed, CommandName::ListTubesWatched];

/// A command that the client has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalAnswer {
    /// `predicted <reply>`, then a `use`, `watch` or `ignore`. The member either guarantees that reply, or drops this
    /// command and all later ones.
    Predicted {
        /// The reply line, with CRLF.
        reply: Bytes,
        /// The command line, with CRLF.
        command: Bytes,
    },
    /// `counted <command name>`: a read, which `stats` must count. There is no reply.
    Counted(CommandName),
}

impl LocalAnswer {
    /// The payload of its `do` frame.
    #[must_use]
    pub fn payload(&self) -> Bytes {
        match self {
            Self::Predicted { reply, command } => [PREDICTED, reply, command].concat().into(),
            Self::Counted(name) => [COUNTED, name.as_str().as_bytes(), b"\r\n"].concat().into(),
        }
    }

    /// Reads a payload. `None` if it is anything else.
    #[must_use]
    pub fn parse(payload: &Bytes) -> Option<Self> {
        if let Some(line) = payload.strip_prefix(COUNTED) {
            let name = line.strip_suffix(b"\r\n")?;
            return READS.into_iter().find(|it| it.as_str().as_bytes() == name).map(Self::Counted);
        }
        let reply_bytes = payload.strip_prefix(PREDICTED)?.iter().position(|it| *it == b'\n')? + 1;
        let mut command = payload.slice(PREDICTED.len()..);
        Some(Self::Predicted { reply: command.split_to(reply_bytes), command })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_are_read_as_they_were_written() {
        let (reply, command) = ("WATCHING 2\r\n".into(), "watch mail\r\n".into());
        for (answer, payload) in [
            (LocalAnswer::Predicted { reply, command }, "predicted WATCHING 2\r\nwatch mail\r\n"),
            (LocalAnswer::Counted(CommandName::StatsJob), "counted stats-job\r\n"),
        ] {
            assert_eq!(answer.payload(), payload);
            assert_eq!(LocalAnswer::parse(&payload.into()), Some(answer));
        }
        for other in ["counted put\r\n", "counted stats-job", "predicted USING a", "use a\r\n"] {
            assert_eq!(LocalAnswer::parse(&other.into()), None, "{other}");
        }
    }
}
