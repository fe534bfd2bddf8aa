//! Finds what is damaged in a data directory, and from where to begin.

mod credentials;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use beanpole_cold::{RunOptions, RunSet};
use beanpole_queue::Batch;
use beanpole_system::damaged_dir::DamagedDir;
use beanpole_system::disk::{DiskLock, RealDisk};
use beanpole_system::random;
use beanpole_wal::Owner;
use beanpole_wal::background::{Background, BackgroundOptions};
use beanpole_wal::checkpoint::{self, Checkpoints};
use beanpole_wal::error::{Context, Fault, Part, StorageError};
use beanpole_wal::flipped_bit::Sums;
use beanpole_wal::identity;
use beanpole_wal::wal::remains::{self, Content, LogRemains};
use beanpole_wal::wal::{EntryId, WalOptions};
use bytes::Bytes;

use crate::checkpoint::restore::{read_runs, verify_queue};
use crate::codec::{self, SnapshotMeta};
use crate::error::OpenError;
use crate::open::FIRST_MEMBER;

/// The cache for pages of run files, and the cursors, bytes each.
const CACHE_BYTES_MAX: usize = 16 << 20;

/// Reads the batch in an entry of the log, if it has one.
pub type Decode = fn(EntryId, &Bytes) -> io::Result<Option<Batch>>;

/// A data directory that was surveyed. No server can start there as long as this exists.
pub struct Salvage {
    pub(super) dir: PathBuf,
    pub(super) owner: Owner,
    damage: Vec<OpenError>,
    /// The last entries of all checkpoints, newest first.
    pub(super) checkpoints: Vec<u64>,
    /// Whether a checkpoint has the whole list of its run files.
    pub(super) has_list: bool,
    pub(super) base: Base,
    pub(super) log: LogRemains,
    pub(super) decode: Decode,
    /// The first entry that must not be applied.
    pub until: Option<u64>,
    background: Background,
    _lock: Option<Box<dyn DiskLock>>,
}

/// The state to which the log is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Base {
    /// An empty queue: the log has everything.
    Nothing,
    /// The checkpoint with this last entry.
    Checkpoint(u64),
    /// There is none: what can be read has gaps.
    Remains,
}

impl Salvage {
    /// Reads the whole directory, and finds what is damaged. Entries from `until` on will not be applied.
    ///
    /// # Errors
    ///
    /// When a server uses the directory, it is that of a newer version, nothing in it says whose it is, or an error of
    /// the disk.
    pub fn survey(dir: &Path, decode: Decode, until: Option<u64>) -> Result<Self, OpenError> {
        let mut salvage = Self::open(dir, decode, until)?;
        salvage.survey_checkpoints()?;
        salvage.survey_log()?;
        if let Some(index) = until
            && (salvage.base == Base::Remains || !salvage.has_entry(index)?)
        {
            return Err(OpenError::Until { index });
        }
        Ok(salvage)
    }

    fn open(dir: &Path, decode: Decode, until: Option<u64>) -> Result<Self, OpenError> {
        let lock = match beanpole_wal::lock::share(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(Part::Directory.fault(dir, Fault::Locked).into());
            }
            locked => Some(locked.context(Part::Directory, "lock", dir)?),
        };
        let disk = DamagedDir::new(Arc::new(RealDisk), dir, None);
        let mut damage = Vec::new();
        let owner = owner(&disk, dir, &mut damage)?;
        let log = LogRemains::open(&disk, &dir.join("wal"), owner)?;
        // No client shares the disk, so the writer is not paced and needs no clock.
        let now = Arc::new(|| Duration::ZERO);
        let background =
            Background::start(BackgroundOptions { rate_bytes_per_second: u64::MAX, now });
        let background = background.map_err(OpenError::Thread)?;
        let (dir, checkpoints, base) = (dir.to_owned(), Vec::new(), Base::Remains);
        Ok(Self {
            dir,
            owner,
            damage,
            checkpoints,
            has_list: false,
            base,
            log,
            decode,
            until,
            background,
            _lock: lock,
        })
    }

    /// The member addresses in the newest membership of a directory that can be read. `decode` finds those in an
    /// entry of the log.
    pub fn member_addresses(
        dir: &Path,
        decode: fn(EntryId, &Bytes) -> Option<Vec<String>>,
    ) -> Option<Vec<String>> {
        let salvage = Self::open(dir, |_, _| Ok(None), None).ok()?;
        let checkpoints = salvage.checkpoints(None);
        let of_checkpoint = |index: u64| {
            Some((index, salvage.meta_of(index)?.membership.addresses.into_values().collect()))
        };
        let of_log =
            salvage.log.remnants().map_while(Result::ok).filter_map(|it| match it.content {
                Content::Entry(id, bytes) => Some((id.index, decode(id, &bytes)?)),
                _ => None,
            });
        let all = checkpoints
            .list()
            .unwrap_or_default()
            .into_iter()
            .filter_map(of_checkpoint)
            .chain(of_log);
        all.max_by_key(|(index, _)| *index).map(|(_, addresses)| addresses)
    }

    /// `None` if the header of that checkpoint cannot be read.
    pub(super) fn meta_of(&self, index: u64) -> Option<SnapshotMeta> {
        let reader = self.checkpoints(None).read(self.owner.cluster, index).ok()?;
        codec::decode("checkpoint", &reader.info().head.meta).ok()
    }

    /// The cluster to which the directory belongs.
    pub fn cluster(&self) -> u128 {
        self.owner.cluster
    }

    /// What is damaged. If nothing is, a server can start in the directory.
    pub fn damage(&self) -> &[OpenError] {
        &self.damage
    }

    /// Whether the operator has excluded this entry from the replay.
    pub(super) fn is_excluded(&self, index: u64) -> bool {
        self.until.is_some_and(|until| index >= until)
    }

    fn has_entry(&self, index: u64) -> Result<bool, StorageError> {
        for remnant in self.log.remnants() {
            if matches!(remnant?.content, Content::Entry(id, _) if id.index == index) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Chooses the newest checkpoint that can be loaded.
    fn survey_checkpoints(&mut self) -> Result<(), OpenError> {
        match self.checkpoints(None).list().map_err(OpenError::from) {
            Ok(found) => self.checkpoints = found,
            Err(error) if error.is_missing() => {
                self.damage.push(OpenError::Missing(self.dir.join("checkpoints")));
            }
            Err(error) => return Err(error),
        }
        for index in self.checkpoints.clone() {
            match self.is_whole(index) {
                Ok(true) if self.base == Base::Remains && !self.is_excluded(index) => {
                    match self.verify(index) {
                        Ok(()) => self.base = Base::Checkpoint(index),
                        Err(error) => self.note(error)?,
                    }
                }
                Ok(_) => {}
                Err(error) => self.note(error)?,
            }
        }
        Ok(())
    }

    fn verify(&self, index: u64) -> Result<(), OpenError> {
        let (states, records) = read_runs(self.checkpoints(None).read(self.owner.cluster, index)?)?;
        verify_queue(records, &RunSet::open(self.run_options(None), states)?, |_| ())
    }

    /// Whether all records of a checkpoint can be read, also those in run files. Bodies may be damaged.
    fn is_whole(&mut self, index: u64) -> Result<bool, OpenError> {
        let (cluster, checkpoints) = (self.owner.cluster, self.checkpoints(None));
        checkpoints.read(cluster, index)?.verify()?;
        let (states, _) = read_runs(checkpoints.read(cluster, index)?)?;
        self.has_list = true;
        let mut is_whole = true;
        for state in states {
            let uid = state.uid;
            let verified = match RunSet::open(self.run_options(None), vec![state]) {
                Ok(set) => set.verify(uid).inspect_err(|_| {
                    is_whole &= set.verify_records(uid).is_ok();
                }),
                Err(error) => {
                    is_whole = false;
                    Err(error)
                }
            };
            if let Err(error) = verified {
                self.note(error.into())?;
            }
        }
        Ok(is_whole)
    }

    /// Finds what is damaged in the log. If that is whole, and no checkpoint is, it has all that ever happened.
    fn survey_log(&mut self) -> Result<(), OpenError> {
        let (disk, dir) = (self.disk(None), self.dir.join("wal"));
        let options = WalOptions::new(self.owner, Arc::new(|| Duration::ZERO));
        let checked = remains::check(disk, &dir, options, self.background.handle());
        match (checked.map(|log| log.purged).map_err(OpenError::from), self.base) {
            (Ok(Some(purged)), Base::Checkpoint(checkpoint)) if purged.index > checkpoint => {
                self.damage.push(OpenError::Gap { purged: purged.index, checkpoint });
            }
            (Ok(Some(purged)), _) if self.checkpoints.is_empty() => {
                self.damage.push(OpenError::Gap { purged: purged.index, checkpoint: 0 });
            }
            (Ok(_), _) => {}
            (Err(error), _) if error.is_missing() => self.damage.push(OpenError::Missing(dir)),
            (Err(error), _) => self.damage.push(error),
        }
        let gaps = self.log.damage();
        let is_best = gaps.is_empty() || self.checkpoints.is_empty();
        if self.base == Base::Remains
            && is_best
            && self.log.has_beginning()?
            && self.has_no_snapshot()?
        {
            self.base = Base::Nothing;
        }
        self.damage.extend(gaps.into_iter().map(OpenError::from));
        Ok(())
    }

    /// Whether the log has every entry of the newest checkpoint. An intact log skips those of a snapshot.
    fn has_no_snapshot(&self) -> Result<bool, StorageError> {
        let Some(newest) = self.checkpoints.first() else { return Ok(true) };
        let mut next = 0;
        for remnant in self.log.remnants() {
            next +=
                u64::from(matches!(remnant?.content, Content::Entry(id, _) if id.index == next));
        }
        Ok(next > *newest || self.is_excluded(next))
    }

    /// Notes damage, once. Other errors are returned.
    fn note(&mut self, error: OpenError) -> Result<(), OpenError> {
        if !error.is_invalid_data() {
            return Err(error);
        }
        let text = error.to_string();
        if !self.damage.iter().any(|known| known.to_string() == text) {
            self.damage.push(error);
        }
        Ok(())
    }

    /// The directory as a disk. What is written there goes to `changes`.
    pub(super) fn disk(&self, changes: Option<&Path>) -> Arc<DamagedDir> {
        Arc::new(DamagedDir::new(Arc::new(RealDisk), &self.dir, changes))
    }

    pub(super) fn checkpoints(&self, changes: Option<&Path>) -> Checkpoints {
        let dir = self.dir.join("checkpoints");
        Checkpoints::of_damaged(self.disk(changes), &dir, self.background.handle())
    }

    pub(super) fn run_options(&self, changes: Option<&Path>) -> RunOptions {
        RunOptions {
            disk: self.disk(changes),
            dir: self.dir.join("runs"),
            cluster: self.owner.cluster,
            member: self.owner.member,
            life: random::number(),
            sums: Sums::default(),
            background: self.background.handle(),
            cache_bytes_max: CACHE_BYTES_MAX,
            cursor_bytes_max: CACHE_BYTES_MAX,
            on_change: Arc::new(|| ()),
        }
    }
}

/// Whose directory it is. Without `identity`, the log or a checkpoint tells.
fn owner(disk: &DamagedDir, dir: &Path, damage: &mut Vec<OpenError>) -> Result<Owner, OpenError> {
    let path = dir.join("identity");
    match identity::read(disk, dir) {
        Ok(Some(identity)) => return Ok(identity.owner),
        Ok(None) => damage.push(OpenError::Missing(path.clone())),
        Err(error @ StorageError { fault: Fault::Damaged { .. }, .. }) => damage.push(error.into()),
        Err(error) => return Err(error.into()),
    }
    let of_log = remains::owner(disk, &dir.join("wal"));
    let of_checkpoint = || {
        let cluster = checkpoint::any_cluster(disk, &dir.join("checkpoints"))?;
        Some(Owner { cluster, member: FIRST_MEMBER })
    };
    of_log.or_else(of_checkpoint).ok_or(OpenError::Missing(path))
}
