//! Contacts several members so that a frozen one delays nobody while another answers.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use beanpole_system::clock::since_boot;

/// How long a member is tried alone before the next is tried too.
pub const HEAD_START: Duration = Duration::from_millis(150);

/// How long the other members may take, once one has answered.
pub(super) const GRACE: Duration = Duration::from_secs(1);

/// Attempts that start in order: each when the one before has ended, or has had its head start.
pub struct Race<F> {
    waiting: std::vec::IntoIter<F>,
    running: FuturesUnordered<F>,
    head_start: Duration,
}

impl<F: Future> Race<F> {
    /// No attempt starts before [`Self::next`].
    pub fn new(attempts: impl IntoIterator<Item = F>, head_start: Duration) -> Self {
        Self {
            waiting: Vec::from_iter(attempts).into_iter(),
            running: FuturesUnordered::new(),
            head_start,
        }
    }

    /// The result of the attempt that ends next; `None` after the last.
    pub async fn next(&mut self) -> Option<F::Output> {
        for attempt in self.waiting.by_ref() {
            self.running.push(attempt);
            if let Ok(result) = timeout(self.head_start, self.running.next()).await {
                return result;
            }
        }
        self.running.next().await
    }
}

/// Runs all attempts at once, and returns their successes and errors, the fastest first. It gives up the rest a second
/// after the first success, or `after_majority` after most have succeeded.
pub async fn gather<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
    after_majority: Duration,
) -> (Vec<T>, Vec<E>) {
    let (count, mut running) = (attempts.len(), FuturesUnordered::from_iter(attempts));
    let (mut found, mut errors, mut deadline) = (Vec::new(), Vec::new(), Duration::MAX);
    while let Ok(Some(result)) =
        timeout(deadline.saturating_sub(since_boot()), running.next()).await
    {
        match result {
            Ok(success) => {
                found.push(success);
                deadline = deadline.min(
                    since_boot() + if found.len() * 2 > count { after_majority } else { GRACE },
                );
            }
            Err(error) => errors.push(error),
        }
    }
    (found, errors)
}
