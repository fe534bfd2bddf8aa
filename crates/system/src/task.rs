//! Starts tasks. All tasks of a member, an agent and a client start here, so that the simulation can freeze and kill
//! them with their process.

use tokio::task::{AbortHandle, JoinHandle, JoinSet};

use crate::simulated::world;

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    match world() {
        None => tokio::spawn(task),
        Some(_) => tokio::spawn(adopted(task)),
    }
}

/// Like [`JoinSet::spawn`].
pub fn spawn_in<T: Send + 'static>(
    set: &mut JoinSet<T>,
    task: impl Future<Output = T> + Send + 'static,
) -> AbortHandle {
    match world() {
        None => set.spawn(task),
        Some(_) => set.spawn(adopted(task)),
    }
}

/// Like [`tokio::task::spawn_blocking`], for work that waits for the disk.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let Some(world) = world() else { return tokio::task::spawn_blocking(work) };
    let disk_time = world.disk_time();
    spawn(async move {
        disk_time.await;
        work()
    })
}

#[cfg(not(beanpole_sim))]
fn adopted<F>(task: F) -> F {
    task
}

#[cfg(beanpole_sim)]
fn adopted<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = T> {
    let (sender, mut receiver) = tokio::sync::oneshot::channel();
    let world = world().expect("the caller has checked");
    let adopted = world.adopt(Box::pin(async move { drop(sender.send(task.await)) }));
    async move {
        adopted.await;
        receiver.try_recv().expect("the task has sent its result")
    }
}
