//! Ops that are answered before they are committed.

use beanpole_protocol::TubeName;
use serde::{Deserialize, Serialize};

use super::ids::TokenHash;

/// A change of a session that touches no job, and whose outcome its member can predict.
///
/// The client gets its reply as soon as the leader has *sequenced* the op: given it a place in the next log entry.
/// Because that reply cannot be taken back, limits do not apply to the op. Members use the ordinary actions when a
/// limit is near.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of the ordinary actions")]
pub enum EarlyAction {
    Use {
        tube: TubeName,
    },
    Watch {
        tube: TubeName,
    },
    Ignore {
        tube: TubeName,
    },
    /// Opens a leased session.
    Open {
        token: TokenHash,
        lease_millis: u32,
    },
    /// Ends a session that holds no job and does not wait.
    Close,
    /// Like `Open`, but only while the queue is in this [epoch](crate::Queue::session_epoch).
    OpenInEpoch {
        token: TokenHash,
        lease_millis: u32,
        epoch: u64,
    },
}

impl EarlyAction {
    /// The token of the session that it opens.
    pub fn opens(&self) -> Option<&TokenHash> {
        match self {
            Self::Open { token, .. } | Self::OpenInEpoch { token, .. } => Some(token),
            Self::Use { .. } | Self::Watch { .. } | Self::Ignore { .. } | Self::Close => None,
        }
    }
}
