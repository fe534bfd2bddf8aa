//! Puts whose library has timed out during an outage, although a member may have them.
//!
//! Symfony and pheanstalk then reconnect at once, and repeat the put. The repetition takes over the result of the
//! original, which nobody else has got, so that a successful dispatch has one job.

use std::collections::VecDeque;
use std::time::Duration;

use beanpole_protocol::{Command, TubeName};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use beanpole_system::clock::since_boot;

/// The most puts that are kept, and the largest body of one in bytes.
const PUTS_MAX: usize = 256;
pub(super) const BODY_BYTES_MAX: usize = 256 << 10;

/// A repetition is the first put of a connection that began this close to the timeout. An equal put from any other
/// connection may be a new request, whose job must run after it.
const RECONNECT_MAX: Duration = Duration::from_millis(500);

/// No connection waits this long for a member.
const KEPT_MAX: Duration = Duration::from_mins(2);

#[derive(Default)]
pub(super) struct AbandonedPuts(Mutex<VecDeque<Abandoned>>);

struct Abandoned {
    at: Duration,
    tube: TubeName,
    put: Command,
    reply: oneshot::Receiver<Bytes>,
}

impl AbandonedPuts {
    /// Keeps a put. The result takes its reply.
    pub(super) fn add(&self, tube: TubeName, put: Command) -> oneshot::Sender<Bytes> {
        let (sender, reply) = oneshot::channel();
        let mut puts = self.0.lock();
        if puts.len() == PUTS_MAX {
            puts.pop_front();
        }
        puts.push_back(Abandoned { at: since_boot(), tube, put, reply });
        sender
    }

    /// The reply to the put that this one repeats, if there is one.
    pub(super) fn take(
        &self,
        tube: &TubeName,
        put: &Command,
        connected_at: Duration,
    ) -> Option<oneshot::Receiver<Bytes>> {
        let mut puts = self.0.lock();
        puts.retain(|it| since_boot() < it.at + KEPT_MAX);
        let is_repeated = |it: &Abandoned| {
            it.at.abs_diff(connected_at) <= RECONNECT_MAX && (&it.tube, &it.put) == (tube, put)
        };
        let place = puts.iter().position(is_repeated)?;
        puts.remove(place).map(|it| it.reply)
    }
}
