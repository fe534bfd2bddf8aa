//! The outcomes of ops: as a reply, as it is kept for a client that may have lost the reply, and as a
//! number in the running digest.

use beanpole_protocol::Reply;
use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::Body;
use crate::ids::JobId;
use crate::log::Turn;

/// The outcome of an op. Each op has exactly one, in the order of the ops. There are exceptions:
/// `StopWaiting`, `Detach` and the `Close` of a session that is not leased have none, and
/// [`Waiting`](Self::Waiting) is followed by a second one when the wait ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The reply that the client gets.
    Reply(Reply),
    /// The reply is `RESERVED`. The body may not be in memory yet.
    Reserved {
        /// The job.
        job: JobId,
        /// Its body.
        body: Body,
    },
    /// Takes the place of `Reserved` at a member that cannot read the body. The job is reserved all the same.
    Unreadable {
        /// The job.
        job: JobId,
    },
    /// The session is blocked (see [`Turn`]): its turn is one higher now, and the reply
    /// follows.
    Waiting,
    /// The op came behind one that waits. Nothing has happened, and it has to be sent again.
    Deferred,
    /// The connection is attached to a leased session now.
    Attached(Box<Attachment>),
    /// Another connection was attached to the leased session instead of this one.
    Detached,
    /// The leased session of the connection ends.
    Closed,
}

/// What a change by an operator has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OperatorOutcome {
    /// How many of its jobs or tubes were looked at, the first ones. The others are left for another change: an
    /// entry does a bounded amount of work.
    pub looked_at: u64,
    /// How many of them have changed.
    pub changed: u64,
    /// The job that was put.
    pub inserted: Option<JobId>,
    /// There is no room for the tube, so nothing was changed. A retry may have changed jobs of other tubes.
    pub lacks_room: bool,
}

/// The state of a leased session when a connection is attached to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attachment {
    /// The session existed before.
    pub is_resumed: bool,
    /// Its turn.
    pub turn: Turn,
    /// The greatest number of an op that was applied; 0 if there was none.
    pub last: u64,
    /// The number of the op that waits; its outcome follows.
    pub waiting: Option<u64>,
    /// The kept outcomes of other ops, by their numbers, in order.
    pub kept: Vec<(u64, KeptOutcome)>,
}

/// The outcome of an op of a leased session, without tube and body. It is part of checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant is the outcome of that name")]
pub enum KeptOutcome {
    Inserted {
        job: JobId,
    },
    /// The tube is not kept: the client knows which one it named.
    Using,
    Watching {
        count: u64,
    },
    NotIgnored,
    Reserved {
        job: JobId,
    },
    /// The op reserved a job that the session does not hold any more.
    Gone,
    TimedOut,
    DeadlineSoon,
    Deleted,
    Released,
    Buried,
    Touched,
    Kicked {
        count: u64,
    },
    JobKicked,
    Paused,
    NotFound,
    OutOfMemory,
    KeyInUse,
}

impl From<Reply> for Outcome {
    fn from(reply: Reply) -> Self {
        Self::Reply(reply)
    }
}

impl Outcome {
    /// The kind, by a number that never changes, and the job or the count. Texts and bodies do not
    /// count in the running digest: the log has a checksum over them.
    pub(crate) fn kind_and_number(&self) -> (u64, u64) {
        match self {
            Self::Reply(reply) => KeptOutcome::of_reply(reply).kind_and_number(),
            Self::Reserved { job, .. } | Self::Unreadable { job, .. } => (5, job.0),
            Self::Waiting => (16, 0),
            Self::Deferred => (17, 0),
            Self::Attached(attachment) => (19, attachment.last),
            Self::Detached => (20, 0),
            Self::Closed => (22, 0),
        }
    }
}

impl KeptOutcome {
    /// What is kept of an outcome; `None` if it is not the reply to an op.
    pub(crate) fn of(outcome: &Outcome) -> Option<Self> {
        match outcome {
            Outcome::Reply(reply) => Some(Self::of_reply(reply)),
            Outcome::Reserved { job, .. } | Outcome::Unreadable { job, .. } => {
                Some(Self::Reserved { job: *job })
            }
            Outcome::Waiting
            | Outcome::Deferred
            | Outcome::Attached(_)
            | Outcome::Detached
            | Outcome::Closed => None,
        }
    }

    fn of_reply(reply: &Reply) -> Self {
        match *reply {
            Reply::Inserted(id) => Self::Inserted { job: JobId(id) },
            Reply::Using(_) => Self::Using,
            Reply::Watching(count) => Self::Watching { count },
            Reply::NotIgnored => Self::NotIgnored,
            Reply::TimedOut => Self::TimedOut,
            Reply::DeadlineSoon => Self::DeadlineSoon,
            Reply::Deleted => Self::Deleted,
            Reply::Released => Self::Released,
            Reply::Buried => Self::Buried,
            Reply::Touched => Self::Touched,
            Reply::Kicked(count) => Self::Kicked { count },
            Reply::JobKicked => Self::JobKicked,
            Reply::Paused => Self::Paused,
            Reply::NotFound => Self::NotFound,
            Reply::OutOfMemory => Self::OutOfMemory,
            Reply::KeyInUse => Self::KeyInUse,
            Reply::PutBuried(_)
            | Reply::Reserved { .. }
            | Reply::Found { .. }
            | Reply::Ok(_)
            | Reply::Trunk { .. }
            | Reply::Keyed
            | Reply::InternalError
            | Reply::Draining
            | Reply::BadFormat
            | Reply::UnknownCommand
            | Reply::ExpectedCrlf
            | Reply::JobTooBig => unreachable!("no op has the reply {reply:?}"),
        }
    }

    fn kind_and_number(self) -> (u64, u64) {
        match self {
            Self::Inserted { job } => (1, job.0),
            Self::Using => (2, 0),
            Self::Watching { count } => (3, count),
            Self::NotIgnored => (4, 0),
            Self::Reserved { job } => (5, job.0),
            // It is made when a client asks, and is no outcome.
            Self::Gone => (0, 0),
            Self::TimedOut => (6, 0),
            Self::DeadlineSoon => (7, 0),
            Self::Deleted => (8, 0),
            Self::Released => (9, 0),
            Self::Buried => (10, 0),
            Self::Touched => (11, 0),
            Self::Kicked { count } => (12, count),
            Self::JobKicked => (13, 0),
            Self::Paused => (14, 0),
            Self::NotFound => (15, 0),
            Self::OutOfMemory => (18, 0),
            Self::KeyInUse => (21, 0),
        }
    }

    /// The first line of the reply, for a client that may have lost it. It lacks what the client can
    /// find out: the tube that it named, and the body, which it fetches with `peek`.
    pub fn line(self) -> Bytes {
        let reply = match self {
            Self::Using => return Bytes::from_static(b"USING\r\n"),
            Self::Gone => return Bytes::from_static(b"GONE\r\n"),
            Self::Reserved { job } => return Bytes::from(format!("RESERVED {}\r\n", job.0)),
            Self::Inserted { job } => Reply::Inserted(job.0),
            Self::Watching { count } => Reply::Watching(count),
            Self::NotIgnored => Reply::NotIgnored,
            Self::TimedOut => Reply::TimedOut,
            Self::DeadlineSoon => Reply::DeadlineSoon,
            Self::Deleted => Reply::Deleted,
            Self::Released => Reply::Released,
            Self::Buried => Reply::Buried,
            Self::Touched => Reply::Touched,
            Self::Kicked { count } => Reply::Kicked(count),
            Self::JobKicked => Reply::JobKicked,
            Self::Paused => Reply::Paused,
            Self::NotFound => Reply::NotFound,
            Self::OutOfMemory => Reply::OutOfMemory,
            Self::KeyInUse => Reply::KeyInUse,
        };
        let mut line = BytesMut::new();
        reply.encode(&mut line);
        line.freeze()
    }
}
