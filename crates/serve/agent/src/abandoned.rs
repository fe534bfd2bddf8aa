//! Puts whose library has timed out, although a member may have them.
//!
//! Symfony and pheanstalk then reconnect at once, and repeat the put. The repetition takes over the result of the
//! original, which nobody else has got, so that a successful dispatch has one job.

use std::time::Duration;

use beanpole_protocol::{Command, TubeName};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;

use beanpole_system::clock::since_boot;

/// The most puts that are kept, and the largest body of one in bytes.
const PUTS_MAX: usize = 256;
pub(super) const BODY_BYTES_MAX: usize = 256 << 10;

/// A repetition is the first put of a connection that began this close to the timeout. An equal put from any other
/// connection may be a new request, whose job must run after it.
const RECONNECT_MAX: Duration = Duration::from_millis(500);

/// How long a repetition may take to arrive once the cluster has answered the original.
const REPETITION_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct AbandonedPuts(Mutex<Vec<Abandoned>>);

struct Abandoned {
    at: Duration,
    tube: TubeName,
    put: Command,
    reply: oneshot::Receiver<Bytes>,
}

impl AbandonedPuts {
    /// Offers the `reply` of a put to its repetition. Returns it if none comes.
    pub(super) async fn offer(
        &self,
        tube: &TubeName,
        put: Command,
        reply: impl Future<Output = Option<Bytes>>,
    ) -> Option<Bytes> {
        if self.0.lock().len() >= PUTS_MAX {
            return reply.await;
        }
        let ((sender, offered), at) = (oneshot::channel(), since_boot());
        self.0.lock().push(Abandoned { at, tube: tube.clone(), put: put.clone(), reply: offered });
        let reply = reply.await;
        let is_refused = reply.as_ref().is_some_and(|it| it.starts_with(b"DRAINING"));
        drop(reply.map(|it| sender.send(it)));
        if !is_refused {
            sleep(REPETITION_MAX).await;
        }
        self.remove(|it| it.at == at && (&it.tube, &it.put) == (tube, &put))?.await.ok()
    }

    /// The reply to the put that this one repeats, if there is one.
    pub(super) fn take(
        &self,
        tube: &TubeName,
        put: &Command,
        connected_at: Duration,
    ) -> Option<oneshot::Receiver<Bytes>> {
        self.remove(|it| {
            it.at.abs_diff(connected_at) <= RECONNECT_MAX && (&it.tube, &it.put) == (tube, put)
        })
    }

    fn remove(&self, is_meant: impl Fn(&Abandoned) -> bool) -> Option<oneshot::Receiver<Bytes>> {
        let mut puts = self.0.lock();
        let place = puts.iter().position(is_meant)?;
        Some(puts.remove(place).reply)
    }
}
