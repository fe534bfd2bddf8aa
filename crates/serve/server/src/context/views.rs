//! What the member tells the trunks that have asked for it: its view of the cluster, and its offer.

use beanpole_protocol::trunk::{ClusterView, Offer};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The current view and offer. Each trunk holds one receiver, which is notified when either changes.
#[derive(Debug, Default)]
pub(crate) struct Views {
    view: watch::Sender<ClusterView>,
    offer: Mutex<Offer>,
}

impl Views {
    /// Counts a trunk for as long as the receiver lives.
    pub(crate) fn add_trunk(&self) -> watch::Receiver<ClusterView> {
        self.view.subscribe()
    }

    /// The view to send now. The number of trunks notifies nobody, or each new trunk would wake all others.
    pub(crate) fn current(&self) -> ClusterView {
        let mut view = self.view.borrow().clone();
        view.trunks = u32::try_from(self.view.receiver_count()).unwrap_or(u32::MAX);
        view
    }

    /// The offer for a client that may do everything.
    pub(crate) fn offer(&self) -> Offer {
        self.offer.lock().clone()
    }

    /// Replaces both, and notifies the trunks if either has changed.
    pub(super) fn update(&self, view: ClusterView, offer: Offer) {
        let previous = std::mem::replace(&mut *self.offer.lock(), offer.clone());
        if previous != offer || *self.view.borrow() != view {
            self.view.send_replace(view);
        }
    }
}
