//! One snapshot that is being received. The checkpoint comes first, then the run files that it
//! lists and this member lacks. Each file is checked when it is complete.

use std::collections::BTreeSet;

use beanpole_cold::{RunId, RunUid};
use beanpole_system::task;
use beanpole_wal::checkpoint::{Incoming, IncomingTarget};

use super::blocking_work::BlockingWork;
use super::incoming_file::IncomingFile;
use super::loading::{ReceivedCheckpoint, ReceiverContext, list, load, verify};
use super::messages::{Chunk, Offer};
use super::refusal::Refusal;
use crate::codec::SnapshotMeta;
use crate::snapshot_source::CHUNK_BYTES_MAX;
use crate::state::LoadedSnapshot;

pub(super) struct Transfer {
    pub(super) number: u64,
    pub(super) offer: Offer,
    pub(super) meta: SnapshotMeta,
    stage: Stage,
}

/// The stages of a transfer, in their order.
enum Stage {
    /// Nothing is needed: this member has applied everything in the snapshot. openraft will see
    /// that too.
    Unneeded,
    /// The checkpoint is being received.
    Checkpoint(IncomingFile<IncomingTarget>),
    /// The last of the missing run files is being received.
    Run(IncomingFile<RunId>, Box<ReceivedCheckpoint>),
    /// The last received file is being read: the checkpoint to find its run files, a run file to
    /// find damage.
    Checking(BlockingWork<Box<ReceivedCheckpoint>>),
    /// All files are here.
    Complete(Box<ReceivedCheckpoint>),
    /// The state is being built.
    Loading(BlockingWork<Box<LoadedSnapshot>>),
}

/// What remains to be done before the state can be built.
pub(super) enum Remaining {
    Nothing,
    /// The rest of the checkpoint or of a run file has to be received.
    File {
        run: Option<RunId>,
        taken: u64,
        file_bytes: u64,
    },
    /// Work on a file has to end.
    Work {
        progress: u64,
    },
}

impl Transfer {
    /// A transfer with an empty or partial `checkpoint`; `None` if the snapshot has nothing new.
    pub(super) fn new(
        number: u64,
        offer: Offer,
        meta: SnapshotMeta,
        checkpoint: Option<Incoming>,
    ) -> Self {
        let stage =
            checkpoint.map_or(Stage::Unneeded, |file| Stage::Checkpoint(IncomingFile::new(file)));
        Self { number, offer, meta, stage }
    }

    /// The length of the received part of the checkpoint.
    pub(super) fn checkpoint_bytes(&self) -> u64 {
        match &self.stage {
            Stage::Checkpoint(file) => file.received_bytes(),
            _ => self.offer.file_bytes,
        }
    }

    /// True if the state is being built, which cannot be stopped.
    pub(super) fn is_loading(&self) -> bool {
        matches!(&self.stage, Stage::Loading(work) if !work.is_over())
    }

    /// Takes a chunk of the checkpoint, or of the run file `run`.
    pub(super) async fn take(&mut self, run: Option<RunUid>, chunk: &Chunk) -> Result<(), Refusal> {
        match (&mut self.stage, run) {
            (Stage::Checkpoint(file), None) => {
                check_chunk(chunk, file.received_bytes(), self.offer.file_bytes)?;
                file.push(&chunk.bytes).await
            }
            (Stage::Run(file, _), Some(run)) if file.draft.target.uid == run => {
                check_chunk(chunk, file.received_bytes(), file.draft.target.file_bytes)?;
                file.push(&chunk.bytes).await
            }
            _ => Err(Refusal::NotWanted),
        }
    }

    /// Continues as far as possible without the sender. Keeps its checked run files in `verified`.
    pub(super) async fn advance(
        &mut self,
        context: &ReceiverContext,
        verified: &mut BTreeSet<RunId>,
    ) -> Result<Remaining, Refusal> {
        loop {
            match &mut self.stage {
                Stage::Unneeded | Stage::Complete(_) | Stage::Loading(_) => {
                    return Ok(Remaining::Nothing);
                }
                Stage::Checkpoint(file) => {
                    let (taken, file_bytes) = (file.received_bytes(), self.offer.file_bytes);
                    if taken != file_bytes {
                        return Ok(Remaining::File { run: None, taken, file_bytes });
                    }
                    file.write_all().await?;
                }
                Stage::Run(file, _) => {
                    let (run, taken) = (file.draft.target, file.received_bytes());
                    if taken != run.file_bytes {
                        return Ok(Remaining::File {
                            run: Some(run),
                            taken,
                            file_bytes: run.file_bytes,
                        });
                    }
                    file.write_all().await?;
                }
                Stage::Checking(work) => match work.wait().await {
                    Err(progress) => return Ok(Remaining::Work { progress }),
                    Ok(checkpoint) => {
                        let checkpoint = checkpoint?;
                        verified.clone_from(&checkpoint.arrived);
                        self.stage = next_file(checkpoint).await?;
                        continue;
                    }
                },
            }
            self.check(context, verified);
        }
    }

    /// Begins to check the complete file.
    fn check(&mut self, context: &ReceiverContext, verified: &BTreeSet<RunId>) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Unneeded) {
            Stage::Checkpoint(file) => {
                let (offer, context) = (self.offer.clone(), context.clone());
                let verified = verified.clone();
                let list = move |_: &_| list(file.draft, &offer, &context, &verified);
                Stage::Checking(BlockingWork::begin(list))
            }
            Stage::Run(file, checkpoint) => Stage::Checking(BlockingWork::begin(move |progress| {
                verify(file.draft, checkpoint, progress)
            })),
            other => other,
        };
    }

    /// Builds the state, once [`advance`](Self::advance) has returned [`Remaining::Nothing`].
    /// Returns the state, `None` if the snapshot had nothing new, or the progress as the error:
    /// then this has to be called again.
    pub(super) async fn load(
        &mut self,
        context: impl FnOnce() -> ReceiverContext,
    ) -> Result<Result<Option<Box<LoadedSnapshot>>, Refusal>, u64> {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Unneeded) {
            Stage::Complete(checkpoint) => {
                let (offer, context) = (self.offer.clone(), context());
                let load = move |progress: &_| load(*checkpoint, &offer, &context, progress);
                Stage::Loading(BlockingWork::begin(load))
            }
            other => other,
        };
        match &mut self.stage {
            Stage::Loading(work) => Ok(work.wait().await?.map(Some)),
            _ => Ok(Ok(None)),
        }
    }

    /// Waits until what is being written is durable.
    pub(super) async fn written(self) -> Result<(), Refusal> {
        match self.stage {
            Stage::Checkpoint(mut file) => file.written().await,
            Stage::Run(mut file, _) => file.written().await,
            _ => Ok(()),
        }
    }

    /// Removes the file that is being received. Blocks.
    pub(super) fn discard(self) {
        match self.stage {
            Stage::Checkpoint(file) => file.draft.discard(),
            Stage::Run(file, _) => file.draft.remove(),
            _ => {}
        }
    }
}

/// The stage for the next missing run file; [`Stage::Complete`] if there is none.
async fn next_file(checkpoint: Box<ReceivedCheckpoint>) -> Result<Stage, Refusal> {
    let Some(id) = checkpoint.missing.last().copied() else {
        return Ok(Stage::Complete(checkpoint));
    };
    let exchange = checkpoint.exchange.clone();
    let begun = task::blocking(move || exchange.begin(id));
    Ok(Stage::Run(IncomingFile::new(begun.await??), checkpoint))
}

/// Checks that a chunk is undamaged and comes next in a file of which `expected` bytes are here.
fn check_chunk(chunk: &Chunk, expected: u64, file_bytes: u64) -> Result<(), Refusal> {
    let Chunk { offset, crc, bytes, .. } = chunk;
    let (offset, length) = (*offset, bytes.len());
    let fits = offset == expected
        && (1..=CHUNK_BYTES_MAX).contains(&length)
        && length as u64 <= file_bytes - expected;
    if !fits {
        return Err(Refusal::Misplaced { offset, length, expected });
    }
    match crc32fast::hash(bytes) == *crc {
        true => Ok(()),
        false => Err(Refusal::ChunkDamaged { offset }),
    }
}
