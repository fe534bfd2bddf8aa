//! Keeps the time of this member's last backup in its data directory, so that its metric outlives a restart.

use std::path::PathBuf;
use std::sync::Arc;

use beanpole_system::disk::{Disk, replace_file};
use beanpole_system::task;

/// Milliseconds since 1970, as a line of text.
const FILE: &str = "last-backup";
const FILE_BYTES_MAX: usize = 32;

pub(super) struct LastBackup {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: Option<PathBuf>,
}

impl LastBackup {
    /// `None` if there was no backup, or the file is damaged: the next one replaces it.
    pub(super) fn read(&self) -> Option<u64> {
        let file = self.disk.open(&self.dir.as_deref()?.join(FILE)).ok()?;
        let mut text = [0; FILE_BYTES_MAX];
        let length = file.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..length]).ok()?.trim().parse().ok()
    }

    pub(super) async fn save(&self, at_ms: u64) {
        let (disk, Some(dir)) = (Arc::clone(&self.disk), self.dir.clone()) else { return };
        let write = move || replace_file(&*disk, &dir, FILE, format!("{at_ms}\n").as_bytes());
        if let Ok(Err(error)) = task::blocking(write).await {
            tracing::warn!(%error, "cannot save the time of the last backup");
        }
    }
}
