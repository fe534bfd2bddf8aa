//! Counts the memory of one connection, and makes it wait while too little is available.
//!
//! The rule is that of [`Transit`]. All that the connection holds or expects is optional, except for the reply to its
//! first command, which is not counted: the agent cannot tell whether a `reserve` will get a job or block forever.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use beanpole_system::memory::{Claim, STALL_MAX, Transit};
use beanpole_system::net::READ_BYTES_MAX;

/// Replaces [`READ_BYTES_MAX`] while memory is short.
const SHORT_READ_BYTES_MAX: usize = 4 << 10;

/// The memory of a connection. All sizes are bytes.
pub(super) struct Buffers {
    claim: Claim,
    /// Its unanswered commands and their replies, and what has arrived of a body.
    commands: u64,
    /// What is still to come of the body of a put that no other command precedes.
    missing: usize,
}

impl Buffers {
    pub(super) fn new(transit: &Arc<Transit>) -> Self {
        Self { claim: transit.claim(), commands: 0, missing: 0 }
    }

    /// Whether so much more optional memory is available.
    pub(super) fn can_spare(&self, bytes: u64) -> bool {
        self.claim.transit().can_spare(bytes)
    }

    /// Sets the memory of its commands. `missing` is `None` while a command is unanswered: a put keeps its turn until
    /// then, because the session keeps its body.
    pub(super) fn set_commands(&mut self, bytes: u64, missing: Option<usize>) {
        (self.commands, self.missing) = (bytes, missing.unwrap_or(0));
        self.claim.set_optional(bytes);
        if missing == Some(0) {
            self.claim.end_turn();
        }
    }

    /// Notes that a body has arrived. It counts until the next [`Self::set_commands`].
    pub(super) fn end_body(&mut self) {
        self.commands += std::mem::take(&mut self.missing) as u64;
    }

    /// Adds the `input` that is not decoded yet, and waits until more may be read. Cancel-safe.
    pub(super) async fn wait_for_room(&mut self, input: usize) {
        self.claim.set_optional(self.commands + input as u64);
        if self.missing > 0 && !self.can_spare(0) {
            let Self { claim, missing, .. } = self;
            poll_fn(|context| match claim.take_turn(*missing as u64, || context.waker().clone()) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            })
            .await;
        }
    }

    /// Completes once a library that does not send its body has kept others from their turns for too long.
    pub(super) async fn stalled(&self) {
        if self.missing == 0 || !self.claim.has_asked() {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(STALL_MAX).await;
            if self.claim.transit().has_line() {
                return;
            }
        }
    }

    /// How much input may be buffered now.
    pub(super) fn input_bytes_max(&self) -> usize {
        match self.can_spare(0) {
            true => READ_BYTES_MAX,
            false => (self.missing + SHORT_READ_BYTES_MAX).min(READ_BYTES_MAX),
        }
    }
}
