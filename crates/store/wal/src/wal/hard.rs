//! The manifest of the log, which is stored apart from it in the file `hard`.
//!
//! It names the first and the active segment, the purge point, and the *durable sequence*: all records
//! up to it were synced, so a log that ends earlier has lost records. The term and the vote are not
//! here, but in the log. The file has two slots that are written in turn, so that an incomplete write
//! leaves the other one intact. They are at the offsets 0 and 4,096:
//!
//! ```text
//!  0 magic    8     32 member          8     64 durable sequence  8
//!  8 crc      4     40 generation      8     72 has purge point   8
//! 12 version  4     48 oldest segment  8     80 purge point      24: term, leader, index
//! 16 cluster 16     56 active segment  8    104 zero             24
//! ```

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::EntryId;
use super::lanes::Write;
use super::types::outcome;
use crate::Owner;
use crate::blocks::Blocks;
use crate::error::{Context, Fault, Part, StorageError};
use crate::head;
use crate::lock::Inode;
use beanpole_planted::{self as planted, Bug};
use beanpole_system::bytes_at::{u32_at, u64_at, u128_at};
use beanpole_system::disk::{Disk, DiskFile, replace_file};

/// The name of the file.
pub(super) const NAME: &str = "hard";

/// The slots are in different pages, so that no write can damage both.
const SLOT_STRIDE: usize = 4096;
const SLOT_BYTES: usize = 128;
const FILE_BYTES: usize = 2 * SLOT_STRIDE;
const MAGIC: u64 = u64::from_le_bytes(*b"beanhard");
const VERSION: u32 = 1;

/// The contents of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Manifest {
    /// The number of the oldest segment; 0 if there is none.
    pub(super) first: u64,
    /// The number of the segment that is written to; 0 if there is none.
    pub(super) active: u64,
    /// All records up to this sequence were synced.
    pub(super) durable_sequence: u64,
    /// The purge point.
    pub(super) purged: Option<EntryId>,
}

/// The open file.
pub(super) struct Hard {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    /// The newer slot.
    slot: Slot,
    /// What another thread is writing to the older slot.
    detached: Option<Manifest>,
}

/// Lets other threads tell the file that the log writes to from a copy in its place.
#[derive(Default)]
pub(super) struct OwnHard {
    /// `None` on a simulated disk. It is locked while the file is replaced.
    inode: Mutex<Option<Inode>>,
    /// The file has at least this generation.
    generation: AtomicU64,
}

impl OwnHard {
    pub(super) fn opened(&self, disk: &dyn Disk, hard: &Hard) {
        *self.inode.lock() = Inode::at(disk, &hard.path);
        self.written(hard);
    }

    pub(super) fn written(&self, hard: &Hard) {
        self.generation.store(hard.slot.generation, Ordering::Release);
    }

    /// Puts a new file with the same state in its place, and creates `dir` if that is missing. No write may be detached.
    pub(super) fn recreate(&self, hard: &mut Hard, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let mut inode = self.inode.lock();
        disk.create_dir(dir)?;
        // Copies of the lost file stay recognizable as older.
        let generation = (hard.slot.generation + 2).next_multiple_of(2);
        *hard = Hard::create_with(disk, dir, Slot { generation, ..hard.slot })?;
        *inode = Inode::at(disk, &hard.path);
        self.written(hard);
        Ok(())
    }

    /// Whether `dir` has a valid file that is another one, or has been overwritten with an older copy.
    pub(super) fn is_replaced(&self, disk: &dyn Disk, dir: &Path, owner: Owner) -> bool {
        let inode = self.inode.lock();
        let Some(own) = *inode else { return false };
        let generation = self.generation.load(Ordering::Acquire);
        match Hard::open(disk, dir, owner) {
            // One generation is missing if only the newer slot is damaged.
            Ok(found) => {
                found.slot.generation + 1 < generation
                    || Inode::at(disk, &found.path).is_some_and(|it| it != own)
            }
            Err(error) => {
                matches!(error.fault, Fault::Foreign { .. } | Fault::UnknownVersion { .. })
            }
        }
    }
}

impl Hard {
    /// Creates the file for a log without segments. It is durable when this returns.
    pub(super) fn create(disk: &dyn Disk, dir: &Path, owner: Owner) -> Result<Self, StorageError> {
        let slot = Slot { owner, generation: 0, state: Manifest::default() };
        Self::create_with(disk, dir, slot).context(Part::Log, "create", &dir.join(NAME))
    }

    /// The generation must be even, because it goes into the first slot.
    fn create_with(disk: &dyn Disk, dir: &Path, slot: Slot) -> io::Result<Self> {
        let path = dir.join(NAME);
        let mut contents = vec![0; FILE_BYTES];
        contents[..SLOT_BYTES].copy_from_slice(&encode(&slot));
        replace_file(disk, dir, NAME, &contents)?;
        let file = disk.open(&path)?;
        Ok(Self { path, file, slot, detached: None })
    }

    /// Opens the file, and reads the newer of its valid slots.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, owner: Owner) -> Result<Self, StorageError> {
        let path = dir.join(NAME);
        let file = disk.open(&path).context(Part::Log, "open", &path)?;
        let mut valid = Vec::new();
        for slot in 0..2 {
            let mut bytes = [0; SLOT_BYTES];
            match file.read_exact_at(&mut bytes, (slot * SLOT_STRIDE) as u64) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                read => {
                    read.context(Part::Log, "read", &path)?;
                    valid.extend(decode(&bytes, &path)?);
                }
            }
        }
        let Some(slot) = valid.into_iter().max_by_key(|slot| slot.generation) else {
            return Err(unreadable(path));
        };
        if slot.owner != owner {
            let found = slot.owner;
            let fault = Fault::Foreign { expected: owner.to_string(), found: found.to_string() };
            return Err(Part::Log.fault(path, fault));
        }
        Ok(Self { path, file, slot, detached: None })
    }

    pub(super) fn state(&self) -> Manifest {
        self.slot.state
    }

    /// Writes and syncs the older slot. `Fault::NoRoom` means that nothing has changed. This replaces a detached
    /// write, which must have ended.
    pub(super) fn write(&mut self, state: Manifest) -> Result<(), StorageError> {
        let written = outcome(self.older_slot(&state).write_to(&*self.file));
        written.context_of_change(Part::Log, "write", &self.path)?;
        outcome(self.file.sync_data()).context(Part::Log, "sync", &self.path)?;
        // Not earlier: a second attempt after `NoRoom` must not overwrite the valid slot.
        (self.slot, self.detached) = (self.slot.next(state), None);
        Ok(())
    }

    /// A write of the older slot for another thread. Call [`confirm`](Self::confirm) when it is durable.
    pub(super) fn detach(&mut self, state: Manifest) -> Write {
        assert!(self.detached.is_none(), "{:?} is being written", self.detached);
        self.detached = Some(state);
        Write::new(Arc::clone(&self.file), self.path.clone(), self.older_slot(&state))
    }

    pub(super) fn is_detached(&self) -> bool {
        self.detached.is_some()
    }

    /// Notes that the detached write is durable, unless it was replaced.
    pub(super) fn confirm(&mut self) {
        if let Some(state) = self.detached.take() {
            self.slot = self.slot.next(state);
        }
    }

    /// The whole block of the next slot. To write only a part, the system would have to read the rest first.
    fn older_slot(&self, state: &Manifest) -> Blocks {
        let is_cut = planted::is(Bug::DamageTruncated);
        assert!(
            is_cut || state.durable_sequence >= self.slot.state.durable_sequence,
            "{state:?} after {:?}",
            self.slot.state
        );
        let next = self.slot.next(*state);
        let mut block = [0; SLOT_STRIDE];
        block[..SLOT_BYTES].copy_from_slice(&encode(&next));
        Blocks::new((next.generation % 2) * SLOT_STRIDE as u64, &block)
    }
}

/// The contents of a slot.
#[derive(Clone, Copy)]
struct Slot {
    owner: Owner,
    generation: u64,
    state: Manifest,
}

impl Slot {
    fn next(self, state: Manifest) -> Self {
        Self { generation: self.generation + 1, state, ..self }
    }
}

fn encode(Slot { owner, generation, state }: &Slot) -> [u8; SLOT_BYTES] {
    let purged = state.purged.unwrap_or_default();
    let mut slot = [0; SLOT_BYTES];
    slot[12..16].copy_from_slice(&VERSION.to_le_bytes());
    slot[16..32].copy_from_slice(&owner.cluster.to_le_bytes());
    slot[32..40].copy_from_slice(&owner.member.to_le_bytes());
    slot[40..48].copy_from_slice(&generation.to_le_bytes());
    slot[48..56].copy_from_slice(&state.first.to_le_bytes());
    slot[56..64].copy_from_slice(&state.active.to_le_bytes());
    slot[64..72].copy_from_slice(&state.durable_sequence.to_le_bytes());
    slot[72..80].copy_from_slice(&u64::from(state.purged.is_some()).to_le_bytes());
    slot[80..88].copy_from_slice(&purged.term.to_le_bytes());
    slot[88..96].copy_from_slice(&purged.member.to_le_bytes());
    slot[96..104].copy_from_slice(&purged.index.to_le_bytes());
    head::seal(slot, MAGIC)
}

/// The error when no slot is valid, or the file is missing although there are segments.
pub(super) fn unreadable(path: PathBuf) -> StorageError {
    Part::Log.damaged(path, 0, "both copies of the Raft state are missing or unreadable")
}

fn decode(slot: &[u8; SLOT_BYTES], path: &Path) -> Result<Option<Slot>, StorageError> {
    if !head::is_sealed(slot, MAGIC) {
        return Ok(None);
    }
    let version = u32_at(slot, 12);
    if version != VERSION {
        let fault = Fault::UnknownVersion { found: version, known: VERSION };
        return Err(Part::Log.fault(path, fault));
    }
    let purged =
        EntryId { term: u64_at(slot, 80), member: u64_at(slot, 88), index: u64_at(slot, 96) };
    Ok(Some(Slot {
        owner: Owner { cluster: u128_at(slot, 16), member: u64_at(slot, 32) },
        generation: u64_at(slot, 40),
        state: Manifest {
            first: u64_at(slot, 48),
            active: u64_at(slot, 56),
            durable_sequence: u64_at(slot, 64),
            purged: (u64_at(slot, 72) == 1).then_some(purged),
        },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_testing::sim::SimDisk;

    const OWNER: Owner = Owner { cluster: 7, member: 1 };

    fn written() -> (SimDisk, Hard) {
        let disk = SimDisk::new();
        disk.create_dir(Path::new("/wal")).unwrap();
        let mut hard = Hard::create(&disk, Path::new("/wal"), OWNER).unwrap();
        for durable_sequence in 1..=3 {
            hard.write(Manifest { first: 1, active: 2, durable_sequence, purged: None }).unwrap();
        }
        (disk, hard)
    }

    #[test]
    fn the_newer_slot_is_believed_and_the_older_one_when_it_is_damaged() {
        let (disk, _) = written();
        let open = || Hard::open(&disk, Path::new("/wal"), OWNER);
        assert_eq!(open().unwrap().state().durable_sequence, 3);
        disk.edit(Path::new("/wal/hard"), |bytes| bytes[SLOT_STRIDE + 50] ^= 1);
        assert_eq!(open().unwrap().state().durable_sequence, 2);
        disk.edit(Path::new("/wal/hard"), |bytes| bytes[50] ^= 1);
        assert!(matches!(open(), Err(StorageError { fault: Fault::Damaged { .. }, .. })));
    }

    #[test]
    fn another_owner_is_refused() {
        let (disk, _) = written();
        let other = Owner { member: 2, ..OWNER };
        let refused = Hard::open(&disk, Path::new("/wal"), other);
        assert!(matches!(refused, Err(StorageError { fault: Fault::Foreign { .. }, .. })));
    }
}
