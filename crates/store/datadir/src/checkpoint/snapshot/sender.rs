//! Sends a checkpoint: offers it, sends the parts that the receiver lacks, and waits until it is
//! installed.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::codec::{self, Vote};
use crate::damage::DataFile;

use super::blocking_work::WORKING_TIMEOUT;
use super::call::{Call, CallError, IN_FLIGHT_BYTES_MAX, PROGRESS_TIMEOUT};
use super::messages::{self, Answer, Chunk, MessageError, Offer, Request};
use crate::snapshot_source::CHUNK_BYTES_MAX;
use crate::snapshot_source::{LogGuard, SnapshotSource};
use beanpole_system::task;

/// How many answers in a row may show no progress.
const STANDSTILLS_MAX: u128 = PROGRESS_TIMEOUT.as_millis() / WORKING_TIMEOUT.as_millis();

/// If a transfer takes longer than this and there is a newer checkpoint, that one is sent next. The
/// receiver has most of its run files by then, and all the log since the first checkpoint need not
/// be kept.
const QUICK_ROUND: Duration = Duration::from_secs(1);

/// Time between two checks for a newer checkpoint.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The most checkpoints that are sent one after the other. The last one is finished in any case, so
/// that a transfer ends even if jobs change faster than they can be sent.
const ROUNDS_MAX: u32 = 16;

/// The snapshot was not installed. The receiver keeps the parts that it has not refused for the
/// next attempt.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// openraft no longer needs the transfer.
    #[error("the transfer was cancelled")]
    Cancelled,
    /// The other member does not answer.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The other member refuses the snapshot.
    #[error("the other member rejected the snapshot: {why}")]
    Refused {
        /// Its reason.
        why: String,
    },
    /// An answer cannot be read.
    #[error("unexpected response from the other member: {0}")]
    Message(#[from] MessageError),
    /// An answer does not fit the request.
    #[error("unexpected response to {asked}")]
    OutOfPlace {
        /// The request.
        asked: &'static str,
    },
    /// The receiver works on the snapshot and makes no progress.
    #[error("the other member has been stalled at {progress} for {PROGRESS_TIMEOUT:?}")]
    Stuck {
        /// Its last progress.
        progress: u64,
    },
    /// The files of this member cannot be read.
    #[error("cannot read the checkpoint or its run files")]
    Read(#[source] io::Error),
}

/// Sends `source`, or a newer checkpoint if that takes long, and waits until the other member has
/// installed it. Returns the receiver's vote. `vote` is that of this member as the leader. The
/// transfer fails after ten seconds without progress.
///
/// Ends when `cancel` completes. If the future is dropped before its end, `call` cannot be used any
/// more.
///
/// # Errors
///
/// [`SendError`]. The next attempt with the same files continues where this one has ended.
pub async fn send<C: Call>(
    source: &Arc<SnapshotSource>,
    vote: Vote,
    call: &mut C,
    cancel: impl Future,
) -> Result<Vote, SendError> {
    let mut transfer = Transfer { source: Arc::clone(source), call, last_run: None };
    let sent = tokio::select! {
        _ = cancel => Err(SendError::Cancelled),
        sent = transfer.run(vote) => sent,
    };
    if matches!(sent, Err(SendError::Refused { .. } | SendError::Read(_))) {
        // The receiver verifies each run file when it has arrived, and the checkpoint at the end.
        transfer.source.suspect(transfer.last_run);
    }
    if matches!(sent, Err(SendError::Refused { .. })) {
        transfer.source.note_demand();
    }
    sent
}

struct Transfer<'a, C> {
    source: Arc<SnapshotSource>,
    call: &'a mut C,
    /// The run file that the receiver has asked for last.
    last_run: Option<DataFile>,
}

impl<C: Call> Transfer<'_, C> {
    async fn run(&mut self, vote: Vote) -> Result<Vote, SendError> {
        let vote = Bytes::from(codec::bytes(&vote));
        let mut rounds = 1;
        loop {
            let (transfer, log) = match rounds < ROUNDS_MAX {
                true => self.round().await?,
                // The log is kept however long the last round takes.
                false => {
                    let log = self.source.keep_log();
                    (self.send_all().await?, Some(log))
                }
            };
            let newer = self.source.newer().filter(|_| log.is_none());
            let Some(newer) = newer else {
                let log = log.unwrap_or_else(|| self.source.keep_log());
                let answer = self.finish(transfer, vote).await?;
                log.drop_later();
                return Ok(answer);
            };
            rounds += 1;
            tracing::info!(
                index = newer.info().head.applied_index,
                "superseded by a newer snapshot"
            );
            self.source = newer;
        }
    }

    /// Sends all files that the receiver lacks. Returns the guard of the log after the checkpoint;
    /// `None` if it took so long that a newer checkpoint is to follow.
    async fn round(&mut self) -> Result<(u64, Option<LogGuard>), SendError> {
        let source = Arc::clone(&self.source);
        let log = source.keep_log();
        let mut sending = pin!(self.send_all());
        tokio::select! {
            // Polled first, so that its time begins with the transfer.
            biased;
            () = is_outdated(&source) => drop(log),
            sent = &mut sending => return Ok((sent?, Some(log))),
        }
        Ok((sending.await?, None))
    }

    /// Sends the checkpoint and the run files that the receiver asks for. Returns the number of the
    /// transfer.
    async fn send_all(&mut self) -> Result<u64, SendError> {
        let file_bytes = self.source.info().file_bytes;
        let (transfer, taken) = self.offer().await?;
        self.send_file(transfer, self.source.checkpoint(), taken, file_bytes).await?;
        if !self.source.runs().is_empty() {
            self.send_runs(transfer).await?;
        }
        Ok(transfer)
    }

    async fn send_runs(&mut self, transfer: u64) -> Result<(), SendError> {
        let mut progress = Progress::default();
        loop {
            let (run, file_bytes, taken) = match self.ask(&Request::Next { transfer }).await? {
                Answer::Complete => return Ok(()),
                Answer::Working { progress: now } => {
                    progress.update(now)?;
                    continue;
                }
                Answer::Wanted { run, file_bytes, bytes } => (run, file_bytes, bytes),
                _ => return Err(SendError::OutOfPlace { asked: "the progress request" }),
            };
            progress = Progress::default();
            self.last_run = Some(DataFile::Run(run));
            self.send_file(transfer, DataFile::Run(run), taken, file_bytes).await?;
        }
    }

    async fn offer(&mut self) -> Result<(u64, u64), SendError> {
        let info = self.source.info();
        let offer = Offer {
            cluster: info.head.cluster,
            index: info.head.applied_index,
            file_bytes: info.file_bytes,
            file_crc: info.file_crc,
            meta: info.head.meta.clone(),
        };
        match self.ask(&Request::Offer(offer)).await? {
            Answer::Have { transfer, bytes } => Ok((transfer, bytes)),
            _ => Err(SendError::OutOfPlace { asked: "the snapshot offer" }),
        }
    }

    /// Sends the rest of a file, of which the receiver has `taken` bytes. Does not wait for each answer before the next
    /// chunk, because each takes a round trip.
    async fn send_file(
        &mut self,
        transfer: u64,
        file: DataFile,
        mut taken: u64,
        file_bytes: u64,
    ) -> Result<(), SendError> {
        let mut sent = taken;
        while taken < file_bytes {
            if sent < file_bytes && sent - taken < IN_FLIGHT_BYTES_MAX {
                let source = Arc::clone(&self.source);
                let read = task::blocking(move || source.read_chunk(file, sent, file_bytes)).await;
                let bytes = read.map_err(io::Error::other).flatten().map_err(SendError::Read)?;
                let chunk = Chunk::new(transfer, sent, bytes);
                sent += chunk.bytes.len() as u64;
                let request = match file {
                    DataFile::Run(run) => Request::RunChunk { run, chunk },
                    _ => Request::Chunk(chunk),
                };
                self.call.send(messages::encode(&request)).await?;
                continue;
            }
            let expected = file_bytes.min(taken + CHUNK_BYTES_MAX as u64);
            taken = match self.answer().await? {
                Answer::Taken { bytes } if bytes == expected => bytes,
                _ => return Err(SendError::OutOfPlace { asked: "a chunk" }),
            };
        }
        Ok(())
    }

    async fn finish(&mut self, transfer: u64, vote: Bytes) -> Result<Vote, SendError> {
        let mut progress = Progress::default();
        loop {
            match self.ask(&Request::Finish { transfer, vote: vote.clone() }).await? {
                Answer::Installed { answer } => {
                    return Ok(codec::decode("vote", &answer).map_err(MessageError::from)?);
                }
                Answer::Working { progress: now } => progress.update(now)?,
                _ => return Err(SendError::OutOfPlace { asked: "the end of the transfer" }),
            }
        }
    }

    async fn ask(&mut self, request: &Request) -> Result<Answer, SendError> {
        self.call.send(messages::encode(request)).await?;
        self.answer().await
    }

    async fn answer(&mut self) -> Result<Answer, SendError> {
        match messages::decode(&self.call.answer(PROGRESS_TIMEOUT).await?)? {
            Answer::Refused { why } => Err(SendError::Refused { why }),
            answer => Ok(answer),
        }
    }
}

/// The progress that the receiver reports.
#[derive(Default)]
struct Progress {
    last: Option<u64>,
    standstills: u128,
}

impl Progress {
    /// Takes the progress `now`. Fails if there was none for too long.
    fn update(&mut self, now: u64) -> Result<(), SendError> {
        if self.last < Some(now) {
            *self = Self { last: Some(now), standstills: 0 };
            return Ok(());
        }
        self.standstills += 1;
        match self.standstills < STANDSTILLS_MAX {
            true => Ok(()),
            false => Err(SendError::Stuck { progress: now }),
        }
    }
}

/// Completes after [`QUICK_ROUND`], as soon as there is a newer checkpoint than `source`.
async fn is_outdated(source: &SnapshotSource) {
    tokio::time::sleep(QUICK_ROUND).await;
    while source.newer().is_none() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
