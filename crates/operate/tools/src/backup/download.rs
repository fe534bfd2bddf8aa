//! Sends the requests of a backup, and reads the files of a checkpoint from a member on another host.

use std::io::{self, Cursor, Read};
use std::path::Path;

use tokio::runtime::Runtime;

use super::archive::PARTS;
use super::copy::Target;
use super::error::BackupError;
use beanpole_admin::{AtMember, Refused};
use beanpole_protocol::admin::{FilePiece, FilesReply, FilesRequest, Reply, Request};
use beanpole_system::task;

/// Sends requests from blocking code. A remote connection belongs to the one runtime.
pub(super) struct Asker<'a> {
    pub(super) member: &'a AtMember,
    pub(super) runtime: Runtime,
}

impl Asker<'_> {
    /// Any reply but a refusal.
    pub(super) fn ask(&self, request: &Request) -> Result<Reply, BackupError> {
        match task::block_on(&self.runtime, self.member.ask(request))? {
            Reply::Refused { reason, kind, .. } => {
                Err(BackupError::Refused(Refused { reason, kind }))
            }
            reply => Ok(reply),
        }
    }
}

pub(super) fn unexpected() -> BackupError {
    BackupError::Refused(Refused::because("unexpected response from the member"))
}

/// A checkpoint that the member keeps open until this is dropped.
pub(super) struct Download<'a> {
    asker: &'a Asker<'a>,
    handle: u64,
    files: usize,
}

impl<'a> Download<'a> {
    /// `None` if a newer checkpoint has replaced this one.
    pub(super) fn open(
        asker: &'a Asker<'a>,
        cluster: &str,
        index: u64,
    ) -> Result<Option<Self>, BackupError> {
        match asker
            .ask(&Request::Files(FilesRequest::Open { cluster: cluster.to_owned(), index }))?
        {
            Reply::Files(FilesReply::Opened { handle, files }) => {
                Ok(Some(Self { asker, handle, files }))
            }
            Reply::Files(FilesReply::Gone) => Ok(None),
            _ => Err(unexpected()),
        }
    }

    pub(super) fn copy_to(&self, target: &mut Target<'_>) -> Result<(), BackupError> {
        for file in 0..self.files {
            let FilePiece { path, bytes, data } = self.piece(file, 0)?;
            let path = Path::new(&path);
            // The member must not choose a path outside the backup.
            let is_part = |parent: &Path| PARTS.iter().any(|part| parent == Path::new(part));
            if !path.parent().is_some_and(is_part) || path.file_name().is_none() {
                return Err(unexpected());
            }
            let (offset, piece) = (data.0.len() as u64, Cursor::new(data.0));
            let mut reader = Reader { download: self, file, bytes, offset, piece, failure: None };
            let added = target.add(path, bytes, reader.by_ref().take(bytes));
            reader.failure.map_or(added, Err)?;
        }
        Ok(())
    }

    fn piece(&self, file: usize, offset: u64) -> Result<FilePiece, BackupError> {
        match self.asker.ask(&Request::Files(FilesRequest::Read {
            handle: self.handle,
            file,
            offset,
        }))? {
            Reply::Files(FilesReply::Piece(piece))
                if offset >= piece.bytes || !piece.data.0.is_empty() =>
            {
                Ok(piece)
            }
            _ => Err(unexpected()),
        }
    }
}

impl Drop for Download<'_> {
    fn drop(&mut self) {
        // If this fails, the member closes the files after its idle timeout.
        drop(self.asker.ask(&Request::Files(FilesRequest::Close { handle: self.handle })));
    }
}

/// Reads one file from start to end.
struct Reader<'a> {
    download: &'a Download<'a>,
    file: usize,
    bytes: u64,
    /// The end of `piece` in the file.
    offset: u64,
    piece: Cursor<Vec<u8>>,
    /// Why a read has failed. It determines the exit status, so it does not become an I/O error.
    failure: Option<BackupError>,
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 && self.offset < self.bytes {
            let piece = self.download.piece(self.file, self.offset).map_err(|error| {
                self.failure = Some(error);
                io::ErrorKind::UnexpectedEof
            })?;
            self.offset += piece.data.0.len() as u64;
            self.piece = Cursor::new(piece.data.0);
        }
        self.piece.read(buffer)
    }
}
