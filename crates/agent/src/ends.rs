//! Sessions that are being closed.
//!
//! A program may close one connection, and then read the queue through another. As with beanstalkd, the jobs
//! that it had reserved through the first must be ready by then. But the two sessions may use different
//! members, and the second member learns of the end of the first session only through the log. So reads and
//! new sessions wait, for at most a second, until a member has confirmed the end of all earlier sessions.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use beanpole_system::receipts::Resets;

/// The longest wait for a confirmation: a member that hangs sends none.
const LIMIT: Duration = Duration::from_secs(1);

/// The sessions that are being closed: at most one for each connection.
#[derive(Debug, Default)]
pub(super) struct Ends {
    inner: Mutex<Inner>,
    confirmed: Notify,
    /// The jobs after whose replies connections were reset.
    pub(super) resets: Resets,
}

#[derive(Debug, Default)]
struct Inner {
    under_way: BTreeSet<u64>,
    next: u64,
}

/// A session that is being closed. Dropped when its end is confirmed, or after [`LIMIT`].
#[derive(Debug)]
struct Ending<'a> {
    ends: &'a Ends,
    number: u64,
}

impl Ends {
    /// Waits for the end of a session. `confirmed` completes when a member confirms it.
    pub(super) async fn end(&self, confirmed: impl Future<Output = ()>) {
        let mut confirmed = pin!(confirmed);
        let ending = self.begin();
        if timeout(LIMIT, confirmed.as_mut()).await.is_err() {
            drop(ending);
            confirmed.await;
        }
    }

    fn begin(&self) -> Ending<'_> {
        let mut inner = self.inner.lock();
        let number = inner.next;
        inner.next += 1;
        inner.under_way.insert(number);
        Ending { ends: self, number }
    }

    /// Completes when all ends that began before are confirmed, or have taken too long. Cancel-safe.
    pub(super) async fn settled(&self) {
        let last = self.inner.lock().next;
        loop {
            let confirmed = self.confirmed.notified();
            if self.inner.lock().under_way.first().is_none_or(|first| *first >= last) {
                return;
            }
            confirmed.await;
        }
    }
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.ends.inner.lock().under_way.remove(&self.number);
        self.ends.confirmed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;

    use super::*;

    #[tokio::test]
    async fn a_read_waits_only_for_sessions_that_ended_before() {
        let ends = Ends::default();
        ends.settled().await;
        let (first, second) = (ends.begin(), ends.begin());
        let mut settled = pin!(ends.settled());
        assert!(poll!(settled.as_mut()).is_pending());
        let later = ends.begin();
        drop(second);
        assert!(poll!(settled.as_mut()).is_pending());
        drop(first);
        assert!(poll!(settled.as_mut()).is_ready());
        drop(later);
    }

    #[tokio::test]
    async fn an_unconfirmed_end_delays_reads_only_once() {
        let ends = Ends::default();
        let mut end = pin!(ends.end(std::future::pending()));
        assert!(poll!(end.as_mut()).is_pending());
        tokio::select! {
            () = end => unreachable!("nobody confirms it"),
            () = ends.settled() => {}
        }
        assert!(poll!(pin!(ends.settled())).is_ready());
    }
}
