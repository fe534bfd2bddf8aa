//! Threads that write to the disk.
//!
//! Their work is a future, so that the simulation can run it as a task and crash between its steps. On a real thread,
//! each wait of this module blocks, and the future is complete after one poll. It must not await anything else.

use std::io;
use std::pin::pin;
use std::sync::mpsc::{Receiver, RecvError, TryRecvError};
use std::task::{Context, Waker};
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use crate::simulated::{World, world};

/// The stack of a thread that only makes system calls. Stacks count in full towards `ulimit -v` and `ulimit -d`.
const SMALL_STACK_BYTES: usize = 256 << 10;

/// A running thread.
pub struct Worker {
    join: Box<dyn FnOnce() + Send + Sync>,
}

impl Worker {
    /// Starts `work` on a thread with this name.
    ///
    /// # Errors
    ///
    /// The system cannot start a thread.
    pub fn start(name: &str, work: impl Future<Output = ()> + Send + 'static) -> io::Result<Self> {
        Self::start_with(thread::Builder::new().name(name.to_owned()), work)
    }

    /// Like [`Self::start`], with a small stack.
    ///
    /// # Errors
    ///
    /// The system cannot start a thread.
    pub fn start_small(
        name: &str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Self> {
        let builder = thread::Builder::new().name(name.to_owned());
        Self::start_with(builder.stack_size(SMALL_STACK_BYTES), work)
    }

    fn start_with(
        builder: thread::Builder,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Self> {
        if let Some(world) = world() {
            return Ok(Self { join: world.start_worker(Box::pin(work)) });
        }
        let thread = builder.spawn(|| {
            let polled = pin!(work).poll(&mut Context::from_waker(Waker::noop()));
            assert!(polled.is_ready(), "a worker awaits only what blocks its thread");
        })?;
        // The panic hook has already reported a panic of the thread.
        Ok(Self { join: Box::new(|| drop(thread.join())) })
    }

    /// Waits for the end of the work.
    pub fn join(self) {
        (self.join)();
    }
}

/// Checks that `count` more threads could run at once. Only trying shows that, because the limits of the user and of
/// each control group count other processes too.
///
/// # Errors
///
/// The system cannot start that many.
pub fn check_threads_left(count: usize) -> io::Result<()> {
    if world().is_some() {
        return Ok(());
    }
    let gate = Mutex::new(());
    thread::scope(|scope| {
        let _closed = gate.lock();
        (0..count).try_for_each(|_| {
            let builder = thread::Builder::new().stack_size(SMALL_STACK_BYTES);
            builder.spawn_scoped(scope, || drop(gate.lock())).map(drop)
        })
    })
}

/// Wakes a worker. A signal is kept until the next wait.
#[derive(Debug, Default)]
pub struct Signal {
    is_set: Mutex<bool>,
    changed: Condvar,
    simulated: Notify,
}

impl Signal {
    /// Ends the current wait, or the next one.
    pub fn notify(&self) {
        *self.is_set.lock() = true;
        match world() {
            None => _ = self.changed.notify_one(),
            Some(_) => self.simulated.notify_waiters(),
        }
    }

    /// Waits for a signal. Returns false if `limit` is over first.
    pub async fn wait(&self, limit: Option<Duration>) -> bool {
        match world() {
            None => self.wait_blocking(limit),
            Some(world) => self.wait_simulated(world, limit).await,
        }
    }

    /// Like [`Self::wait`], for a path of the worker that the simulation does not take.
    pub fn wait_blocking(&self, limit: Option<Duration>) -> bool {
        let mut is_set = self.is_set.lock();
        match limit {
            None => self.changed.wait_while(&mut is_set, |is_set| !*is_set),
            Some(limit) => _ = self.changed.wait_while_for(&mut is_set, |is_set| !*is_set, limit),
        }
        std::mem::take(&mut is_set)
    }

    async fn wait_simulated(&self, world: &dyn World, limit: Option<Duration>) -> bool {
        if !*self.is_set.lock() {
            let notified = self.simulated.notified();
            match limit {
                None => notified.await,
                Some(limit) => tokio::select! {
                    biased;
                    () = notified => {}
                    () = unless_hurried(world, tokio::time::sleep(limit)) => {}
                },
            }
        }
        std::mem::take(&mut self.is_set.lock())
    }
}

/// Comes before an fsync of a worker. It takes no time, except in the simulation, where the fsync itself takes none.
pub async fn disk_time() {
    if let Some(world) = world() {
        unless_hurried(world, world.disk_time()).await;
    }
}

/// Blocks the calling thread, which waits for a worker's progress.
pub fn pause(duration: Duration) {
    match world() {
        None => thread::sleep(duration),
        Some(world) => world.run_workers(),
    }
}

/// Blocks the calling thread until a worker has sent a value.
///
/// # Errors
///
/// The sender was dropped.
pub fn receive<T>(receiver: &Receiver<T>) -> Result<T, RecvError> {
    let Some(world) = world() else { return receiver.recv() };
    loop {
        match receiver.try_recv() {
            Err(TryRecvError::Empty) => world.run_workers(),
            received => return received.map_err(|_| RecvError),
        }
    }
}

async fn unless_hurried(world: &dyn World, wait: impl Future<Output = ()>) {
    let mut wait = pin!(wait);
    let poll = |context: &mut Context<'_>| match world.is_hurried() {
        true => std::task::Poll::Ready(()),
        false => wait.as_mut().poll(context),
    };
    std::future::poll_fn(poll).await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn a_signal_is_kept_for_one_wait() {
        let (signal, (sender, waits)) = (Arc::new(Signal::default()), channel());
        signal.notify();
        signal.notify();
        let waiting = Arc::clone(&signal);
        let worker = Worker::start("test", async move {
            for limit in [None, Some(Duration::from_millis(1)), None] {
                sender.send(waiting.wait(limit).await).unwrap();
            }
        });
        assert_eq!([waits.recv(), waits.recv()], [Ok(true), Ok(false)]);
        signal.notify();
        worker.unwrap().join();
        assert_eq!(waits.recv(), Ok(true));
    }
}
