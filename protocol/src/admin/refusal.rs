//! The kinds of refusals. A program decides by the kind, and only shows the reason.

use serde::{Deserialize, Serialize};

/// What a caller can conclude from a refusal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum RefusalKind {
    /// The change may have happened, or may still happen.
    Uncertain,
    /// The caller lacks the permission.
    Denied,
    /// The member does not know the request.
    Unsupported,
    /// The job is not in the queue, or the caller may not see it.
    NoJob,
    /// The member has a damaged file, which it is repairing.
    Repairing,
    /// The member has a damaged file, and needs a person.
    RepairBlocked,
    /// The caller has used this join token before, and the token that it got was revoked.
    HostRevoked,
    /// Any other refusal, also one of a kind that only a later release knows.
    #[default]
    #[serde(other)]
    Other,
}
