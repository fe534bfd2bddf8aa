//! The errors of sessions and commands.

use beanpole_protocol::{CommandName, ReplyDecodeError};

use super::core::Breach;
use super::options::OptionsError;

/// Why a session has ended. Commands that were in flight may or may not have been executed.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum End {
    /// The session had no contact with any member for longer than [`Options::lease`](super::Options::lease)
    /// allows, or a permission was revoked. It cannot finish its reserved jobs.
    #[error("the session's lease has expired, or a permission was revoked")]
    Lapsed,
    /// No member would open or resume the session, because a cluster limit is reached.
    #[error(
        "no member accepts the session: a cluster limit is reached. See `beanpole cluster limits`"
    )]
    Refused,
    /// No member was reachable within [`Options::patience`](super::Options::patience), or most
    /// members have rejected the token for about 3 s.
    #[error("no member can be reached, or most members reject the token")]
    Unavailable,
    /// This client closed the session.
    #[error("the session was closed")]
    Closed,
    /// A member violated the protocol.
    #[error("protocol violation by a member: {0}")]
    Breach(Breach),
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The client's options are invalid.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The session has ended. Open a new one to continue.
    #[error(transparent)]
    Ended(#[from] End),
    /// `NOT_FOUND`: the job or tube does not exist, or is not in the state that the command
    /// requires.
    #[error("not found")]
    NotFound,
    /// `DEADLINE_SOON`: the TTR of a job that this session has reserved expires within a second.
    #[error("the TTR of a reserved job is about to expire")]
    DeadlineSoon,
    /// `NOT_IGNORED`: a session must watch at least one tube.
    #[error("cannot ignore the only watched tube")]
    NotIgnored,
    /// `KEY_IN_USE`: the idempotency key was used for a put with a different tube or body.
    #[error("the idempotency key was used for a different put")]
    KeyInUse,
    /// `JOB_TOO_BIG`: the body is larger than
    /// [`Client::job_size_max`](super::Client::job_size_max).
    #[error("the body exceeds the maximum job size")]
    JobTooBig,
    /// `DRAINING`: the member is in drain mode, and accepts no new jobs.
    #[error("the member is draining and accepts no new jobs")]
    Draining,
    /// `OUT_OF_MEMORY`: the server is out of capacity. The command had no effect.
    #[error("the server is out of capacity")]
    OutOfMemory,
    /// `quit` cannot be sent in a session. Use [`Session::close`](super::Session::close).
    #[error("`quit` is not supported in a session: close the session instead")]
    Quit,
    /// The server sent a reply that is neither a result of this command nor one of the errors
    /// above.
    #[error("unexpected reply to `{command}`: {reply:?}")]
    UnexpectedReply {
        /// The command that was sent.
        command: CommandName,
        /// The first line of the reply, without its CR LF. Invalid UTF-8 is replaced.
        reply: String,
    },
    /// The reply could not be parsed.
    #[error("cannot parse the server's reply")]
    UnreadableReply(#[from] ReplyDecodeError),
}
