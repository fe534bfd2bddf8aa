//! The mark of a member whose own files leave no space for the snapshot that would replace them. All methods block.
//!
//! The snapshot's last entry is committed and beyond this member's log, so a quorum without this member has everything
//! that it has. Its next start may therefore remove its files, and download the queue as for a repair.

use std::sync::Arc;

use super::files::DataFiles;
use super::ledger::{Damage, Restart};
use crate::codec::SnapshotMeta;
use beanpole_system::disk::{remove_if_there, replace_file};

const FILE: &str = "outdated";

impl Damage {
    /// Marks the directory, if `snapshot` lacks no more than the bytes of the own files and the process can restart.
    /// Returns that restart, which the caller has to make.
    pub(crate) fn mark_outdated(
        &self,
        snapshot: &SnapshotMeta,
        lacking_bytes: u64,
    ) -> Option<Arc<dyn Restart>> {
        let (files, restart) = (&self.files, self.restart()?);
        let can_download = !self.peers().is_empty() && !self.is_disk_failing();
        let helps = can_download && !self.is_displaced() && lacking_bytes <= files.state_bytes();
        if !helps || restart.obstacle().is_some() {
            return None;
        }
        // On a disk without a free block, another program would take the space of the files.
        replace_file(&*files.disk, &files.dir, FILE, &files.encode_small(snapshot)).ok()?;
        Some(restart)
    }

    /// Whether the directory has that mark.
    pub fn is_outdated(&self) -> bool {
        self.files.outdating_snapshot().is_some()
    }
}

impl DataFiles {
    /// The snapshot that the mark names.
    pub(crate) fn outdating_snapshot(&self) -> Option<SnapshotMeta> {
        self.read_small(FILE)
    }

    /// A mark that stays does no harm, because it has no effect once the log has reached its snapshot.
    pub(crate) fn forget_outdated(&self) {
        drop(remove_if_there(&*self.disk, &self.dir.join(FILE)));
    }

    /// The size of the checkpoints, the run files and the log.
    fn state_bytes(&self) -> u64 {
        let of_folder = |folder: &str| -> u64 {
            let dir = self.dir.join(folder);
            let names = self.disk.list(&dir).unwrap_or_default().into_iter();
            let own = names.filter(|name| !name.starts_with("incoming-"));
            own.filter_map(|name| self.length(&dir.join(name))).sum()
        };
        ["checkpoints", "runs", "wal"].into_iter().map(of_folder).sum()
    }
}
