//! Long work on a thread that may block, with its progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;

use super::refusal::Refusal;
use beanpole_system::task;

/// How long the sender waits for an answer while the receiver works.
pub(super) const WORKING_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct BlockingWork<T> {
    task: JoinHandle<Result<T, Refusal>>,
    /// Only grows.
    progress: Arc<AtomicU64>,
}

impl<T: Send + 'static> BlockingWork<T> {
    pub(super) fn begin(
        work: impl FnOnce(&AtomicU64) -> Result<T, Refusal> + Send + 'static,
    ) -> Self {
        let progress = Arc::<AtomicU64>::default();
        let counter = Arc::clone(&progress);
        Self { task: task::blocking(move || work(&counter)), progress }
    }

    /// Waits for the result. If that takes longer than [`WORKING_TIMEOUT`], returns the progress as
    /// the error.
    pub(super) async fn wait(&mut self) -> Result<Result<T, Refusal>, u64> {
        match tokio::time::timeout(WORKING_TIMEOUT, &mut self.task).await {
            Ok(ended) => Ok(ended.unwrap_or_else(|error| Err(error.into()))),
            Err(_) => Err(self.progress.load(Ordering::Relaxed)),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.task.is_finished()
    }
}
