//! Saves the series and the ring in one file, and loads as much of it as is intact.
//!
//! The file consists of frames, each with its length and its CRC-32. The first one has the series and says which part of
//! the log the ring has seen. The blocks follow, the newest first, so that any beginning of the file is usable.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use beanpole_system::disk::{Disk, DiskFile, remove_if_there};
use beanpole_system::draft::DraftFile;
use serde::{Deserialize, Serialize};

use crate::finished::{Block, Coverage, Ring};
use crate::series::History;

const NAME: &str = "history";
const DRAFT: &str = "history.new";
const VERSION: u32 = 1;

/// The longest frame, bytes.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// How much is written and fsynced at once, bytes.
const PIECE_BYTES: usize = 2 << 20;

#[derive(Deserialize, Serialize)]
struct Header {
    version: u32,
    cluster: u128,
    history: History,
    /// With the number of blocks. `None` if recording was turned off.
    ring: Option<(Coverage, usize)>,
}

/// Replaces the file in `dir`. `may_grow` gets each length that the file is about to reach, and leaves out the remaining,
/// older blocks by returning false.
///
/// # Errors
///
/// An error of the disk, or `StorageFull` if `may_grow` allows nothing. The previous file then remains.
pub fn save(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    cluster: u128,
    (history, mut ring): (History, Ring),
    may_grow: impl Fn(u64) -> bool,
) -> io::Result<()> {
    ring.seal();
    let coverage = ring.is_recording().then(|| (ring.coverage.clone(), ring.blocks.len()));
    let header = postcard::to_vec(&Header { version: VERSION, cluster, history, ring: coverage });
    let blocks = ring.blocks.into_iter().rev().map(|block| block.encode());
    let (mut draft, mut piece) = (DraftFile::create(disk, dir.join(DRAFT))?, Vec::new());
    for payload in [header.map_err(io::Error::other)?].into_iter().chain(blocks) {
        if !may_grow(draft.length() + (piece.len() + payload.len()) as u64) {
            break;
        }
        piece.extend(
            [payload.len() as u32, crc32fast::hash(&payload)].map(u32::to_le_bytes).as_flattened(),
        );
        piece.extend(payload);
        if piece.len() >= PIECE_BYTES {
            draft.append(&piece)?;
            piece.clear();
        }
    }
    draft.append(&piece)?;
    if draft.length() == 0 {
        return Err(ErrorKind::StorageFull.into());
    }
    draft.publish(&dir.join(NAME))
}

/// Fills an empty history and an empty ring from the file in `dir`, if there is one of this cluster.
///
/// # Errors
///
/// An error of the disk, or damage. What preceded it has been loaded, and the ring knows what it lacks.
pub fn load(
    disk: &dyn Disk,
    dir: &Path,
    cluster: u128,
    history: &mut History,
    ring: &mut Ring,
) -> io::Result<()> {
    drop(remove_if_there(disk, &dir.join(DRAFT)));
    let file = match disk.open(&dir.join(NAME)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    let (length, mut offset, mut result) = (file.length()?, 0, Ok(()));
    let header: Header =
        postcard::from_bytes(&frame(&*file, &mut offset)?).map_err(|_| damaged())?;
    if (header.version, header.cluster) != (VERSION, cluster) {
        return Ok(());
    }
    *history = header.history;
    let blocks = std::iter::from_fn(|| {
        let payload = (offset < length).then(|| frame(&*file, &mut offset))?;
        payload
            .and_then(|it| Block::decode(&it).ok_or_else(damaged))
            .map_err(|error| result = Err(error))
            .ok()
    });
    if let Some((coverage, count)) = header.ring {
        ring.restore(coverage, count, blocks);
    }
    file.forget_cached(0..length);
    result
}

/// Removes the file in `dir` durably.
///
/// # Errors
///
/// An error of the disk.
pub fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    remove_if_there(disk, &dir.join(NAME))?;
    disk.sync_dir(dir)
}

fn frame(file: &dyn DiskFile, offset: &mut u64) -> io::Result<Vec<u8>> {
    let mut head = [[0; 4]; 2];
    file.read_exact_at(head.as_flattened_mut(), *offset)?;
    let [length, crc] = head.map(u32::from_le_bytes);
    let mut payload =
        vec![0; Some(length as usize).filter(|it| *it <= FRAME_BYTES_MAX).ok_or_else(damaged)?];
    file.read_exact_at(&mut payload, *offset + 8)?;
    *offset += 8 + u64::from(length);
    (crc32fast::hash(&payload) == crc).then_some(payload).ok_or_else(damaged)
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the file is damaged")
}
