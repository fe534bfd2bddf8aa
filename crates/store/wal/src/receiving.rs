//! A file that is being received from another member: a checkpoint or a run file.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::background::{BackgroundHandle, Job, Lane, PIECE_BYTES_MAX, Step};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_system::draft::DraftFile;

/// Called on the background thread when a piece is durable, or with the error.
pub type OnWritten = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// Completes a file after its last piece, on the background thread.
type End = Box<dyn FnOnce(&mut DraftFile) -> io::Result<()> + Send + Sync>;

/// A file to which the background writer appends pieces.
pub struct Receiving<T> {
    /// What the file is to become.
    pub target: T,
    part: Part,
    background: BackgroundHandle,
    pub(crate) draft: Arc<Mutex<DraftFile>>,
    /// The length with all pieces that were appended, durable or not.
    pub(crate) length: u64,
    file_bytes: u64,
    pub(crate) end: Option<End>,
}

impl<T> Receiving<T> {
    /// Continues `draft` at its present length, up to `file_bytes`.
    pub fn new(
        target: T,
        part: Part,
        background: BackgroundHandle,
        draft: DraftFile,
        file_bytes: u64,
    ) -> Self {
        let (length, draft) = (draft.length(), Arc::new(Mutex::new(draft)));
        Self { target, part, background, draft, length, file_bytes, end: None }
    }

    /// The length with all pieces that were appended, durable or not.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Appends a piece on the background thread, which then calls `written`. The next piece may be
    /// appended only after that. After an error the file must be discarded.
    ///
    /// # Panics
    /// When the piece is longer than [`PIECE_BYTES_MAX`] or reaches beyond the end.
    pub fn append(&mut self, piece: Bytes, written: OnWritten) {
        assert!(piece.len() <= PIECE_BYTES_MAX, "a piece of {} bytes", piece.len());
        let file_bytes = self.file_bytes;
        self.length += piece.len() as u64;
        assert!(self.length <= file_bytes, "{} of {file_bytes} bytes", self.length);
        let end = self.end.take_if(|_| self.length == file_bytes);
        let draft = Arc::clone(&self.draft);
        let job = Append { part: self.part, draft, piece, end, written: Some(written) };
        // A job that is refused is dropped, and its `Drop` reports that.
        let _ = self.background.try_submit(Lane::Bulk, Box::new(job));
    }

    /// Removes the file.
    pub fn remove(self) {
        self.draft.lock().discard();
    }
}

/// Writes one piece.
struct Append {
    part: Part,
    draft: Arc<Mutex<DraftFile>>,
    piece: Bytes,
    end: Option<End>,
    written: Option<OnWritten>,
}

impl Job for Append {
    fn step(&mut self) -> Step {
        let mut draft = self.draft.lock();
        let appended = draft.append(&self.piece);
        let ended = appended.and_then(|()| self.end.take().map_or(Ok(()), |end| end(&mut draft)));
        let result = ended.context(self.part, "write", draft.path());
        drop(draft);
        let bytes = if result.is_ok() { self.piece.len() as u64 } else { 0 };
        if let Some(written) = self.written.take() {
            written(result);
        }
        Step::Finished { bytes }
    }
}

impl Drop for Append {
    /// Reports that the piece was not written, so that nobody waits for it.
    fn drop(&mut self) {
        if let Some(written) = self.written.take() {
            written(Err(self.part.fault(self.draft.lock().path(), Fault::NoWriter)));
        }
    }
}
