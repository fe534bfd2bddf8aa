//! Outcomes of what operators change, for the requests that wait for them.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use beanpole_queue::OperatorOutcome;
use beanpole_system::random;

/// The changes whose outcomes are awaited, by their numbers.
#[derive(Default)]
pub(super) struct Operated(Mutex<BTreeMap<u64, oneshot::Sender<OperatorOutcome>>>);

impl Operated {
    /// Chooses the number of a change, whose outcome will be received. The number is random, so that it is not
    /// that of an earlier leader.
    pub(super) fn expect(&self) -> (u64, oneshot::Receiver<OperatorOutcome>) {
        let (number, (sender, outcome)) = (random::number(), oneshot::channel());
        let mut awaited = self.0.lock();
        awaited.retain(|_, sender| !sender.is_closed());
        awaited.insert(number, sender);
        (number, outcome)
    }

    /// The change was applied.
    pub(super) fn tell(&self, number: u64, outcome: OperatorOutcome) {
        if let Some(sender) = self.0.lock().remove(&number) {
            // Whoever asked may have given up.
            _ = sender.send(outcome);
        }
    }
}
