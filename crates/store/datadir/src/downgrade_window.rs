//! The day after an upgrade, in which a member keeps the old format so that it can be downgraded.
//!
//! An older release ignores the file, but raises the incarnation. So the day begins again after a downgrade.

use std::sync::Arc;
use std::time::Duration;

use beanpole_queue::Level;
use beanpole_system::clock::Clock;
use beanpole_system::disk::replace_file;

use crate::damage::DataFiles;

/// One line: the level that waits, the last incarnation that supported it, and the start of the day in seconds since 1970.
const FILE: &str = "upgrade";
const FILE_BYTES_MAX: usize = 64;

const DAY_SECONDS: u64 = 24 * 3600;

pub(crate) struct DowngradeWindow {
    files: DataFiles,
    clock: Arc<dyn Clock>,
    began: u64,
}

impl DowngradeWindow {
    /// `incarnation` is that of the last process.
    pub(crate) fn read(files: DataFiles, clock: Arc<dyn Clock>, incarnation: u64) -> Self {
        let saved = || -> Option<u64> {
            let mut text = [0; FILE_BYTES_MAX];
            let length = files.disk.open(&files.dir.join(FILE)).ok()?.read_at(&mut text, 0).ok()?;
            str::from_utf8(&text[..length])
                .ok()?
                .strip_prefix(&prefix(incarnation))?
                .trim()
                .parse()
                .ok()
        };
        let began = saved().unwrap_or(u64::MAX).min(now(&*clock));
        Self { files, clock, began }
    }

    /// Blocks. `format` is that of the directory.
    pub(crate) fn save(&self, format: u32, incarnation: u64) {
        let line = format!("{}{}\n", prefix(incarnation), self.began);
        // A directory without an earlier incarnation is new, and takes the level of its cluster.
        if format < Level::NEWEST.0
            && incarnation > 1
            && let Err(error) =
                replace_file(&*self.files.disk, &self.files.dir, FILE, line.as_bytes())
        {
            tracing::warn!(%error, "cannot save the time of the upgrade, so a restart will postpone the next level");
        }
    }

    pub(crate) fn left(&self) -> Duration {
        Duration::from_secs(
            DAY_SECONDS.saturating_sub(now(&*self.clock).saturating_sub(self.began)),
        )
    }
}

fn prefix(incarnation: u64) -> String {
    format!("{} {incarnation} ", Level::NEWEST.0)
}

fn now(clock: &dyn Clock) -> u64 {
    Duration::from_nanos(clock.wall_nanos()).as_secs()
}
