//! Rejects a second process that claims the identity of a running member.
//!
//! Each process has a random id, which the handshake carries. A new id while links of the previous
//! process are still open means either a clone, or a reboot that left half-open connections.
//! Whichever process responds at the member's registered address is the real one.

use crate::cluster::Cluster;
use crate::cluster::rpc::messages::kind;
use beanpole_link::{self as link, Frame, Link, Peer, Purpose};

impl Cluster {
    /// Returns `link` if `peer` is the member that it claims to be. A clone is told so, and exits.
    pub(in crate::cluster) async fn screen(&self, peer: Peer, link: Link) -> Option<Link> {
        let is_contested = self.is_superseded(peer) && self.reachability.is_linked(peer.member);
        if let Some(address) = self.address_of(peer.member).filter(|_| is_contested) {
            // No response proves nothing, as the original may be frozen. Drop the link; the peer
            // will retry.
            let registered =
                self.links.dial(peer.member, &address, Purpose::Heartbeat).await.ok()?;
            if registered.process() != peer.process {
                let reject = |frame| std::future::ready(self.reject_clone(peer, &frame));
                link::serve(link, reject).await.ok();
                return None;
            }
        }
        self.processes.lock().insert(peer.member, peer.process);
        Some(link)
    }

    /// True if the process last accepted as this peer's member is a different one.
    pub(in crate::cluster) fn is_superseded(&self, peer: Peer) -> bool {
        self.processes.lock().get(&peer.member).is_some_and(|process| *process != peer.process)
    }

    /// The response to every request from a clone. It exits when its probe or its `HELLO` is refused.
    pub(in crate::cluster) fn reject_clone(&self, peer: Peer, request: &Frame) -> (u8, Vec<u8>) {
        let (member, host) = (peer.member, peer.address.ip());
        let address = self.address_of(member).unwrap_or_default();
        let reason = format!(
            "the process at {host} is a clone of member {member}, which is running at {address}. To \
             make it a new member, empty its data directory, and add it like a new host"
        );
        if let Some(suppressed) = self.clone_warnings.due() {
            tracing::warn!(target: "beanpole", suppressed, "connection rejected: {reason}");
        }
        let kind = if request.kind == kind::PROBE { kind::EXPELLED } else { kind::REFUSED };
        (kind, reason.into_bytes())
    }
}
