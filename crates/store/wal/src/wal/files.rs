//! Finds the files in the directory of a log, and the segments that belong to it.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use super::hard::Manifest;
use super::segment::{self, HEAD_BYTES, Head};
use super::shared::{Shared, Spare};
use crate::background::write_zeros;
use crate::error::{Context, Part, StorageError};
use beanpole_system::disk::{Disk, DiskFile, remove_if_there};

/// The name of the spare that 0.6.0 and older releases have kept for a full disk.
const OLD_RESERVE: &str = "reserve";

/// The files in the directory.
#[derive(Default)]
pub(super) struct Survey {
    /// Files with the name of a segment, by the number in the name.
    pub(super) named: BTreeMap<u64, SegmentFile>,
    /// Files with the name of a spare.
    spares: Vec<SegmentFile>,
    /// Files with the name of a spare that is not filled with zeros.
    blanks: Vec<SegmentFile>,
    /// Greater than every segment number in a name or a head.
    pub(super) next_number: u64,
    pub(super) has_hard: bool,
}

/// A file that may be a segment of the log.
pub(super) struct SegmentFile {
    pub(super) path: PathBuf,
    disk: Arc<dyn Disk>,
    pub(super) file_bytes: u64,
    /// The head if it is valid and of this owner. Its number may differ from that in the name.
    head: Option<Head>,
}

impl Survey {
    /// Reads the heads of all files, and changes nothing.
    pub(super) fn take(shared: &Shared) -> Result<Self, StorageError> {
        let names = shared.disk.list(&shared.dir).context(Part::Log, "list", &shared.dir)?;
        let mut survey = Self { next_number: 1, ..Self::default() };
        for name in names {
            let filled = segment::number_after("spare-", &name);
            if name == super::hard::NAME {
                survey.has_hard = true;
            } else if let Some(number) = segment::number_after("log-", &name) {
                let found = SegmentFile::read(shared, &name)?;
                survey.note_number(number);
                survey.note_head(&found);
                survey.named.insert(number, found);
            } else if let Some(serial) = filled.or(segment::number_after("blank-", &name)) {
                shared.spare_names_from(serial);
                let found = SegmentFile::read(shared, &name)?;
                survey.note_head(&found);
                let files = if filled.is_some() { &mut survey.spares } else { &mut survey.blanks };
                files.push(found);
            } else if name.starts_with(OLD_RESERVE) {
                survey.blanks.push(SegmentFile::read(shared, &name)?);
            }
        }
        Ok(survey)
    }

    /// The head of the segment with this number, if name and head agree.
    pub(super) fn head(&self, number: u64) -> Option<&Head> {
        let head = self.named.get(&number)?.head.as_ref()?;
        (head.number == number).then_some(head)
    }

    /// The numbers of the segments that form the log, oldest first.
    ///
    /// The segments that `hard` names must exist. Later segments that continue them belong to the
    /// log too, because only the older slot of `hard` may have been valid.
    pub(super) fn chain(&self, state: Manifest, shared: &Shared) -> Result<Vec<u64>, StorageError> {
        let missing = |number| {
            let why = format!("segment {number} is missing or has an unreadable header");
            Part::Log.damaged(shared.dir.join(segment::name(number)), 0, why)
        };
        let (mut active, mut first) = (state.active, state.first);
        while let Some(next) = self.successor(active) {
            if next.replaces == active && first == active {
                first = next.number;
            }
            active = next.number;
        }
        if active == 0 {
            return if state.durable_sequence == 0 {
                Ok(Vec::new())
            } else {
                Err(missing(state.active))
            };
        }
        let mut chain = vec![active];
        let mut head = self.head(active).ok_or_else(|| missing(active))?;
        while head.number != first && !(first == 0 && head.previous == 0) {
            let previous = head.previous;
            let found = self.head(previous).filter(|_| previous < head.number);
            head = found.ok_or_else(|| missing(previous.max(first)))?;
            chain.push(previous);
        }
        chain.reverse();
        Ok(chain)
    }

    /// The newest segment that continues or replaces the segment `active`.
    fn successor(&self, active: u64) -> Option<&Head> {
        let later = self.named.keys().rev().take_while(|number| **number > active);
        later.filter_map(|number| self.head(*number)).find(|head| {
            let replaces = head.replaces == active && active != 0;
            replaces || head.previous == active
        })
    }

    /// Keeps the spare files that are needed or useful, and removes the others.
    pub(super) fn take_spares(&mut self, shared: &Shared) -> Result<(), StorageError> {
        let mut useless = Vec::new();
        let blanks = self.blanks.drain(..).map(|found| (found, false));
        for (found, is_filled) in blanks.chain(self.spares.drain(..).map(|found| (found, true))) {
            let file = found.open()?;
            let spare = Spare::new(found.path, found.file_bytes, is_filled, file);
            useless.extend(shared.offer_spare(spare).map(|spare| spare.path));
        }
        useless.iter().try_for_each(|path| {
            remove_if_there(&*shared.disk, path).context(Part::Log, "remove", path)
        })
    }

    /// Durably removes or wipes the files that were to follow the segment `last`, but have no head.
    ///
    /// They may have unacknowledged records. Salvage would take those for the ones that get their sequences next, and
    /// so would a start, if the file were recycled under the same number.
    pub(super) fn remove_unbegun(
        &mut self,
        shared: &Shared,
        last: u64,
    ) -> Result<(), StorageError> {
        let later = self.named.keys().copied().filter(|number| *number > last);
        let unbegun: Vec<_> = later.filter(|number| self.head(*number).is_none()).collect();
        for found in unbegun.iter().filter_map(|number| self.named.remove(number)) {
            let file = found.open()?;
            let wipe = || write_zeros(&*file, 0, found.file_bytes).and_then(|()| file.sync_data());
            match shared.needs(found.file_bytes) && wipe().is_ok() {
                true => found.recycle(shared, false)?,
                false => {
                    shared.disk.remove(&found.path).context(Part::Log, "remove", &found.path)?
                }
            }
        }
        shared.disk.sync_dir(&shared.dir).context(Part::Log, "sync", &shared.dir)
    }

    /// Recycles or removes the files with the name of a segment that do not belong to the log. The
    /// file `hard` must not name them.
    pub(super) fn recycle_others(self, shared: &Shared, chain: &[u64]) -> Result<(), StorageError> {
        let mut others = self.named.into_iter().filter(|(number, _)| !chain.contains(number));
        others.try_for_each(|(_, found)| {
            found.recycle(shared, found.head.is_some_and(|it| it.is_filled))
        })
    }

    fn note_number(&mut self, number: u64) {
        self.next_number = self.next_number.max(number.saturating_add(1));
    }

    fn note_head(&mut self, found: &SegmentFile) {
        if let Some(head) = &found.head {
            self.note_number(head.number);
        }
    }
}

impl SegmentFile {
    pub(super) fn open(&self) -> Result<Arc<dyn DiskFile>, StorageError> {
        self.disk.open(&self.path).context(Part::Log, "open", &self.path)
    }

    /// Makes it a spare, or removes it.
    fn recycle(&self, shared: &Shared, is_filled: bool) -> Result<(), StorageError> {
        let (file, path) = (self.open()?, shared.spare_path(is_filled));
        shared.disk.rename(&self.path, &path).context(Part::Log, "recycle", &self.path)?;
        let useless = shared.offer_spare(Spare::new(path, self.file_bytes, is_filled, file));
        useless.map_or(Ok(()), |useless| shared.remove_later(useless.path))
    }

    fn read(shared: &Shared, name: &str) -> Result<Self, StorageError> {
        let path = shared.dir.join(name);
        let file = shared.disk.open(&path).context(Part::Log, "open", &path)?;
        let file_bytes = file.length().context(Part::Log, "measure", &path)?;
        let mut bytes = [0; HEAD_BYTES];
        let head = match file.read_exact_at(&mut bytes, 0) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => None,
            read => {
                read.context(Part::Log, "read", &path)?;
                crate::flipped_bit::correct_head(&mut bytes);
                Head::decode(&bytes, &path)?.filter(|head| head.owner == shared.options.owner)
            }
        };
        Ok(Self { path, disk: Arc::clone(&shared.disk), file_bytes, head })
    }
}
