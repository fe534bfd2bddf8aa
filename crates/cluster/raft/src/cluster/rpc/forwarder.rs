//! Forwards a follower's ops to the leader, which receives them in `inbound`.

use std::sync::Arc;
use std::time::Duration;

use super::messages::{self, SequencedMessage, kind};
use crate::cluster::Cluster;
use crate::offload;
use crate::roles::Roles;
use beanpole_coordination::ends::End;
use beanpole_coordination::incarnation::Signature;
use beanpole_coordination::outbox::Weight;
use beanpole_datadir::codec;
use beanpole_link::{DialError, LinkError, LinkReader, LinkWriter, Purpose};

/// The delay before reconnecting to the leader.
const RETRY: Duration = Duration::from_millis(10);

/// Forwards ops to the current leader, following leader changes. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut roles = Roles::of(&cluster.raft);
    loop {
        let Some((leader, address)) = cluster.other_leader() else {
            if roles.changed().await.is_err() {
                return;
            }
            continue;
        };
        tokio::select! {
            ended = forward(&cluster, leader, &address) => {
                if let Err(error) = ended {
                    tracing::debug!(leader, %error, "the forwarding link to the leader failed");
                }
                tokio::time::sleep(RETRY).await;
            }
            () = cluster.leader_changed(leader) => {}
        }
    }
}

/// Why a link to the leader has ended.
#[derive(Debug, thiserror::Error)]
pub(in crate::cluster) enum ContactError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("invalid response")]
    Malformed,
}

impl ContactError {
    /// True if the peer's kernel closed or refused the connection, which indicates that the process
    /// is gone.
    pub(in crate::cluster) fn is_end_of_process(&self) -> bool {
        self.is_refusal() || matches!(self, Self::Link(LinkError::Closed))
    }

    pub(in crate::cluster) fn is_refusal(&self) -> bool {
        matches!(self, Self::Dial(error) if error.is_refusal())
    }
}

/// Forwards ops to one leader until the link closes.
async fn forward(cluster: &Cluster, leader: u64, address: &str) -> Result<(), ContactError> {
    let link = cluster.links.dial(leader, address, Purpose::Ops).await?;
    let (mut reader, mut writer) = link.split();
    let Some(mut round) = next_round(cluster, &mut reader).await? else { return Ok(()) };
    loop {
        cluster.outbox.restart();
        tokio::select! {
            ended = send(cluster, &mut writer, round) => return Ok(ended?),
            next = next_round(cluster, &mut reader) => match next? {
                Some(next) => round = next,
                None => return Ok(()),
            },
        }
        // `send` may have been cancelled in the middle of a write. Finish that before the new
        // round.
        writer.flush().await?;
    }
}

/// Sends ops until cancelled. Cancel-safe: `writer` is left with whole frames only.
async fn send(cluster: &Cluster, writer: &mut LinkWriter, round: u64) -> Result<(), LinkError> {
    loop {
        while let Some(part) = cluster.outbox.take() {
            let bytes = Weight::of(&part).bytes;
            let write = move |out: &mut Vec<u8>| codec::append(&part, out);
            offload::feed(writer, (kind::PART, round), bytes, write).await;
            writer.flush().await?;
        }
        cluster.outbox.woken().await;
    }
}

/// Waits until the leader starts a round, in which this member must resend every op that it has not
/// seen applied. Returns `None` if the link closes.
///
/// While it waits, it acknowledges the early ops that the leader reports as sequenced.
async fn next_round(cluster: &Cluster, reader: &mut LinkReader) -> Result<Option<u64>, LinkError> {
    while let Some(frame) = reader.next().await? {
        if frame.kind == kind::START {
            return Ok(Some(frame.id));
        }
        if frame.kind == kind::SEQUENCED
            && let Ok(SequencedMessage { incarnation, last }) = messages::read(&frame.body)
        {
            let signature = Signature { member: cluster.replica.member(), incarnation };
            cluster.replica.sequenced(End { signature, number: last });
        }
    }
    Ok(None)
}
