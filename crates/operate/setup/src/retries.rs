//! Repeats a step while the cluster is busy or unreachable.

use std::time::Duration;

use super::error::SetupError;
use super::token::JoinToken;
use beanpole_system::{random, stderr};

/// How long a step is repeated.
#[derive(Clone, Copy)]
pub(crate) struct Patience {
    retries_max: u32,
    /// The longest pause doubles from the first value to the second, milliseconds.
    pause_millis: (u64, u64),
    /// After this many retries, each new reason is printed.
    silent_retries: u32,
}

impl Patience {
    /// Outlasts a failover, and another member that joins at the same time.
    pub(crate) const FAILOVER: Self =
        Self { retries_max: 30, pause_millis: (700, 700), silent_retries: 30 };
    /// Outlasts the time until a leader notices that a member has stopped or returned.
    pub(crate) const DETECTION: Self = Self { retries_max: 6, ..Self::FAILOVER };

    /// Agents join unattended, often many at once, so their pauses add up to about two minutes. Other roles have a
    /// person who waits.
    pub(crate) fn of(token: &JoinToken) -> Self {
        let retries_max = if token.is_for_service() { 25 } else { 4 };
        Self { retries_max, pause_millis: (200, 8_000), silent_retries: 4 }
    }

    /// An agent waits for as long as its cluster takes to form.
    pub(crate) fn declared(is_agent: bool) -> Self {
        let retries_max = if is_agent { u32::MAX } else { 9 };
        Self { retries_max, pause_millis: (1_300, 1_300), silent_retries: 0 }
    }

    /// Repeats `step` for as long as `why_again` finds a reason in its result.
    pub(crate) async fn retry<T, F: Future<Output = T>>(
        self,
        mut why_again: impl FnMut(&T) -> Option<String>,
        step: impl Fn() -> F,
    ) -> T {
        let (mut longest, mut printed) = (self.pause_millis.0, String::new());
        for retries in 0..self.retries_max {
            let result = step().await;
            let Some(why) = why_again(&result) else { return result };
            if retries >= self.silent_retries && why != printed {
                stderr::print(&format!("Cannot join yet, retrying: {why}\n"));
                printed = why;
            }
            // Random, so that hosts that have started together do not keep arriving together.
            let millis = longest / 2 + random::number() % (longest / 2);
            tokio::time::sleep(Duration::from_millis(millis)).await;
            longest = (2 * longest).min(self.pause_millis.1);
        }
        step().await
    }
}

pub(crate) fn if_unanswered<T>(result: &Result<T, SetupError>) -> Option<String> {
    match result {
        Err(SetupError::Unanswered(error)) => Some(error.to_string()),
        _ => None,
    }
}

pub(crate) fn if_refused_or_unanswered<T>(result: &Result<T, SetupError>) -> Option<String> {
    match result {
        Err(SetupError::Refused(why) | SetupError::HostRevoked(why)) => Some(why.clone()),
        _ => if_unanswered(result),
    }
}
