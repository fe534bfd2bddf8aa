//! Keeps the order of what a proxy's connections have done, although their sessions may use different members.
//!
//! A program may close one connection or change its tubes, and then look at the queue through another. The proxy does
//! not wait for the cluster in either case. A member handles the frames of one trunk in order, so only a command that
//! takes another trunk has to wait for the confirmation, for at most [`WAIT_MAX`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use beanpole_system::clock::since_boot;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

/// For how long a missing confirmation delays other commands: a member that hangs sends none.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The serial number of the trunk that something was sent on; `None` if it is not sent yet.
pub(super) type Route = Option<u64>;

/// What a session has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Act {
    /// It has opened, or changed its tubes.
    Change,
    End,
}

/// The unconfirmed acts of all sessions. Each session has a bounded number.
#[derive(Debug, Default)]
pub(super) struct Order {
    inner: Mutex<Inner>,
    confirmed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// The boot time of each act, by its number. No inner map is empty.
    acts: BTreeMap<(Act, Route), BTreeMap<u64, Duration>>,
    next: u64,
}

/// An unconfirmed act. Dropping it confirms the act.
#[derive(Debug)]
pub(super) struct Unconfirmed {
    order: Arc<Order>,
    key: (Act, Route),
    number: u64,
}

impl Order {
    pub(super) fn begin(self: &Arc<Self>, act: Act, route: Route) -> Unconfirmed {
        let mut inner = self.inner.lock();
        let number = inner.next;
        inner.next += 1;
        inner.acts.entry((act, route)).or_default().insert(number, since_boot());
        Unconfirmed { order: Arc::clone(self), key: (act, route), number }
    }

    /// Completes when the earlier acts that `matter` are confirmed, or have taken too long. Cancel-safe.
    pub(super) async fn settled(&self, matters: impl Fn(Act, Route) -> bool) {
        let next = self.inner.lock().next;
        let is_settled = || {
            let inner = self.inner.lock();
            let sets = inner.acts.iter().filter(|((act, route), _)| matters(*act, *route));
            let mut newest = sets.filter_map(|(_, acts)| acts.range(..next).next_back());
            newest.all(|(_, at)| since_boot() >= *at + WAIT_MAX)
        };
        if is_settled() {
            return;
        }
        let settled = async {
            loop {
                let confirmed = self.confirmed.notified();
                if is_settled() {
                    return;
                }
                confirmed.await;
            }
        };
        drop(timeout(WAIT_MAX, settled).await);
    }
}

impl Drop for Unconfirmed {
    fn drop(&mut self) {
        let mut inner = self.order.inner.lock();
        let acts = inner.acts.get_mut(&self.key).expect("it was added");
        acts.remove(&self.number);
        if acts.is_empty() {
            inner.acts.remove(&self.key);
        }
        drop(inner);
        self.order.confirmed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Waker};

    use super::*;

    fn is_ready(future: Pin<&mut impl Future>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[tokio::test]
    async fn a_command_waits_only_for_earlier_acts_that_matter() {
        let order = Arc::new(Order::default());
        let _same_route = order.begin(Act::End, Some(1));
        let (first, second) = (order.begin(Act::End, Some(2)), order.begin(Act::Change, None));
        let mut settled = pin!(order.settled(|_, route| route != Some(1)));
        assert!(!is_ready(settled.as_mut()));
        let _later = order.begin(Act::End, Some(2));
        drop(second);
        assert!(!is_ready(settled.as_mut()));
        drop(first);
        assert!(is_ready(settled.as_mut()));
    }

    #[tokio::test]
    async fn an_unconfirmed_act_delays_commands_only_once() {
        let order = Arc::new(Order::default());
        let _end = order.begin(Act::End, None);
        order.settled(|_, _| true).await;
        assert!(is_ready(pin!(order.settled(|_, _| true))));
    }
}
