//! A file that is being received. Its chunks are gathered into larger pieces, which the background
//! writer appends.

use bytes::BytesMut;
use tokio::sync::oneshot;

use super::refusal::Refusal;
use beanpole_wal::background::PIECE_BYTES_MAX;
use beanpole_wal::error::StorageError;
use beanpole_wal::receiving::Receiving;

pub(super) struct IncomingFile<T> {
    pub(super) draft: Receiving<T>,
    /// The end of the file, less than a piece.
    buffer: BytesMut,
    /// Gets the result of the piece that is being written.
    writing: Option<oneshot::Receiver<Result<(), StorageError>>>,
}

impl<T> IncomingFile<T> {
    pub(super) fn new(draft: Receiving<T>) -> Self {
        Self { draft, buffer: BytesMut::new(), writing: None }
    }

    pub(super) fn received_bytes(&self) -> u64 {
        self.draft.length() + self.buffer.len() as u64
    }

    /// Adds the next bytes of the file.
    pub(super) async fn push(&mut self, bytes: &[u8]) -> Result<(), Refusal> {
        self.buffer.extend_from_slice(bytes);
        while self.buffer.len() >= PIECE_BYTES_MAX {
            self.written().await?;
            self.write(PIECE_BYTES_MAX);
        }
        Ok(())
    }

    /// Waits until all received bytes are durable.
    pub(super) async fn write_all(&mut self) -> Result<(), Refusal> {
        self.written().await?;
        if !self.buffer.is_empty() {
            self.write(self.buffer.len());
        }
        self.written().await
    }

    fn write(&mut self, length: usize) {
        let piece = self.buffer.split_to(length).freeze();
        let (done, writing) = oneshot::channel();
        self.draft.append(piece, Box::new(move |result| drop(done.send(result))));
        self.writing = Some(writing);
    }

    /// Waits until the piece that is being written, if any, is durable.
    pub(super) async fn written(&mut self) -> Result<(), Refusal> {
        let Some(writing) = &mut self.writing else { return Ok(()) };
        let result = writing.await.expect("a piece that is not written is told of too");
        self.writing = None;
        Ok(result?)
    }
}
