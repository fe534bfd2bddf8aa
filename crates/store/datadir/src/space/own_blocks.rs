//! Notices when a copy of the directory has left the owned files without blocks of their own, and claims new ones.

use std::io;
use std::time::Duration;

use super::gauges::OwnedSpace;
use crate::damage::DataFiles;
use beanpole_system::{offload, periodic};
use beanpole_wal::allocation::Unclaimed;

/// What is overwritten on a full disk. The log comes before the checkpoints, because each delete needs it.
const OWNED: [&str; 3] = ["identity", "wal", "checkpoints"];

/// The blocks have to be claimed before another program fills the disk.
const INTERVAL: Duration = Duration::from_secs(1);

/// A claim takes at most this part of the space that is left for puts, so that it does not stop them.
const CLAIMED_PART: u64 = 2;

/// Less than this is not reported, because it may be the gap in a file that was being written, bytes.
const REPORTED_BYTES_MIN: u64 = 1 << 20;

/// Runs for as long as it is polled.
pub(crate) async fn keep_claimed(files: DataFiles, space: &OwnedSpace) {
    loop {
        let (files, free_min) = (files.clone(), space.free_min);
        // After an error, the next round tries again. The verification reports a directory that is missing or fails.
        if let Ok(left) = offload::blocking(move || claim(&files, free_min)).await {
            space.set_unclaimed_bytes(if left >= REPORTED_BYTES_MIN { left } else { 0 });
        }
        periodic::next(INTERVAL).await;
    }
}

/// Returns the bytes for which there is no space. Blocks.
fn claim(DataFiles { disk, dir, .. }: &DataFiles, free_min: u64) -> io::Result<u64> {
    let mut unclaimed = Unclaimed::default();
    OWNED.iter().try_for_each(|name| unclaimed.add(&**disk, &dir.join(name)))?;
    let bytes = unclaimed.bytes();
    if bytes == 0 || bytes > disk.free_bytes(dir)?.saturating_sub(free_min) / CLAIMED_PART {
        return Ok(bytes);
    }
    unclaimed.claim()?;
    if bytes >= REPORTED_BYTES_MIN {
        tracing::info!(
            target: "beanpole",
            bytes,
            "allocated space for files that had holes or shared their blocks, as after a copy of the data directory"
        );
    }
    Ok(0)
}
