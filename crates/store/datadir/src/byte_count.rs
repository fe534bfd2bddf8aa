//! Counts the bytes of each tube's cold jobs in the background, if the checkpoint that was loaded has no record of them. That is
//! so below level 7. It reads the blocks of records, but no bodies.

use std::time::Duration;

use beanpole_system::chain::Chain;
use beanpole_system::{offload, periodic};
use beanpole_wal::error::StorageError;

use crate::cold::ColdRuns;
use crate::state::SharedState;

/// How soon the count begins after a snapshot was installed.
const INTERVAL: Duration = Duration::from_secs(1);

/// The records that are read in one step, about 1 MiB, and the pause after it, which leaves the disk to the clients.
const STEP_RECORDS: usize = 16 << 10;
const STEP_PAUSE: Duration = Duration::from_millis(5);

/// The pause after a failed count. The next one reads everything again.
const FAILURE_PAUSE: Duration = Duration::from_mins(10);

/// Runs for as long as it is polled.
pub(crate) async fn keep_counted(state: &SharedState, cold: ColdRuns) {
    loop {
        if let Err(error) = count(state, &cold).await {
            cold.suspect(&error);
            tracing::warn!(
                "cannot count the bytes of the tubes, retrying in {FAILURE_PAUSE:?}: {}",
                Chain(&error)
            );
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
        periodic::next(INTERVAL).await;
    }
}

/// Does nothing if the bytes are known, and gives up if a snapshot replaces the queue.
pub(crate) async fn count(state: &SharedState, cold: &ColdRuns) -> Result<(), StorageError> {
    let (mut count, installed, (mut records, _kept_files)) = {
        let state = state.lock();
        let Some(count) = state.queue.begin_byte_count() else { return Ok(()) };
        (count, state.snapshot_installed, cold.with(|set| (set.scan(), set.freeze())))
    };
    loop {
        let read;
        (count, records, read) = offload::blocking(move || {
            let read = records.by_ref().take(STEP_RECORDS).try_fold(0, |read, found| {
                let found = found?;
                count.add(found.place.group.tube, u64::from(found.body.length));
                Ok::<_, StorageError>(read + 1)
            });
            (count, records, read)
        })
        .await;
        {
            let mut state = state.lock();
            if state.snapshot_installed != installed {
                return Ok(());
            }
            if read? < STEP_RECORDS {
                state.queue.finish_byte_count(count);
                return Ok(());
            }
        }
        tokio::time::sleep(STEP_PAUSE).await;
    }
}
