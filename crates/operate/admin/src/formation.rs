//! Waits for members while a cluster is formed.

use std::path::Path;
use std::time::Duration;

use super::ask::{AskError, ask_within};
use super::client::{AtMember, Route};
use beanpole_protocol::admin::{ClusterStatus, Reply, Request};

/// How often a member is asked, and the pause after each attempt: 60 s in all.
const ASKED_MAX: u32 = 1200;
const PAUSE: Duration = Duration::from_millis(50);

/// Members probe each other twice per second. Waiting this long before a cluster is created gives the peers of an
/// emptied member the time to show that they exist.
pub const PEER_CONTACT_MAX: Duration = Duration::from_millis(1200);

/// How long a member may take to tell its status.
const STATUS_LIMIT: Duration = Duration::from_secs(1);

/// Waits until `is_so` accepts the status of the member with the data directory `dir`, and returns the status;
/// `None` after a minute. An error of `check`, which is called before each attempt, ends the wait. A failed
/// attempt does not: a process that becomes a member closes its socket for a moment.
///
/// # Errors
///
/// The error of `check`, or [`AskError::NotUnderstood`].
pub async fn status_when<E: From<AskError>>(
    dir: &Path,
    mut check: impl FnMut() -> Result<(), E>,
    is_so: impl Fn(&ClusterStatus) -> bool,
) -> Result<Option<ClusterStatus>, E> {
    for _ in 0..ASKED_MAX {
        check()?;
        match ask_within(dir, &Request::Status, STATUS_LIMIT).await {
            Ok(Reply::Status(status)) if is_so(&status) => return Ok(Some(status)),
            Err(error @ AskError::NotUnderstood { .. }) => return Err(error.into()),
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
    Ok(None)
}

/// Sends a request to a member, and repeats it until it is done: a new member may need longer to fetch the
/// state than one request may take. `progress` gets the answers until then.
///
/// # Errors
///
/// [`AskError`]. Unless nobody listens, the request may have been carried out.
pub async fn ask_to_the_end(
    dir: &Path,
    request: &Request,
    progress: impl Fn(&str),
) -> Result<Reply, AskError> {
    AtMember { route: Route::Socket(dir.to_owned()), limit: None }
        .ask_to_the_end(request, progress)
        .await
}
