//! Keeps damaged parts of the log, so that nothing is dropped for good.

use std::io;
use std::path::Path;

use crate::binlog::Span;
use beanpole_system::disk::{Disk, RealDisk, open_to_read, remove_if_there};

use super::ImportError;

const NAME: &str = "skipped";

/// How much is copied at once, bytes.
const PIECE_BYTES: u64 = 1 << 20;

/// Writes the damaged parts to a file in `dir`, each after a line that says where it was.
pub(super) fn keep(dir: &Path, damage: &[Span]) -> Result<(), ImportError> {
    let path = dir.join(NAME);
    copy(&path, damage).map_err(|source| ImportError::Keep { path, source })
}

fn copy(path: &Path, damage: &[Span]) -> io::Result<()> {
    remove_if_there(&RealDisk, path)?;
    let (kept, mut end) = (RealDisk.create(path)?, 0);
    let mut append = |bytes: &[u8]| {
        kept.write_all_at(bytes, end)?;
        end += bytes.len() as u64;
        io::Result::Ok(())
    };
    for span in damage {
        append(format!("{span}\n").as_bytes())?;
        let (file, to) = (open_to_read(&span.path)?, span.offset + span.length);
        let mut from = span.offset;
        while from < to {
            let length = usize::try_from(PIECE_BYTES.min(to - from)).expect("a piece is short");
            let mut piece = vec![0; length];
            file.read_exact_at(&mut piece, from)?;
            append(&piece)?;
            from += length as u64;
        }
        append(b"\n")?;
    }
    kept.sync_all()
}
