//! Tests of the upkeep on a full disk.

use std::sync::atomic::{AtomicBool, Ordering};

use beanpole_wal::wal::{Payload, Wal};
use bytes::Bytes;

use super::*;

const FREE_BYTES: usize = 4 << 20;

fn append(wal: &Wal, index: u64, bytes: usize) {
    let payload: Arc<dyn Payload> = Arc::new(Bytes::from(vec![1; bytes]));
    wal.append(vec![(EntryId { term: TERM, member: 1, index }, payload)], Box::new(|| {}));
}

/// A log whose empty entry waits behind one that does not fit on the disk.
struct BlockedLog {
    wal: Arc<Wal>,
    is_purged: AtomicBool,
}

impl Host for &BlockedLog {
    fn synced_index(&self) -> u64 {
        u64::MAX
    }

    async fn cut_due(&self) {}

    fn recent_bytes(&self) -> u64 {
        0
    }

    async fn write_blank(&self) {
        append(&self.wal, self.wal.state().next_index, 2 * FREE_BYTES);
        std::future::pending().await
    }

    async fn checkpoint_made(&self, _: Option<u64>) {}

    async fn purge(&self, _: u64) {
        self.is_purged.store(true, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn the_upkeep_purges_a_log_that_blocks_before_its_empty_entry() {
    let disk = SimDisk::new();
    let member = Member::open(options(&disk, None, ALWAYS));
    let wal = Arc::clone(&member.checkpointer().wal);
    (0..4).for_each(|index| append(&wal, index, 200_000));
    until("the entries are written", || wal.state().next_index == 4).await;
    disk.set_capacity(Some(disk.used_bytes() + FREE_BYTES as u64));
    let log = BlockedLog { wal, is_purged: AtomicBool::new(false) };
    tokio::select! {
        () = member.upkeep.run(&log) => unreachable!("the upkeep does not end"),
        () = until("a purge", || log.is_purged.load(Ordering::Relaxed)) => {}
    }
}
