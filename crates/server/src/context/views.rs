//! The member's view of its cluster, which is pushed to the trunks that have asked for it.

use std::time::Duration;

use beanpole_protocol::trunk::ClusterView;
use beanpole_raft::Administration;
use tokio::sync::watch;

/// How often the view is compared with the cluster. That is once for all trunks.
const INTERVAL: Duration = Duration::from_millis(100);

/// The current view. Each trunk holds one receiver.
#[derive(Debug, Default)]
pub(crate) struct Views(watch::Sender<ClusterView>);

impl Views {
    /// Counts a trunk for as long as the receiver lives, which is notified when the members change.
    pub(crate) fn add_trunk(&self) -> watch::Receiver<ClusterView> {
        self.0.subscribe()
    }

    /// The view to send now. The number of trunks notifies nobody, or each new trunk would wake all others.
    pub(crate) fn current(&self) -> ClusterView {
        let mut view = self.0.borrow().clone();
        view.trunks = u32::try_from(self.0.receiver_count()).unwrap_or(u32::MAX);
        view
    }

    /// Keeps the view up to date. Never completes.
    pub(crate) async fn follow(&self, member: Administration) {
        loop {
            let view = member.view();
            if *self.0.borrow() != view {
                self.0.send_replace(view);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}
