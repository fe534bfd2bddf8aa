//! Why a link could not be made, and why one has failed.

use std::io;

use beanpole_tls::Failure;

/// Why a link has failed.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The other side closed it inside a frame, or reset it.
    #[error("closed by the peer")]
    Closed,
    /// Our own side had closed it before, after another error.
    #[error("closed locally")]
    ClosedHere,
    /// The time limit is over, or the other machine does not acknowledge packets.
    #[error("timed out")]
    TimedOut,
    /// The checksum of a frame is wrong.
    #[error("frame checksum mismatch: computed {found:08x}, expected {said:08x}")]
    Corrupt {
        /// The checksum in the header.
        said: u32,
        /// The computed checksum.
        found: u32,
    },
    /// The header of a frame announces too long a body.
    #[error("frame body too large: {len} bytes, the maximum is {max}")]
    TooLarge {
        /// The announced length, bytes.
        len: usize,
        /// The limit, bytes.
        max: usize,
    },
    /// An answer has the id of another request.
    #[error("received a response to request {answered}, expected {asked}")]
    Misanswered {
        /// The id of the request.
        asked: u64,
        /// The id in the answer.
        answered: u64,
    },
    /// The connection failed in another way.
    #[error("{0}")]
    Io(io::Error),
}

/// Why a link could not be made.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The addresses that count answered with ECONNREFUSED: the machine runs, but not the process.
    #[error("connection refused")]
    Refused,
    /// Like [`Self::Refused`], but DNS has not confirmed the addresses: the process may have moved.
    #[error("connection refused at its last known address")]
    RefusedAtCachedAddress,
    /// The name has never been resolved.
    #[error("cannot resolve the name: {0}")]
    Unresolved(String),
    /// The time limit is over.
    #[error("timed out")]
    TimedOut,
    /// The other side closed the connection in the middle of the handshake.
    #[error("connection closed during the handshake")]
    Closed,
    /// The connection failed.
    #[error("{0}")]
    Io(io::Error),
    /// TLS does not let the connection through.
    #[error("{0}")]
    Tls(io::Error),
    /// The other side does not encrypt, and we insist.
    #[error("it does not use TLS, and `tls_only` is set here")]
    InTheClear,
    /// The other side speaks another protocol.
    #[error("the peer is not a beanpole member")]
    NotAMember,
    /// The other side speaks another version.
    #[error("member protocol mismatch: the peer uses version {theirs}, this member {ours}")]
    Version {
        /// Our version.
        ours: u16,
        /// Their version.
        theirs: u16,
    },
    /// The other side rejects us.
    #[error("rejected: {0}")]
    Rejected(RejectReason),
    /// The other side could not prove that it knows the secret.
    #[error("the peer has a different cluster secret")]
    BadProof,
    /// The other side belongs to another cluster.
    #[error("the peer belongs to cluster {theirs:032x}, this member to {ours:032x}")]
    WrongCluster {
        /// Our cluster.
        ours: u128,
        /// Their cluster.
        theirs: u128,
    },
    /// The other side is another member of our cluster.
    #[error("it is member {found}, not {asked}")]
    WrongMember {
        /// The member that we dialled.
        asked: u64,
        /// The member that answered.
        found: u64,
    },
}

impl DialError {
    /// True if no process listens at any known address of the member.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused | Self::RefusedAtCachedAddress)
    }
}

/// Why the other side rejects us.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejectReason {
    /// Its secret is not ours.
    #[error("the peer rejected this member's cluster secret")]
    BadProof,
    /// It belongs to no cluster yet, and waits for an invitation.
    #[error("not a member yet")]
    NotAMemberYet,
    /// It does not know the [`Purpose`](crate::Purpose).
    #[error("unknown purpose")]
    UnknownPurpose,
}

/// Whether an error means that the other side has ended the connection.
pub(super) fn is_end(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe
            | io::ErrorKind::UnexpectedEof
            | io::ErrorKind::NotConnected
    )
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::TimedOut => Self::TimedOut,
            _ if is_end(&error) => Self::Closed,
            _ => Self::Io(error),
        }
    }
}

impl From<io::Error> for DialError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            _ if Failure::is_cause_of(&error) => Self::Tls(error),
            io::ErrorKind::TimedOut => Self::TimedOut,
            _ if is_end(&error) => Self::Closed,
            _ => Self::Io(error),
        }
    }
}
