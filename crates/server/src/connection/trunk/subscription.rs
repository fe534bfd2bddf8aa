//! Tells a trunk's client about changes in the cluster, if it has asked for that.

use beanpole_protocol::trunk::{ClusterView, PING_FOR_VIEWS};
use bytes::BytesMut;

use crate::context::{TRUNK_OUTPUT_BYTES_MAX, Views};

/// What the client has been told.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    is_active: bool,
    sent: Option<ClusterView>,
}

impl Subscription {
    /// Handles a ping, before its pong is appended.
    pub(super) fn ping(&mut self, number: u64, views: &Views, output: &mut BytesMut) {
        self.is_active |= number == PING_FOR_VIEWS;
        self.update(views, output);
    }

    /// Appends the view if it has changed. A client that is behind with reading gets it at its next ping.
    pub(super) fn update(&mut self, views: &Views, output: &mut BytesMut) {
        if !self.is_active || output.len() >= TRUNK_OUTPUT_BYTES_MAX {
            return;
        }
        let view = views.current();
        if self.sent.as_ref() != Some(&view) {
            self.sent.insert(view).encode(output);
        }
    }
}
