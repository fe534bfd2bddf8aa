//! Divides the work of client connections into slices, between which Raft runs.
//!
//! tokio runs tasks in the order in which they were woken. A heartbeat passes through about five tasks on each member,
//! and each of them would wait for every connection that has input, of which there can be thousands. So once connections
//! have taken a slice of time, the rest of them wait here, in order, until the other tasks have nothing more to do.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use beanpole_system::clock::since_boot;

/// How long connections may run before the tasks behind them get their turn.
const SLICE: Duration = Duration::from_millis(2);

/// How many waiting connections run before the sockets are polled again.
const RESUMED_MAX: usize = 32;

/// Schedules the connections of one server. Each of them waits here at most once at a time.
#[derive(Debug, Default)]
pub(crate) struct Slices {
    state: Mutex<State>,
    /// Notified when half of the slice is used. If few tasks are queued, [`Slices::run`] begins the next slice before any
    /// connection has to wait.
    half_used: Notify,
}

#[derive(Debug, Default)]
struct State {
    used: Duration,
    waiting: VecDeque<Waker>,
    /// How many connections have left `waiting` so far.
    resumed: u64,
    /// The server has ended, so nobody would resume a connection that still has to close its socket.
    is_over: bool,
}

/// Ends the scheduling when it is dropped.
struct Scheduling(Arc<Slices>);

impl Drop for Scheduling {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_over = true;
        state.resume(usize::MAX);
    }
}

impl Slices {
    /// Runs `work` within the slices. It must be the whole of its task.
    pub(crate) fn confine<W: Future<Output = ()>>(
        self: &Arc<Self>,
        work: W,
    ) -> impl Future<Output = ()> + use<W> {
        let (slices, mut work, mut ticket) = (Arc::clone(self), Box::pin(work), None);
        poll_fn(move |context| slices.poll(work.as_mut(), &mut ticket, context))
    }

    /// Begins one slice after the other. Never completes.
    pub(crate) fn run(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        let scheduling = Scheduling(Arc::clone(self));
        async move {
            let Self { state, half_used } = &*scheduling.0;
            loop {
                half_used.notified().await;
                while state.lock().begin_slice() {
                    tokio::task::yield_now().await;
                    state.lock().resume(RESUMED_MAX);
                }
            }
        }
    }

    fn poll(
        &self,
        work: Pin<&mut impl Future<Output = ()>>,
        ticket: &mut Option<u64>,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        if !self.state.lock().may_run(ticket, context.waker()) {
            return Poll::Pending;
        }
        let began = since_boot();
        let polled = work.poll(context);
        let mut state = self.state.lock();
        state.used += since_boot().saturating_sub(began);
        if state.used >= SLICE / 2 {
            self.half_used.notify_one();
        }
        polled
    }
}

impl State {
    /// True if a connection may run now. Otherwise it waits with a `ticket`, which is its number in the line.
    fn may_run(&mut self, ticket: &mut Option<u64>, waker: &Waker) -> bool {
        if ticket.is_some() {
            return ticket.take_if(|ticket| *ticket < self.resumed).is_some();
        }
        if !self.is_over && (self.used >= SLICE || !self.waiting.is_empty()) {
            *ticket = Some(self.resumed + self.waiting.len() as u64);
            self.waiting.push_back(waker.clone());
        }
        ticket.is_none()
    }

    /// Returns true if connections wait.
    fn begin_slice(&mut self) -> bool {
        self.used = Duration::ZERO;
        !self.waiting.is_empty()
    }

    fn resume(&mut self, count_max: usize) {
        let count = self.waiting.len().min(count_max);
        self.resumed += count as u64;
        self.waiting.drain(..count).for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn a_chain_of_other_tasks_overtakes_a_crowd_of_connections_which_keep_their_order() {
        const CONNECTIONS: usize = 300;
        let (slices, served) = (Arc::<Slices>::default(), Arc::<Mutex<Vec<usize>>>::default());
        tokio::spawn(slices.run());
        let connection = |number| {
            let served = Arc::clone(&served);
            tokio::spawn(slices.confine(async move {
                std::thread::sleep(SLICE / 8);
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
        assert!(chain.await.unwrap() <= 8 + RESUMED_MAX);
        join_all(connections).await;
        assert_eq!(*served.lock(), (0..CONNECTIONS).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn waiting_connections_finish_after_the_server_has_ended() {
        let slices = Arc::<Slices>::default();
        let scheduling = slices.run();
        let work = || tokio::spawn(slices.confine(async { std::thread::sleep(SLICE) }));
        let (first, second) = (work(), work());
        first.await.unwrap();
        assert!(!second.is_finished());
        drop(scheduling);
        second.await.unwrap();
        work().await.unwrap();
    }
}
