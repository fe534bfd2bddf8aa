//! Reads what is left of a damaged log, and changes nothing.
//!
//! A record says where it belongs, and its checksum covers that. So records are found again behind damage, and
//! neither `hard` nor the head of a segment is needed.
//!
//! Every gap counts as damage, even one that a start takes for a torn write. Nothing on the disk proves that the last
//! sync has succeeded, so the records behind such a gap may have been acknowledged.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::reader::Scanner;
use super::record::{ALIGNMENT, Kind};
use super::segment::{self, HEAD_BYTES, Head};
use super::shared::Shared;
use super::types::next_after;
use super::{EntryId, Recovered, WalOptions, recovery};
use crate::Owner;
use crate::background::BackgroundHandle;
use crate::error::{Context, Part, StorageError};
use crate::search::list_if_there;
use beanpole_system::disk::{Disk, DiskFile};

/// What is left of a log.
pub struct LogRemains {
    owner: Owner,
    /// In the order of their records.
    segments: Vec<File>,
    cuts: Vec<Cut>,
    damage: Vec<StorageError>,
}

struct File {
    number: u64,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    bytes: u64,
    /// The number of the segment that this one is a copy of, or 0.
    replaces: u64,
}

/// Entries from `next` on that were written before the record `sequence` are invalid.
struct Cut {
    sequence: u64,
    next: u64,
}

/// A record of a damaged log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remnant {
    /// Records are missing between the last entry and this one.
    pub is_behind_gap: bool,
    /// What it has.
    pub content: Content,
}

/// The contents of such a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// An entry.
    Entry(EntryId, Bytes),
    /// A note.
    Note(Bytes),
}

/// Finds what a start would refuse in the log in `dir`. Else returns what it would recover.
///
/// # Errors
/// As [`Wal::open`](super::Wal::open).
pub fn check(
    disk: Arc<dyn Disk>,
    dir: &Path,
    options: WalOptions,
    background: BackgroundHandle,
) -> Result<Recovered, StorageError> {
    recovery::check(&Shared::new(disk, dir, options, background, Arc::new(|_| ())))
}

/// The owner of the first segment in `dir` whose head can be read.
pub fn owner(disk: &dyn Disk, dir: &Path) -> Option<Owner> {
    let names = disk.list(dir).ok()?;
    names.iter().filter(|name| segment::number_after("log-", name).is_some()).find_map(|name| {
        let path = dir.join(name);
        Some(read_head(&*disk.open(&path).ok()?, &path)?.owner)
    })
}

impl LogRemains {
    /// Reads the log of `owner` in `dir`. A missing one is empty.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn open(disk: &dyn Disk, dir: &Path, owner: Owner) -> Result<Self, StorageError> {
        let mut segments = Vec::new();
        for name in list_if_there(disk, dir).context(Part::Log, "list", dir)? {
            let Some(number) = segment::number_after("log-", &name) else { continue };
            let path = dir.join(name);
            let file = disk.open(&path).context(Part::Log, "open", &path)?;
            let bytes = file.length().context(Part::Log, "measure", &path)?;
            let head = read_head(&*file, &path).filter(|head| head.owner == owner);
            let replaces = head.map_or(0, |head| head.replaces);
            segments.push(File { number, path, file, bytes, replaces });
        }
        segments.sort_by_key(|segment| segment.number);
        let mut log = Self { owner, segments, cuts: Vec::new(), damage: Vec::new() };
        let mut remnants = log.remnants();
        while remnants.next().transpose()?.is_some() {}
        let Remnants { cuts, damage, .. } = remnants;
        (log.cuts, log.damage) = (cuts, damage);
        Ok(log)
    }

    /// Where records are missing before others.
    pub fn damage(&mut self) -> Vec<StorageError> {
        std::mem::take(&mut self.damage)
    }

    /// Whether the log still has its first entry.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn has_beginning(&self) -> Result<bool, StorageError> {
        for remnant in self.remnants() {
            if let Content::Entry(id, _) = remnant?.content {
                return Ok(id.index == 0);
            }
        }
        Ok(false)
    }

    /// The valid entries and the notes, in order.
    pub fn remnants(&self) -> Remnants<'_> {
        let (cuts, damage) = (Vec::new(), Vec::new());
        Remnants { log: self, segment: 0, open: None, sequence: None, gap: false, cuts, damage }
    }
}

/// Reads a damaged log from its start to its end.
pub struct Remnants<'a> {
    log: &'a LogRemains,
    /// The position of the next segment.
    segment: usize,
    /// The present segment, and the offset in it.
    open: Option<(&'a File, Scanner<'a>, u64)>,
    /// The sequence of the next record; `None` before the first.
    sequence: Option<u64>,
    /// Records are missing since the last entry.
    gap: bool,
    cuts: Vec<Cut>,
    damage: Vec<StorageError>,
}

impl Iterator for Remnants<'_> {
    type Item = Result<Remnant, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if self.open.is_none() {
                let file = self.log.segments.get(self.segment)?;
                self.segment += 1;
                let scanner = Scanner::new(&*file.file, self.log.owner, file.number, file.bytes);
                self.open = Some((file, scanner, HEAD_BYTES as u64));
            }
            match self.record().transpose() {
                None => {}
                Some(Ok(content)) => {
                    let is_entry = matches!(content, Content::Entry(..));
                    let is_behind_gap = self.gap;
                    self.gap &= !is_entry;
                    return Some(Ok(Remnant { is_behind_gap, content }));
                }
                Some(Err(error)) => return Some(Err(error)),
            }
        }
    }
}

impl Remnants<'_> {
    /// Reads the next record of the open segment, or closes that. Returns what is to be told of it.
    fn record(&mut self) -> Result<Option<Content>, StorageError> {
        let (file, scanner, offset) = self.open.as_mut().expect("the caller has opened it");
        let Ok(record) = scanner.record(*offset).context(Part::Log, "read", &file.path)? else {
            let behind = *offset + ALIGNMENT as u64;
            match scanner.candidate(behind).context(Part::Log, "read", &file.path)? {
                Some(candidate) => *offset = candidate,
                None => self.open = None,
            }
            return Ok(None);
        };
        let (header, at) = (record.header, *offset);
        let payload = Bytes::copy_from_slice(scanner.payload(&record));
        *offset += record.bytes;
        let expected = self.sequence.unwrap_or(header.sequence);
        if header.sequence < expected {
            // An older copy of a segment.
            return Ok(None);
        }
        if header.sequence > expected
            && self.log.segments.iter().any(|it| it.replaces == file.number)
        {
            // Groups that overtook a torn one. The copy of this segment has other records with their sequences.
            self.open = None;
            return Ok(None);
        }
        if header.sequence > expected {
            self.gap = true;
            let last = header.sequence - 1;
            let why = format!("the preceding records {expected} to {last} are lost");
            self.damage.push(Part::Log.damaged(&file.path, at, why));
        }
        self.sequence = Some(header.sequence + 1);
        let (sequence, id) = (header.sequence, header.id);
        let is_cut = |cut: &Cut| sequence < cut.sequence && id.index >= cut.next;
        match header.kind {
            Kind::Entry if !self.log.cuts.iter().any(is_cut) => {
                return Ok(Some(Content::Entry(id, payload)));
            }
            Kind::Note => return Ok(Some(Content::Note(payload))),
            Kind::Truncate => self.cuts.push(Cut { sequence, next: next_after(Some(id)) }),
            Kind::Clear => self.cuts.push(Cut { sequence, next: 0 }),
            Kind::Seal => self.open = None,
            Kind::Entry | Kind::Vote | Kind::Purge | Kind::Mark | Kind::Padding => {}
        }
        Ok(None)
    }
}

fn read_head(file: &dyn DiskFile, path: &Path) -> Option<Head> {
    let mut bytes = [0; HEAD_BYTES];
    file.read_exact_at(&mut bytes, 0).ok()?;
    Head::decode(&bytes, path).ok()?
}
