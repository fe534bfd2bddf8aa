//! Repeats the steps of a join while the cluster is busy or unreachable.

use std::fmt::Display;
use std::time::Duration;

use super::token::JoinToken;
use beanpole_system::{random, stderr};

/// The longest pause doubles from the first value to the second, milliseconds.
const PAUSE_MILLIS: (u64, u64) = (200, 8_000);

/// Agents join unattended, often many at once, so their pauses add up to about two minutes. Other roles have a person
/// who waits.
const AGENT_RETRIES_MAX: u32 = 25;
const OTHER_RETRIES_MAX: u32 = 4;

/// Counts the retries of one step.
pub(crate) struct Retries {
    done: u32,
    most: u32,
}

impl Retries {
    pub(crate) fn of(token: &JoinToken) -> Self {
        let most = if token.is_for_service() { AGENT_RETRIES_MAX } else { OTHER_RETRIES_MAX };
        Self { done: 0, most }
    }

    pub(crate) fn has_waited(&self) -> bool {
        self.done > 0
    }

    /// Pauses before the next attempt. Returns false if there is none.
    pub(crate) async fn wait(&mut self, why: impl Display) -> bool {
        if self.done == self.most {
            return false;
        }
        if self.done == OTHER_RETRIES_MAX {
            stderr::print(&format!("Cannot join yet, retrying: {why}\n"));
        }
        let longest = (PAUSE_MILLIS.0 << self.done).min(PAUSE_MILLIS.1);
        self.done += 1;
        // Random, so that hosts that have started together do not keep arriving together.
        let millis = longest / 2 + random::number() % (longest / 2);
        tokio::time::sleep(Duration::from_millis(millis)).await;
        true
    }
}
