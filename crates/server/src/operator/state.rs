//! What all requests of an operator share.

use std::sync::Arc;
use std::time::Duration;

use crate::hub::Hub;
use crate::options::Enrolment;
use beanpole_raft::Administration;

/// The pause after each slice of a long read, so that clients are slowed down little.
pub(super) const SLICE_PAUSE: Duration = Duration::from_millis(1);

/// Answers the requests of the admin socket and the console.
pub(crate) struct Operator {
    pub(crate) hub: Arc<Hub>,
    pub(super) member: Administration,
    pub(crate) enrolment: Option<Arc<Enrolment>>,
    /// Held while tokens or invitations change.
    pub(super) changing_access: tokio::sync::Mutex<()>,
    /// Held while the rules of tubes change.
    pub(super) changing_rules: tokio::sync::Mutex<()>,
}
