//! The interface through which a sender reaches the receiver.

use std::future::Future;
use std::io;
use std::time::Duration;

use bytes::Bytes;

/// The most bytes that are sent without an answer: as much as a fast line carries during a long
/// round trip.
pub(super) const IN_FLIGHT_BYTES_MAX: u64 = 4 << 20;

/// How long a transfer may make no progress.
pub(super) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends requests to the other member and gets its answers, in the same order. It cannot be used
/// any more after an error, or if one of its futures was dropped before its end.
pub trait Call: Send {
    /// Sends `request`.
    fn send(&mut self, request: Vec<u8>) -> impl Future<Output = Result<(), CallError>> + Send;

    /// Waits for the next answer, for at most `limit`.
    fn answer(&mut self, limit: Duration) -> impl Future<Output = Result<Bytes, CallError>> + Send;
}

/// The other member did not answer.
#[derive(Debug, thiserror::Error)]
#[error("the connection to the other member failed")]
pub struct CallError(#[from] pub io::Error);
