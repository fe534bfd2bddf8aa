//! Starts tasks. All tasks of a member, an agent and a client start here, so that the simulation can freeze and kill
//! them with their process.
//!
//! tokio gets every future as a trait object, because it would otherwise be compiled again for each type of future.

use std::io;
use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

use crate::simulated::{Boxed, world};

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(adopted(Box::pin(task)))
}

/// Like [`JoinSet::spawn`].
pub fn spawn_in<T: Send + 'static>(
    set: &mut JoinSet<T>,
    task: impl Future<Output = T> + Send + 'static,
) -> AbortHandle {
    set.spawn(adopted(Box::pin(task)))
}

/// Like [`tokio::task::spawn_blocking`], for work that waits for the disk.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    let Some(world) = world() else { return tokio::task::spawn_blocking(work) };
    let disk_time = world.disk_time();
    spawn(async move {
        disk_time.await;
        work()
    })
}

/// A single-threaded runtime with I/O and timers.
///
/// # Errors
///
/// The process has no file descriptors left.
pub fn runtime() -> io::Result<Runtime> {
    // tokio panics if blocking work finds no thread and the system refuses a new one, so idle ones are kept.
    Builder::new_current_thread().enable_all().thread_keep_alive(Duration::MAX).build()
}

/// Like [`Runtime::block_on`].
pub fn block_on<T>(runtime: &Runtime, task: impl Future<Output = T>) -> T {
    let mut output = None;
    drive(runtime, pin!(async { output = Some(task.await) }));
    output.expect("the task has completed")
}

/// Not generic, so the scheduler's loop is compiled here, with full optimization, whichever crate calls it.
#[inline(never)]
fn drive(runtime: &Runtime, task: Pin<&mut dyn Future<Output = ()>>) {
    runtime.block_on(task);
}

#[cfg(not(beanpole_sim))]
fn adopted<T>(task: Boxed<T>) -> Boxed<T> {
    task
}

#[cfg(beanpole_sim)]
fn adopted<T: Send + 'static>(task: Boxed<T>) -> Boxed<T> {
    let Some(world) = world() else { return task };
    let (sender, mut receiver) = tokio::sync::oneshot::channel();
    let adopted = world.adopt(Box::pin(async move { drop(sender.send(task.await)) }));
    Box::pin(async move {
        adopted.await;
        receiver.try_recv().expect("the task has sent its result")
    })
}
