//! Notices when a copy of the directory has left the owned files without blocks of their own, and claims new ones.

use std::time::Duration;

use crate::damage::DataFiles;
use beanpole_system::disk::is_full;
use beanpole_system::{offload, periodic};
use beanpole_wal::allocation::claim_blocks;

/// What is overwritten on a full disk. The log comes before the checkpoints, because each delete needs it.
const OWNED: [&str; 3] = ["identity", "wal", "checkpoints"];

/// The blocks have to be claimed before another program fills the disk.
const INTERVAL: Duration = Duration::from_secs(1);

/// Less than this is not logged, because it may be the gap in a file that was being written, bytes.
const LOGGED_BYTES_MIN: u64 = 1 << 20;

/// Runs for as long as it is polled.
pub(crate) async fn keep_claimed(files: DataFiles) {
    let mut has_failed = false;
    loop {
        let DataFiles { disk, dir, .. } = files.clone();
        let claim = move || OWNED.iter().map(|name| claim_blocks(&*disk, &dir.join(name))).sum();
        let claimed: std::io::Result<u64> = offload::blocking(claim).await;
        match &claimed {
            Ok(bytes @ LOGGED_BYTES_MIN..) => tracing::info!(
                target: "beanpole",
                bytes,
                "allocated space for files that had holes or shared their blocks, as after a copy of the data directory"
            ),
            Err(error) if is_full(error) && !has_failed => tracing::warn!(
                target: "beanpole",
                "files have holes or share their blocks with a copy, so workers may have to wait. Free disk space"
            ),
            // The verification reports a directory that is missing or fails.
            _ => {}
        }
        has_failed = claimed.is_err();
        periodic::next(INTERVAL).await;
    }
}
