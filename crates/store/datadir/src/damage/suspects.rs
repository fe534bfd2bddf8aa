//! The files that are verified at once, because a transfer or a compaction has failed on them, or a backup needs them.
//!
//! Both sets have only files that were in use since the last pause in such requests.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::files::DataFile;

#[derive(Default)]
pub(crate) struct Suspects {
    sets: Mutex<Sets>,
    /// Notified when a file is added.
    pub(crate) added: Notify,
    progress: Notify,
}

#[derive(Default)]
struct Sets {
    waiting: BTreeSet<DataFile>,
    /// A backup repeats its request until all of its files are among these.
    checked: BTreeSet<DataFile>,
}

impl Suspects {
    pub(crate) fn add(&self, file: DataFile) {
        self.sets.lock().waiting.insert(file);
        self.added.notify_one();
    }

    /// Adds those `files` that were not just read, and waits for all of them, or until `is_decided`. Cancel-safe: the reading
    /// continues.
    pub(crate) async fn check(&self, files: &[DataFile], is_decided: impl Fn() -> bool) {
        let is_unchecked = |file: &&DataFile| !self.sets.lock().checked.contains(*file);
        files.iter().filter(is_unchecked).for_each(|file| self.add(*file));
        for file in files {
            loop {
                let progress = self.progress.notified();
                if !self.sets.lock().waiting.contains(file) {
                    break;
                }
                progress.await;
                if is_decided() {
                    return;
                }
            }
        }
    }

    pub(crate) fn next(&self) -> Option<DataFile> {
        self.sets.lock().waiting.first().copied()
    }

    pub(crate) fn finish(&self, file: DataFile) {
        let mut sets = self.sets.lock();
        sets.waiting.remove(&file);
        sets.checked.insert(file);
        self.progress.notify_waiters();
    }

    /// Lets all files be read again, unless that would undo the progress of a backup. No backup waits for the log.
    pub(crate) fn forget_checked(&self) {
        let mut sets = self.sets.lock();
        if sets.waiting.iter().all(|file| file.is_segment()) {
            sets.checked.clear();
        }
    }
}
