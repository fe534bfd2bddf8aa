//! tokio as openraft's async runtime, without very short sleeps.
//!
//! openraft sleeps for a microsecond to batch reports of the log. tokio's timers count
//! milliseconds, so that each such sleep would delay a single client by a whole one. Here it ends
//! at once.

use std::future::Future;
use std::time::Duration;

use futures_util::future::{Either, Ready, ready};
use openraft::async_runtime::AsyncRuntime;
use openraft::{Instant, TokioRuntime};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use beanpole_system::{random, task};

/// Sleeps up to this length end at once. A longer limit would also catch openraft's tick timer when
/// its deadline is near, and the timer would fire in a loop until then.
const SKIPPED_SLEEP: Duration = Duration::from_micros(1);

type Inner<T> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;

/// tokio without sleeps of [`SKIPPED_SLEEP`] or less.
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: Send + 'static> = Inner<T>;
    type Sleep = Either<Ready<()>, <TokioRuntime as AsyncRuntime>::Sleep>;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + Send> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = SmallRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        task::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        match duration <= SKIPPED_SLEEP {
            true => Either::Left(ready(())),
            false => Either::Right(TokioRuntime::sleep(duration)),
        }
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        match deadline <= Self::Instant::now() + SKIPPED_SLEEP {
            true => Either::Left(ready(())),
            false => Either::Right(TokioRuntime::sleep_until(deadline)),
        }
    }

    fn timeout<R, F: Future<Output = R> + Send>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SmallRng::seed_from_u64(random::number())
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_batching_sleep_ends_before_its_deadline() {
        let now = <Runtime as AsyncRuntime>::Instant::now;
        assert!(matches!(Runtime::sleep_until(now() + SKIPPED_SLEEP), Either::Left(_)));
        let deadline = now() + Duration::from_micros(90);
        Runtime::sleep_until(deadline).await;
        assert!(now() + SKIPPED_SLEEP >= deadline);
    }
}
