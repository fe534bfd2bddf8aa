//! What a running member needs for its repair.

use std::sync::Arc;

use super::download::Download;
use crate::damage::{Damage, DataFile, Remedy};
use crate::open::Store;

impl Store {
    /// The damage that this member knows of; `None` without a data directory.
    pub fn damage(&self) -> Option<&Arc<Damage>> {
        self.files.as_ref()?.context.cold.damage()
    }

    /// What would end that damage; `None` if there is none.
    pub fn remedy(&self) -> Option<Remedy> {
        self.state.remedy(&self.files.as_ref()?.context.cold)
    }

    /// The run files in which the queue has jobs.
    pub fn run_files(&self) -> Vec<DataFile> {
        let uids = self.files.as_ref().map(|it| it.context.cold.with(|set| set.durable_files()));
        uids.iter().flatten().map(DataFile::from).collect()
    }

    /// Has the log verified in the background, and returns its files.
    pub fn verify_log(&self) -> Vec<DataFile> {
        let numbers = self.log.wal.iter().flat_map(|wal| wal.segments().numbers());
        let files = Vec::from_iter(numbers.map(DataFile::Segment));
        if let Some(damage) = self.damage() {
            files.iter().for_each(|file| damage.suspects.add(*file));
        }
        files
    }

    /// Looks now for lost files that the next start needs. They are then written again, or known as [`Self::damage`].
    pub async fn examine(&self) {
        if let Some(files) = &self.files {
            files.scrubber.examine().await;
        }
    }

    /// Prepares the download of a copy. Until the result is dropped, the log that continues the copy is kept, unless
    /// the disk is nearly full. `None` without a data directory.
    pub fn download(&self) -> Option<Download> {
        let context = &self.files.as_ref()?.context;
        // No purge goes beyond the newest checkpoint, not even one that has already been requested.
        let source = self.state.lock().source.clone();
        Some(Download {
            damage: Arc::clone(self.damage()?),
            directory: Arc::clone(&context.directory),
            index_min: source.as_ref().map_or(0, |it| it.info().head.applied_index),
            log_end: None,
            purged: None,
            kept_bytes: self.gauges.free_and_kept_bytes().1,
            _log: source.map(|it| it.keep_log()),
        })
    }
}
