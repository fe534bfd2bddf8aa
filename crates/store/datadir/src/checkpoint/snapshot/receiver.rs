//! Receives a snapshot: a checkpoint and the run files that it lists.
//!
//! There is one transfer at a time. A new offer ends the last transfer, unless its state is being
//! built. Until a snapshot is installed, only the received files have changed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use beanpole_system::clock::since_boot;
use bytes::Bytes;

use super::loading::ReceiverContext;
use super::messages::{self, Answer, Chunk, Offer, Request};
use super::refusal::{ROOM_LEFT_BYTES, Refusal, make_room};
use super::transfer::{Remaining, Transfer};
use crate::codec::{self, SnapshotMeta, Vote};
use crate::cold::Evictor;
use crate::log_format::kept_bytes_max;
use crate::state::{LoadedSnapshot, SharedState};
use beanpole_cold::{RunId, RunUid};
use beanpole_system::chain::Chain;
use beanpole_system::{offload, task};
use beanpole_wal::checkpoint::{FILE_BYTES_MIN, Incoming, META_BYTES_MAX};

/// How long snapshots are refused for lack of space before the own files make way. The leader may have a smaller one by then.
const SHORTAGE_MAX: Duration = Duration::from_secs(10);

/// Answers the senders of snapshots. A member has one receiver for all links.
pub struct Receiver {
    context: ReceiverContext,
    state: Arc<SharedState>,
    /// The number of offers accepted, which is the number of the present transfer.
    accepted: u64,
    current: Option<Transfer>,
    /// The run files of the last transfer that were received and verified.
    verified: BTreeSet<RunId>,
    /// The last snapshot that was offered.
    offered: Option<SnapshotMeta>,
    /// The boot time since which no snapshot has fit.
    short_since: Duration,
}

/// What the caller has to do for a request.
pub enum Response {
    /// Send this back.
    Answer(Vec<u8>),
    /// Have openraft install the snapshot, and send back [`installed`](super::installed) with its
    /// vote.
    Install(Box<Received>),
}

/// A complete snapshot.
pub struct Received {
    /// The sender's vote: no older than the snapshot.
    pub vote: Vote,
    /// The last entry and the membership of the snapshot.
    pub meta: SnapshotMeta,
    /// The state; `None` if everything in it is applied here already.
    pub loaded: Option<Box<LoadedSnapshot>>,
}

impl Receiver {
    /// A receiver of snapshots that are to replace `state`.
    pub(crate) fn new(context: ReceiverContext, state: Arc<SharedState>) -> Self {
        let (verified, short_since) = (BTreeSet::new(), Duration::ZERO);
        Self { context, state, accepted: 0, current: None, verified, offered: None, short_since }
    }

    /// Handles a request. Returns within about a second unless the disk hangs. If the future is
    /// dropped before its end, the sender has to begin a new transfer.
    pub async fn handle(&mut self, request: Bytes) -> Response {
        let response = match messages::decode(&request) {
            Ok(Request::Offer(offer)) => self.offer(offer).await,
            Ok(Request::Chunk(chunk)) => self.chunk(None, chunk).await,
            Ok(Request::Finish { transfer, vote }) => self.finish(transfer, &vote).await,
            Ok(Request::Next { transfer }) => self.next(transfer).await,
            Ok(Request::RunChunk { run, chunk }) => self.chunk(Some(RunUid(run)), chunk).await,
            Err(error) => Err(error.into()),
        };
        let refusal = match response {
            Ok(response) => return response,
            Err(refusal) => refusal,
        };
        tracing::warn!("rejected a snapshot: {}", Chain(&refusal));
        if let Refusal::NoRoom { needed, free } = refusal {
            if self.state.snapshot_shortage().is_none() {
                self.short_since = since_boot();
            }
            let applied = self.state.lock().applied;
            *self.state.snapshot_shortage.lock() = Some((refusal.to_string(), applied));
            if since_boot() >= self.short_since + SHORTAGE_MAX {
                self.short_since = since_boot();
                self.make_way(needed.saturating_add(ROOM_LEFT_BYTES).saturating_sub(free)).await;
            }
        }
        Response::Answer(messages::refused(&Chain(&refusal)))
    }

    /// Restarts this member without its outdated files, if they have the bytes that the offered snapshot lacks.
    async fn make_way(&mut self, lacking_bytes: u64) {
        let log_end = self.context.wal.upgrade().map_or(u64::MAX, |it| it.state().next_index);
        let snapshot = self.offered.take().filter(|it| it.applied.index >= log_end);
        let Some((snapshot, damage)) = snapshot.zip(self.context.cold.damage().cloned()) else {
            return;
        };
        let mark = move || damage.mark_outdated(&snapshot, lacking_bytes);
        if let Some(restart) = offload::blocking(mark).await {
            tracing::warn!(target: "beanpole", "the snapshot does not fit beside this member's outdated files: restarting to replace them");
            restart.restart();
        }
    }

    async fn offer(&mut self, offer: Offer) -> Result<Response, Refusal> {
        let meta = self.check_offer(&offer)?;
        let is_needed = self.has_news(&meta)?;
        self.offered = Some(meta.clone());
        let number = self.accepted + 1;
        let bytes = match &mut self.current {
            Some(current) if current.offer == offer && is_needed => {
                current.number = number;
                current.checkpoint_bytes()
            }
            Some(current) if current.is_loading() => return Err(Refusal::Busy),
            _ => {
                self.end_current().await;
                let checkpoint = match is_needed {
                    true => Some(self.begin(&offer).await?),
                    false => None,
                };
                let transfer = Transfer::new(number, offer, meta, checkpoint);
                self.current.insert(transfer).checkpoint_bytes()
            }
        };
        self.accepted = number;
        tracing::info!(transfer = number, bytes, "receiving a snapshot");
        Ok(answer(&Answer::Have { transfer: number, bytes }))
    }

    /// Checks that the offered snapshot can be one of this cluster. Returns its metadata.
    fn check_offer(&self, offer: &Offer) -> Result<SnapshotMeta, Refusal> {
        let (offered, ours) = (offer.cluster, self.context.cluster);
        if offered != ours {
            return Err(Refusal::ForeignCluster { offered, ours });
        }
        let (file_bytes, meta_bytes) = (offer.file_bytes, offer.meta.len());
        if meta_bytes > META_BYTES_MAX || file_bytes < FILE_BYTES_MIN + meta_bytes as u64 {
            return Err(Refusal::Size { file_bytes, meta_bytes });
        }
        let meta: SnapshotMeta = codec::decode("checkpoint", &offer.meta).map_err(Refusal::Meta)?;
        let described = meta.applied.index;
        match described == offer.index {
            true => Ok(meta),
            false => Err(Refusal::Misnamed { named: offer.index, described }),
        }
    }

    /// True if the snapshot has entries that are not applied here.
    fn has_news(&self, meta: &SnapshotMeta) -> Result<bool, Refusal> {
        let Some(applied) = self.state.lock().applied else { return Ok(true) };
        let (offered, has_news) = (meta.applied, meta.applied > applied);
        // Two different entries were committed at one index. openraft would panic.
        if has_news && offered.index <= applied.index {
            return Err(Refusal::Contradiction { offered, applied });
        }
        Ok(has_news)
    }

    async fn begin(&self, offer: &Offer) -> Result<Incoming, Refusal> {
        let (checkpoints, id) = (self.context.checkpoints.clone(), offer.id());
        let kept_bytes_max = kept_bytes_max(&self.context.level, u64::MAX);
        let begun = task::blocking(move || {
            let mut incoming = checkpoints.incoming(id)?;
            let needed = id.file_bytes - incoming.length();
            let is_full =
                checkpoints.free_bytes().is_ok_and(|free| free < needed + ROOM_LEFT_BYTES);
            if is_full && needed > 0 && incoming.move_to_spare(kept_bytes_max)? {
                return Ok(incoming);
            }
            if let Err(refusal) = make_room(&checkpoints, needed) {
                incoming.discard();
                return Err(refusal);
            }
            Ok(incoming)
        });
        begun.await?
    }

    /// Ends the present transfer, and waits until its received bytes are written.
    async fn end_current(&mut self) {
        if let Some(current) = self.current.take()
            && let Err(error) = current.written().await
        {
            tracing::warn!("a partly received snapshot may be unusable: {}", Chain(&error));
        }
    }

    async fn chunk(&mut self, run: Option<RunUid>, chunk: Chunk) -> Result<Response, Refusal> {
        let taken = self.current(chunk.transfer)?.take(run, &chunk).await;
        // After an error of the disk, the file cannot be continued. After a mistake of the sender,
        // it can.
        if let Err(refusal @ Refusal::Storage(_)) = taken {
            self.discard().await;
            return Err(refusal);
        }
        taken?;
        Ok(answer(&Answer::Taken { bytes: chunk.offset + chunk.bytes.len() as u64 }))
    }

    async fn next(&mut self, transfer: u64) -> Result<Response, Refusal> {
        Ok(answer(&match self.advance(transfer).await? {
            Remaining::Nothing => Answer::Complete,
            Remaining::Work { progress } => Answer::Working { progress },
            Remaining::File { run: None, taken, file_bytes } => {
                return Err(Refusal::Incomplete { taken, file_bytes });
            }
            Remaining::File { run: Some(run), taken, file_bytes } => {
                Answer::Wanted { run: run.uid.0, file_bytes, bytes: taken }
            }
        }))
    }

    async fn finish(&mut self, transfer: u64, vote: &[u8]) -> Result<Response, Refusal> {
        let vote: Vote = codec::decode("vote", vote).map_err(Refusal::Vote)?;
        if !vote.committed || is_newer(&self.current(transfer)?.meta, vote) {
            return Err(Refusal::VoteTooOld);
        }
        match self.advance(transfer).await? {
            Remaining::Nothing => {}
            Remaining::Work { progress } => return Ok(answer(&Answer::Working { progress })),
            Remaining::File { taken, file_bytes, .. } => {
                return Err(Refusal::Incomplete { taken, file_bytes });
            }
        }
        let Self { context, state, current, .. } = self;
        let current = current.as_mut().expect("it has just advanced");
        let loaded = match current.load(|| with_less_memory(context, state)).await {
            Ok(loaded) => loaded,
            Err(progress) => return Ok(answer(&Answer::Working { progress })),
        };
        let meta = current.meta.clone();
        self.current = None;
        // The run files belong to this member now, or the load has failed and all are to be
        // verified again.
        self.verified.clear();
        Ok(Response::Install(Box::new(Received { vote, meta, loaded: loaded? })))
    }

    /// Continues the transfer as far as possible without the sender. Returns what remains before
    /// the state can be built.
    async fn advance(&mut self, transfer: u64) -> Result<Remaining, Refusal> {
        let Self { context, current, verified, .. } = self;
        let current = current.as_mut().filter(|current| current.number == transfer);
        let remaining = current.ok_or(Refusal::Superseded)?.advance(context, verified).await;
        if remaining.is_err() {
            self.discard().await;
        }
        remaining
    }

    fn current(&mut self, number: u64) -> Result<&mut Transfer, Refusal> {
        let current = self.current.as_mut().filter(|current| current.number == number);
        current.ok_or(Refusal::Superseded)
    }

    /// Ends the present transfer and removes the file that it was receiving, which is damaged or
    /// cannot be written.
    async fn discard(&mut self) {
        let Some(current) = self.current.take() else { return };
        if let Err(error) = task::blocking(move || current.discard()).await {
            tracing::warn!(%error, "cannot remove a partly received snapshot");
        }
    }
}

/// `context` with less memory for hot jobs: until the snapshot is installed, the present state is
/// in memory too.
fn with_less_memory(context: &ReceiverContext, state: &SharedState) -> ReceiverContext {
    // A member with few jobs has had no reason to look.
    state.memory().read_available(since_boot());
    let allowed = context.hot_bytes_max.map(|max| state.memory().scarcity.cap(max));
    let ours = state.lock().queue.hot_bytes();
    let rest = |max: u64| max.saturating_sub(ours).max(Evictor::share(max));
    ReceiverContext { hot_bytes_max: allowed.map(rest), ..context.clone() }
}

/// True if the snapshot has entries of a later leader than `vote`.
fn is_newer(meta: &SnapshotMeta, vote: Vote) -> bool {
    (meta.applied.term, meta.applied.member) > (vote.term, vote.member)
}

fn answer(answer: &Answer) -> Response {
    Response::Answer(messages::encode(answer))
}
