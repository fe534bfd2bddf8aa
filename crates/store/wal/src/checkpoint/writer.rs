//! Writes a checkpoint. The caller's thread encodes records, the background writer writes them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crc32fast::Hasher;
use parking_lot::Mutex;
use thiserror::Error;

use super::directory::Checkpoints;
use super::format::{
    self, BLOCK_BYTES, BLOCK_HEAD_BYTES, BlockFrame, CheckpointHead, CheckpointInfo, Footer,
    META_BYTES_MAX,
};
use super::reader::CheckpointReader;
use super::spares::{SpareInUse, end_spare};
use crate::background::{Job, Lane, PIECE_BYTES_MAX, Step};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_system::draft::DraftFile;

/// The maximum length of a record.
pub const RECORD_BYTES_MAX: usize = 128 << 20;

/// Records are refused while so many bytes wait for the background writer.
pub const PENDING_BYTES_MAX: usize = 4 << 20;

/// Called on the background thread when records may be accepted again.
pub type OnRoom = Arc<dyn Fn() + Send + Sync>;

/// Called on the background thread with the checkpoint, which is durable and verified, or the
/// error.
pub type OnFinished = Box<dyn FnOnce(Result<CheckpointInfo, StorageError>) + Send>;

/// The record was refused, because the background writer has to catch up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the background writer is busy")]
pub struct NoRoom;

/// A checkpoint that is being written. Dropping this removes it.
pub struct CheckpointWriter {
    build: Arc<Build>,
    frame: BlockFrame,
    hasher: Hasher,
    /// Complete blocks, which are handed over together, and the current block.
    piece: Vec<u8>,
    /// The offset of the current block in `piece`.
    block_start: usize,
    block_records: u32,
    blocks: u64,
    records: u64,
    /// Bytes that were handed over to the background writer.
    handed_over: u64,
    is_finished: bool,
}

/// The state that the caller's thread and the background writer share.
struct Build {
    checkpoints: Checkpoints,
    head: CheckpointHead,
    on_room: OnRoom,
    /// If it overwrites a spare, the length that the file may keep beyond its content.
    kept_bytes_max: Option<u64>,
    /// Bytes that were handed over, but are not written.
    pending_bytes: AtomicUsize,
    is_aborted: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    draft: Option<DraftFile>,
    /// Set while `draft` is a spare.
    spare: Option<SpareInUse>,
    failure: Option<StorageError>,
}

impl Checkpoints {
    /// Begins a checkpoint. There should be none with the same index.
    ///
    /// # Panics
    /// When the description is longer than [`META_BYTES_MAX`].
    pub fn begin(&self, head: CheckpointHead, on_room: OnRoom) -> CheckpointWriter {
        self.begin_in(head, on_room, None)
    }

    /// Like [`begin`](Self::begin), but with `kept_bytes_max` it overwrites the longest spare. The file then keeps up to
    /// that much of its length, which must be 0 before format 7.
    pub fn begin_in(
        &self,
        head: CheckpointHead,
        on_room: OnRoom,
        kept_bytes_max: Option<u64>,
    ) -> CheckpointWriter {
        assert!(head.meta.len() <= META_BYTES_MAX, "{} bytes of meta", head.meta.len());
        let frame = BlockFrame::new(head.cluster, head.applied_index);
        let piece = format::encode_head(&head);
        let build = Build {
            checkpoints: self.clone(),
            head,
            on_room,
            kept_bytes_max,
            pending_bytes: AtomicUsize::new(0),
            is_aborted: AtomicBool::new(false),
            state: Mutex::default(),
        };
        let mut writer = CheckpointWriter {
            build: Arc::new(build),
            frame,
            hasher: Hasher::new(),
            block_start: piece.len(),
            piece,
            block_records: 0,
            blocks: 0,
            records: 0,
            handed_over: 0,
            is_finished: false,
        };
        writer.begin_block();
        writer
    }
}

impl CheckpointWriter {
    /// Copies a record, and never waits. After an error of the disk records are dropped, and
    /// [`finish`](Self::finish) reports the error.
    ///
    /// # Errors
    /// When the background writer has to catch up. Try again after it has called [`OnRoom`].
    ///
    /// # Panics
    /// When the record is longer than [`RECORD_BYTES_MAX`].
    pub fn try_push(&mut self, record: &[u8]) -> Result<(), NoRoom> {
        assert!(record.len() <= RECORD_BYTES_MAX, "a record of {} bytes", record.len());
        // The last attempt to hand it over has failed.
        if self.is_piece_full() {
            self.try_hand_over()?;
        }
        let length = u32::try_from(record.len()).expect("records are bounded");
        self.piece.extend_from_slice(&length.to_le_bytes());
        self.piece.extend_from_slice(record);
        self.block_records += 1;
        self.records += 1;
        if self.piece.len() - self.block_start >= BLOCK_BYTES {
            self.end_block();
            if self.is_piece_full() {
                // If it fails, the next record is refused.
                let _ = self.try_hand_over();
            }
            self.begin_block();
        }
        Ok(())
    }

    /// Ends the checkpoint. When it is durable and verified, the background thread removes older
    /// ones and calls `finished`. If that thread has ended, `finished` is called here.
    pub fn finish(mut self, finished: OnFinished) {
        self.is_finished = true;
        if self.block_records > 0 {
            self.end_block();
        } else {
            self.piece.truncate(self.block_start);
        }
        self.hasher.update(&self.piece);
        let footer = Footer {
            file_crc: self.hasher.clone().finalize(),
            records: self.records,
            blocks: self.blocks,
            before: self.handed_over + self.piece.len() as u64,
        };
        let mut bytes = std::mem::take(&mut self.piece);
        bytes.extend_from_slice(&footer.encode());
        self.submit(bytes, Some(finished));
    }

    fn submit(&self, bytes: Vec<u8>, finished: Option<OnFinished>) {
        self.build.pending_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        let job =
            WritePiece { build: self.build.clone(), bytes, written: 0, finished, reader: None };
        // A job that is refused is dropped, and its `Drop` reports that.
        let _ = self.build.checkpoints.background.try_submit(Lane::Bulk, Box::new(job));
    }

    fn is_piece_full(&self) -> bool {
        // Another block might make it too long for one step of the background writer.
        self.block_start + BLOCK_BYTES > PIECE_BYTES_MAX
    }

    fn begin_block(&mut self) {
        self.block_start = self.piece.len();
        self.piece.resize(self.block_start + BLOCK_HEAD_BYTES, 0);
        self.block_records = 0;
    }

    fn end_block(&mut self) {
        let block = &mut self.piece[self.block_start..];
        self.frame.finish(block, self.blocks, self.block_records);
        self.blocks += 1;
        self.block_start = self.piece.len();
    }

    /// Hands the complete blocks over to the background writer.
    fn try_hand_over(&mut self) -> Result<(), NoRoom> {
        if self.build.pending_bytes.load(Ordering::Acquire) >= PENDING_BYTES_MAX {
            return Err(NoRoom);
        }
        let rest = self.piece.split_off(self.block_start);
        let bytes = std::mem::replace(&mut self.piece, rest);
        self.block_start = 0;
        self.hasher.update(&bytes);
        self.handed_over += bytes.len() as u64;
        self.submit(bytes, None);
        Ok(())
    }
}

impl Drop for CheckpointWriter {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        self.build.is_aborted.store(true, Ordering::Release);
        // A job without bytes removes the file. If the background writer has ended, the next start does.
        self.submit(Vec::new(), None);
    }
}

/// Writes complete blocks. After the last ones it publishes and verifies the checkpoint.
struct WritePiece {
    build: Arc<Build>,
    bytes: Vec<u8>,
    /// The bytes that are written.
    written: usize,
    /// Set for the last piece, until it is called.
    finished: Option<OnFinished>,
    /// Verifies the file; `None` until it has its final name.
    reader: Option<CheckpointReader>,
}

impl Job for WritePiece {
    fn step(&mut self) -> Step {
        if self.written < self.bytes.len() {
            let count = (self.bytes.len() - self.written).min(PIECE_BYTES_MAX);
            let piece = &self.bytes[self.written..self.written + count];
            let bytes = self.build.write(piece);
            self.written += count;
            self.build.pending_bytes.fetch_sub(count, Ordering::Release);
            (self.build.on_room)();
            let is_over = self.written == self.bytes.len() && self.finished.is_none();
            return if is_over { Step::Finished { bytes } } else { Step::More { bytes } };
        }
        if self.finished.is_none() {
            self.build.clean_up();
            return Step::Finished { bytes: 0 };
        }
        match self.build.publish_step(&mut self.reader) {
            Ok(None) => Step::More { bytes: 0 },
            Ok(Some(info)) => self.finish(Ok(info)),
            Err(error) => {
                self.build.clean_up();
                self.finish(Err(error))
            }
        }
    }
}

impl Drop for WritePiece {
    /// Reports that the checkpoint is not written, so that nobody waits for it.
    fn drop(&mut self) {
        let rest = self.bytes.len() - self.written;
        if rest > 0 {
            self.build.state.lock().failure.get_or_insert_with(|| self.build.no_writer());
            self.build.pending_bytes.fetch_sub(rest, Ordering::Release);
            (self.build.on_room)();
        }
        if let Some(finished) = self.finished.take() {
            finished(Err(self.build.no_writer()));
        }
    }
}

impl WritePiece {
    fn finish(&mut self, result: Result<CheckpointInfo, StorageError>) -> Step {
        if let Some(finished) = self.finished.take() {
            finished(result);
        }
        Step::Finished { bytes: 0 }
    }
}

impl Build {
    /// Writes and syncs `bytes`, unless the checkpoint was aborted or has failed. Returns the
    /// number of bytes written.
    fn write(&self, bytes: &[u8]) -> u64 {
        let mut state = self.state.lock();
        if self.is_aborted.load(Ordering::Acquire) || state.failure.is_some() {
            return 0;
        }
        match self.append(&mut state, bytes) {
            Ok(()) => bytes.len() as u64,
            Err(failure) => {
                state.failure = Some(failure);
                0
            }
        }
    }

    fn append(&self, state: &mut State, bytes: &[u8]) -> Result<(), StorageError> {
        if self.kept_bytes_max.is_some() && state.draft.is_none() {
            (state.spare, state.draft) = Some(self.checkpoints.use_spare()?).unzip();
        }
        let Checkpoints { disk, dir, .. } = &self.checkpoints;
        let path = dir.join(format::draft_name(self.head.applied_index));
        let draft = DraftFile::get_or_create(&mut state.draft, disk, &path);
        let draft = draft.context(Part::Checkpoint, "create", &path)?;
        let (file, start) = (Arc::clone(draft.file()), draft.length());
        // If even overwriting needs free space, the rest of the file provides that.
        let free_rest = || {
            file.length().is_ok_and(|length| length >= start + bytes.len() as u64)
                && file.set_length(start).and_then(|()| file.sync_all()).is_ok()
        };
        draft.append_or_make_room(bytes, free_rest).context(Part::Checkpoint, "write", draft.path())
    }

    /// One step of completing the checkpoint: give the file its final name, then read it piece by
    /// piece, then remove older checkpoints. Returns the checkpoint after the last step.
    fn publish_step(
        &self,
        reader: &mut Option<CheckpointReader>,
    ) -> Result<Option<CheckpointInfo>, StorageError> {
        let Some(open) = reader else {
            *reader = Some(self.publish()?);
            return Ok(None);
        };
        for _ in 0..PIECE_BYTES_MAX / BLOCK_BYTES {
            if !open.verify_block()? {
                self.checkpoints.remove_old()?;
                return Ok(reader.take().map(|verified| verified.info().clone()));
            }
        }
        Ok(None)
    }

    fn publish(&self) -> Result<CheckpointReader, StorageError> {
        let mut state = self.state.lock();
        if let Some(failure) = state.failure.take() {
            return Err(failure);
        }
        let mut draft =
            state.draft.take().expect("a checkpoint has a head, so it has been written");
        let path = self.checkpoints.path(self.head.applied_index);
        let ended = self.kept_bytes_max.map_or(Ok(()), |most| end_spare(&mut draft, most));
        ended.and_then(|()| draft.publish(&path)).context(Part::Checkpoint, "publish", &path)?;
        state.spare = None;
        self.checkpoints.read(self.head.cluster, self.head.applied_index)
    }

    fn no_writer(&self) -> StorageError {
        Part::Checkpoint.fault(&self.checkpoints.dir, Fault::NoWriter)
    }

    /// Removes the unfinished file, unless it is a spare.
    fn clean_up(&self) {
        let mut state = self.state.lock();
        (state.draft, state.spare) = (None, None);
    }
}
