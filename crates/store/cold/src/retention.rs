//! Decides which run files are kept, and measures the memory of a set.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use super::active::{ActiveRun, NeededFile};
use super::compaction::Compaction;
use super::format;
use super::reader::{Content, RunFile};
use super::run::Run;
use super::set::RunSet;
use super::spans::Spans;
use super::state::{Frozen, FrozenFile, Held, RunState};
use super::{RunUid, removal};
use beanpole_wal::error::{Context, Part, StorageError};

/// The memory of a set, bytes. Estimates are rather too high than too low.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resident {
    /// Indexes of durable runs: about 6 bytes for each hundred records.
    pub indexes: usize,
    /// Tombstones: at most a bit for each record.
    pub tombstones: usize,
    /// Runs that are not durable yet, with their bodies.
    pub sealed: usize,
    /// Cached pages.
    pub cache: usize,
    /// Cursors, which know the first record of a group, and hints for lookups.
    pub cursors: usize,
    /// The current compaction.
    pub compaction: usize,
}

impl RunSet {
    /// Freezes the set for a checkpoint or a transfer. Copies only a few pointers for each run.
    pub fn freeze(&self) -> Frozen {
        let files = self.needed.values().map(|file| {
            let tombstones = file.serial.map(|serial| self.runs[&serial].tombstones.clone());
            FrozenFile { run: file.run.clone(), live: file.live, tombstones }
        });
        let held = self.hold(self.needed.keys().copied().collect());
        Frozen { files: files.collect(), held }
    }

    /// The files on the disk in which the set needs a record or a body.
    pub fn durable_files(&self) -> BTreeSet<RunUid> {
        self.needed
            .iter()
            .filter(|(_, file)| file.run.file().is_some())
            .map(|(uid, _)| *uid)
            .collect()
    }

    /// Keeps these files of the directory until the returned value is dropped. They may belong to
    /// another set, and may not exist yet.
    pub fn hold(&self, uids: BTreeSet<RunUid>) -> Held {
        let uids = Arc::new(uids);
        // Some may be about to be removed.
        self.files.removals.keep_if(|uid| uids.contains(uid));
        let mut held = self.held.lock();
        held.retain(|other| other.strong_count() > 0);
        held.push(Arc::downgrade(&uids));
        Held(uids)
    }

    /// Has the background writer remove the files that are not needed. A file is kept as long as
    /// one of these is true:
    ///
    /// 1. The set needs a record or a body in it (`needed`).
    /// 2. A durable checkpoint lists it (`listed`).
    /// 3. A frozen set or a transfer to or from another member holds it ([`hold`](Self::hold)).
    /// 4. A compaction reads it.
    /// 5. The background writer is about to write it: it would come back.
    ///
    /// Returns the number of files that are not removed yet. If it is not 0, call this again.
    pub fn release<'a>(&mut self, listed: impl IntoIterator<Item = &'a RunUid>) -> usize {
        self.forget_removed();
        if self.dropped.is_empty() {
            return 0;
        }
        let mut held: BTreeSet<RunUid> = listed.into_iter().copied().collect();
        self.held.lock().retain(|other| {
            let uids = other.upgrade();
            held.extend(uids.iter().flat_map(|uids| uids.iter()));
            uids.is_some()
        });
        held.extend(self.compaction.iter().flat_map(Compaction::sources));
        // The other runs are being written: their files would come back after a removal.
        let is_settled = |run: &Arc<Run>| run.file().is_some() || run.is_waiting();
        let unneeded = self
            .dropped
            .iter()
            .filter(|(uid, run)| !held.contains(uid) && run.as_ref().is_none_or(is_settled));
        let unneeded: BTreeSet<RunUid> = unneeded.map(|(uid, _)| *uid).collect();
        let count = unneeded.len();
        removal::remove_later(&self.files, unneeded, &self.options.background);
        count
    }

    fn forget_removed(&mut self) {
        for uid in self.files.removals.take_removed() {
            self.dropped.remove(&uid);
        }
    }

    /// True if a frozen set or a transfer holds the file.
    pub(super) fn is_held(&self, uid: RunUid) -> bool {
        let held = self.held.lock();
        held.iter().filter_map(Weak::upgrade).any(|uids| uids.contains(&uid))
    }

    /// Takes over the files of another set of the same directory, which this one replaces. Files
    /// that this set does not need are removed later. Files that are held in the other set are held
    /// in this one.
    pub fn inherit(&mut self, other: &mut Self) {
        // A file of the other set may have the name of one that was removed.
        self.forget_removed();
        // From now on only this set removes files.
        other.files.removals.keep_if(|_| true);
        other.forget_removed();
        let needed = std::mem::take(&mut other.needed);
        let dropped = std::mem::take(&mut other.dropped);
        let runs = needed.into_iter().map(|(uid, file)| (uid, Some(file.run))).chain(dropped);
        for (uid, run) in runs {
            if !self.needed.contains_key(&uid) {
                self.dropped.entry(uid).or_insert(run);
            }
        }
        other.runs.clear();
        other.spans = Spans::default();
        self.held.lock().append(&mut other.held.lock());
        if let Some(compaction) = other.compaction.take() {
            compaction.abort();
            self.aborted.push(compaction);
        }
        self.aborted.append(&mut other.aborted);
    }

    /// Measures the memory of the set.
    pub fn resident(&self) -> Resident {
        let mut resident = Resident {
            cache: self.files.cached_bytes(),
            cursors: self.cursors.resident_bytes() + self.hints.lock().heap_bytes(),
            indexes: self.spans.heap_bytes(),
            compaction: self.compaction.as_ref().map_or(0, Compaction::resident_bytes),
            ..Resident::default()
        };
        for run in self.known_runs() {
            let (indexes, sealed) = run.resident_bytes();
            // The entries in the maps of the set, which may be half empty.
            resident.indexes +=
                indexes + 2 * (size_of::<(RunUid, NeededFile)>() + size_of::<ActiveRun>());
            resident.sealed += sealed;
        }
        resident.tombstones = self.runs.values().map(|active| active.tombstones.heap_bytes()).sum();
        resident
    }

    /// Prepares the directory for writing, once it is certain that this set is the current one.
    /// Creates the directory if needed. Removes all files except those of the set, those in `kept`,
    /// which older checkpoints list, and those that are being [received](super::Exchange).
    ///
    /// # Errors
    /// An error of the disk. Some files may be left; the next start removes them.
    pub fn claim(&mut self, kept: &BTreeSet<RunUid>) -> Result<(), StorageError> {
        let (disk, dir) = (&self.options.disk, &self.options.dir);
        disk.create_dir(dir).context(Part::Run, "create", dir)?;
        for name in disk.list(dir).context(Part::Run, "list", dir)? {
            let uid = format::uid_of(&name).filter(|uid| !self.needed.contains_key(uid));
            if let Some(uid) = uid.filter(|uid| kept.contains(uid)) {
                self.dropped.insert(uid, None);
            } else if uid.is_some() || format::is_leftover(&name) {
                let path = dir.join(name);
                disk.remove(&path).context(Part::Run, "remove", &path)?;
            }
        }
        Ok(())
    }

    pub(super) fn open_file(&mut self, state: RunState) -> Result<(), StorageError> {
        let content = if state.tombstones.is_some() { Content::All } else { Content::Bodies };
        let listed = (state.file_bytes, state.foot_crc);
        let file = RunFile::open(&self.files, state.uid, listed, content)?;
        let run = Arc::new(Run::durable(Arc::new(file)));
        let Some(tombstones) = state.tombstones else {
            let file = NeededFile { run, live: state.live, serial: None };
            self.needed.insert(state.uid, file);
            return Ok(());
        };
        if tombstones.records() != run.records {
            let footer_at = state.file_bytes - format::FOOTER_BYTES as u64;
            return Err(self.files.damaged(state.uid, footer_at, "invalid footer"));
        }
        self.add(run, state.live, Some(tombstones));
        Ok(())
    }
}
