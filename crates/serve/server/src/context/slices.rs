//! Divides the work of client connections into slices, between which Raft runs.
//!
//! tokio runs tasks in the order in which they were woken. A heartbeat passes through about five tasks on each member,
//! and each of them would wait for every connection that has input, of which there can be thousands. So once connections
//! have taken a slice of time, the rest of them wait in a line here, and only one at a time is among tokio's tasks.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use beanpole_system::busy_time::BusyTime;
use beanpole_system::clock::since_boot;

/// Connections give way when they have run this much longer than the time between them.
const SLICE: Duration = Duration::from_millis(2);

/// Schedules the connections of one server. Each of them has at most one place in the line.
#[derive(Debug)]
pub(crate) struct Slices {
    usage: Mutex<BusyTime>,
    /// The boot time at which the connection that runs now has begun its turn.
    turn_began: Mutex<Duration>,
    line: Semaphore,
}

impl Slices {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            usage: Mutex::default(),
            turn_began: Mutex::default(),
            line: Semaphore::new(1),
        })
    }

    /// Runs `work` within the slices. It must be the whole of its task.
    pub(crate) fn confine<W: Future<Output = ()>>(
        self: &Arc<Self>,
        work: W,
    ) -> impl Future<Output = ()> + use<W> {
        let (slices, mut work) = (Arc::clone(self), Box::pin(work));
        async move {
            loop {
                let turn = slices.turn().await;
                let began = since_boot();
                *slices.turn_began.lock() = began;
                let polled = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await;
                slices.usage.lock().charge(began, since_boot());
                drop(turn);
                match polled {
                    Poll::Ready(()) => return,
                    Poll::Pending => woken().await,
                }
            }
        }
    }

    /// Ends the turn of the calling connection if it alone has taken a whole slice, and returns whether it did. A client
    /// that floods commands which need no log entry would otherwise keep the thread.
    pub(crate) async fn give_way(&self) -> bool {
        let is_over = since_boot().saturating_sub(*self.turn_began.lock()) >= SLICE;
        if is_over {
            tokio::task::yield_now().await;
        }
        is_over
    }

    /// Completes when each connection that has something to do now has had its turn.
    pub(crate) async fn all_served(&self) {
        // The runtime polls its sockets, so those connections have run or are in the line after this.
        tokio::task::yield_now().await;
        drop(self.line.acquire().await);
    }

    /// Completes when a connection may run. If it had to wait, the next one goes on when the result is dropped.
    async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        if !self.is_used_up() && self.line.available_permits() > 0 {
            return None;
        }
        let turn = self.line.acquire().await.expect("the line is never closed");
        if self.is_used_up() {
            // The runtime polls its sockets, and runs the other tasks first.
            tokio::task::yield_now().await;
            *self.usage.lock() = BusyTime::default();
        }
        Some(turn)
    }

    fn is_used_up(&self) -> bool {
        self.usage.lock().used() >= SLICE
    }
}

/// Completes when the task is polled again.
async fn woken() {
    let mut has_waited = false;
    poll_fn(
        |_| if std::mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending },
    )
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_chain_of_other_tasks_overtakes_a_crowd_of_connections_which_keep_their_order() {
        const CONNECTIONS: usize = 100;
        let (slices, served) = (Slices::new(), Arc::<Mutex<Vec<usize>>>::default());
        let connection = |number| {
            let served = Arc::clone(&served);
            tokio::spawn(slices.confine(async move {
                std::thread::sleep(SLICE);
                served.lock().push(number);
            }))
        };
        let connections: Vec<_> = (0..CONNECTIONS).map(connection).collect();
        let counted = Arc::clone(&served);
        let chain = tokio::spawn(async move {
            for _ in 0..5 {
                tokio::spawn(std::future::ready(())).await.unwrap();
            }
            counted.lock().len()
        });
        assert!(chain.await.unwrap() <= 3);
        slices.all_served().await;
        assert!(connections.iter().all(|connection| connection.is_finished()));
        assert_eq!(*served.lock(), (0..CONNECTIONS).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_connection_that_is_aborted_in_the_line_blocks_no_other() {
        let slices = Slices::new();
        let turn = slices.line.acquire().await.unwrap();
        let [aborted, last] =
            [(); 2].map(|()| tokio::spawn(slices.confine(std::future::ready(()))));
        tokio::task::yield_now().await;
        assert!(!last.is_finished());
        drop(turn);
        aborted.abort();
        last.await.unwrap();
    }
}
