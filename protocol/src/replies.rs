//! The replies: how a server writes them, and how a client reads the first line of each.

use bytes::{Bytes, BytesMut};

use crate::line::CRLF;
use crate::number::{Numbers, push_line};
use crate::trunk::TRUNK_VERSION;
use crate::tube_name::TubeName;

/// Makes [`Reply`] and its methods. Most replies are a word, or a word and a number, and have one row.
/// The others are written and read by hand below.
macro_rules! replies {
    (
        words { $($(#[doc = $word_doc:literal])+ $word:ident = $word_text:literal,)+ }
        numbers { $($(#[doc = $number_doc:literal])+ $number:ident = $number_text:literal,)+ }
        others { $($other:tt)+ }
    ) => {
        /// A reply of a server.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Reply {
            $($(#[doc = $word_doc])+ $word,)+
            $($(#[doc = $number_doc])+ $number(u64),)+
            $($other)+
        }

        impl Reply {
            /// Appends the first line to `output`. Returns the body that has to follow, with one more
            /// CR LF, so that a writer need not copy it.
            pub fn encode_line<'a>(&'a self, output: &mut BytesMut) -> Option<&'a Bytes> {
                match self {
                    $(Self::$word => {
                        output.extend_from_slice(concat!($word_text, "\r\n").as_bytes());
                    })+
                    $(Self::$number(number) => {
                        push_line(output, $number_text.as_bytes(), [*number]);
                    })+
                    Self::Using(tube) => push_using(output, tube),
                    Self::Trunk { member, job_size_max } => {
                        let numbers = [TRUNK_VERSION.into(), *member, u64::from(*job_size_max)];
                        push_line(output, b"TRUNK", numbers);
                    }
                    Self::Reserved { id, body } => {
                        push_line(output, b"RESERVED", [*id, body.len() as u64]);
                        return Some(body);
                    }
                    Self::Found { id, body } => {
                        push_line(output, b"FOUND", [*id, body.len() as u64]);
                        return Some(body);
                    }
                    Self::Ok(text) => {
                        push_line(output, b"OK", [text.len() as u64]);
                        return Some(text);
                    }
                }
                None
            }

            fn of_word(word: &[u8]) -> Option<Self> {
                $(if word == $word_text.as_bytes() {
                    return Some(Self::$word);
                })+
                None
            }

            fn of_number(word: &[u8], number: u64) -> Option<Self> {
                $(if word == $number_text.as_bytes() {
                    return Some(Self::$number(number));
                })+
                None
            }
        }
    };
}

replies! {
    words {
        /// `DEADLINE_SOON`.
        DeadlineSoon = "DEADLINE_SOON",
        /// `TIMED_OUT`.
        TimedOut = "TIMED_OUT",
        /// `DELETED`.
        Deleted = "DELETED",
        /// `RELEASED`.
        Released = "RELEASED",
        /// `BURIED`.
        Buried = "BURIED",
        /// `TOUCHED`.
        Touched = "TOUCHED",
        /// `NOT_IGNORED`.
        NotIgnored = "NOT_IGNORED",
        /// `KICKED`, the answer to `kick-job`.
        JobKicked = "KICKED",
        /// `PAUSED`.
        Paused = "PAUSED",
        /// `KEYED`, the answer to `key`.
        Keyed = "KEYED",
        /// `KEY_IN_USE`, the answer to a put whose key is that of another put.
        KeyInUse = "KEY_IN_USE",
        /// `NOT_FOUND`.
        NotFound = "NOT_FOUND",
        /// `OUT_OF_MEMORY`.
        OutOfMemory = "OUT_OF_MEMORY",
        /// `INTERNAL_ERROR`.
        InternalError = "INTERNAL_ERROR",
        /// `DRAINING`.
        Draining = "DRAINING",
        /// `BAD_FORMAT`.
        BadFormat = "BAD_FORMAT",
        /// `UNKNOWN_COMMAND`.
        UnknownCommand = "UNKNOWN_COMMAND",
        /// `EXPECTED_CRLF`.
        ExpectedCrlf = "EXPECTED_CRLF",
        /// `JOB_TOO_BIG`.
        JobTooBig = "JOB_TOO_BIG",
    }
    numbers {
        /// `INSERTED <id>`.
        Inserted = "INSERTED",
        /// `BURIED <id>`, the answer to a `put` that could not be queued; beanpole never sends it.
        PutBuried = "BURIED",
        /// `WATCHING <count>`.
        Watching = "WATCHING",
        /// `KICKED <count>`.
        Kicked = "KICKED",
    }
    others {
        /// `USING <tube>`.
        Using(TubeName),
        /// `RESERVED <id> <bytes>` and the body.
        Reserved {
            /// The job.
            id: u64,
            /// Its body, without CR LF.
            body: Bytes,
        },
        /// `FOUND <id> <bytes>` and the body.
        Found {
            /// The job.
            id: u64,
            /// Its body, without CR LF.
            body: Bytes,
        },
        /// `OK <bytes>` and YAML.
        Ok(Bytes),
        /// `TRUNK 1 <member> <bytes>`, of beanpole alone: [frames](crate::trunk) follow.
        Trunk {
            /// The member's number.
            member: u64,
            /// The longest body of a job that it takes, in bytes, itself included.
            job_size_max: u32,
        },
    }
}

/// The first line of a reply.
#[derive(Debug)]
pub(crate) enum ReplyLine {
    /// The line is a whole reply.
    Reply(Reply),
    /// A body follows.
    Body(BodyLine),
}

/// A first line that a body follows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BodyLine {
    kind: BodyKind,
    /// The length of the body without its CR LF.
    pub(crate) bytes: u64,
}

#[derive(Clone, Copy, Debug)]
enum BodyKind {
    Reserved { id: u64 },
    Found { id: u64 },
    Ok,
}

impl Reply {
    /// Appends the reply to `output`, with its body.
    pub fn encode(&self, output: &mut BytesMut) {
        if let Some(body) = self.encode_line(output) {
            output.reserve(body.len() + CRLF.len());
            output.extend_from_slice(body);
            output.extend_from_slice(CRLF);
        }
    }
}

impl ReplyLine {
    /// Reads a line without its CR LF. Returns `None` if no server sends such a line.
    pub(crate) fn parse(line: &[u8]) -> Option<Self> {
        let Some(space) = line.iter().position(|byte| *byte == b' ') else {
            return Reply::of_word(line).map(Self::Reply);
        };
        let (word, arguments) = (&line[..space], &line[space + 1..]);
        let mut numbers = Numbers::new(arguments);
        let line = match word {
            b"USING" => return TubeName::new(arguments).ok().map(Reply::Using).map(Self::Reply),
            b"TRUNK" => Self::Reply(trunk(&mut numbers)?),
            b"RESERVED" => Self::body(BodyKind::Reserved { id: numbers.u64()? }, &mut numbers)?,
            b"FOUND" => Self::body(BodyKind::Found { id: numbers.u64()? }, &mut numbers)?,
            b"OK" => Self::body(BodyKind::Ok, &mut numbers)?,
            word => Self::Reply(Reply::of_number(word, numbers.u64()?)?),
        };
        numbers.is_at_end().then_some(line)
    }

    fn body(kind: BodyKind, numbers: &mut Numbers<'_>) -> Option<Self> {
        Some(Self::Body(BodyLine { kind, bytes: numbers.u64()? }))
    }
}

impl BodyLine {
    /// The reply with its body.
    pub(crate) fn reply(self, body: Bytes) -> Reply {
        match self.kind {
            BodyKind::Reserved { id } => Reply::Reserved { id, body },
            BodyKind::Found { id } => Reply::Found { id, body },
            BodyKind::Ok => Reply::Ok(body),
        }
    }
}

fn trunk(numbers: &mut Numbers<'_>) -> Option<Reply> {
    let (version, member, job_size_max) = (numbers.u32()?, numbers.u64()?, numbers.u32()?);
    (version == TRUNK_VERSION).then_some(Reply::Trunk { member, job_size_max })
}

fn push_using(output: &mut BytesMut, tube: &TubeName) {
    output.extend_from_slice(b"USING ");
    output.extend_from_slice(tube.as_str().as_bytes());
    output.extend_from_slice(CRLF);
}
