//! Tests of single run files and of sets. Here are the helpers for all of them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, mpsc};

use bytes::Bytes;

use super::*;
use beanpole_testing::random::Random;
use beanpole_testing::sim::SimDisk;
use beanpole_testing::test_now;
use beanpole_wal::background::{Background, BackgroundOptions};
use beanpole_wal::error::StorageError;

mod cost;
mod damaged;
mod file;
mod full_disk;
mod golden;
mod mend;
mod model;
mod set;

const CLUSTER: u128 = 0xC1;
const DIR: &str = "/data/runs";

fn background() -> Background {
    Background::start(BackgroundOptions {
        rate_bytes_per_second: u64::MAX,
        ..BackgroundOptions::new(test_now())
    })
    .unwrap()
}

/// Options for a set on `disk`, and a channel that gets a message after each change.
fn options(disk: &SimDisk, background: &Background) -> (RunOptions, mpsc::Receiver<()>) {
    let (told, heard) = mpsc::channel();
    let options = RunOptions {
        disk: Arc::new(disk.clone()),
        dir: DIR.into(),
        cluster: CLUSTER,
        member: 7,
        life: 99,
        sums: Default::default(),
        background: background.handle(),
        cache_bytes_max: 4 << 20,
        cursor_bytes_max: 1 << 20,
        on_change: Arc::new(move || {
            let _ = told.send(());
        }),
    };
    (options, heard)
}

fn place(tube: u64, order: u64, id: u64) -> Place {
    Place { group: Group { tube, kind: 0 }, order, id }
}

fn body_of(id: u64) -> Bytes {
    Bytes::from(vec![id as u8; 20 + id as usize % 50])
}

/// The ids just above this one have facts as long as their distance from it.
const LONG_FACTS_FROM: u64 = 1 << 40;

fn facts_of(id: u64) -> Bytes {
    let long = id.checked_sub(LONG_FACTS_FROM).filter(|length| *length <= FACTS_BYTES_MAX as u64);
    Bytes::from(vec![!id as u8; long.unwrap_or(id % 40) as usize])
}

/// A record whose facts and body follow from its id.
fn record(place: Place) -> Record {
    Record { place, facts: facts_of(place.id), body: RecordBody::Given(body_of(place.id)) }
}

/// A set with its background writer, and a channel that gets a message after each change.
struct Bench {
    set: RunSet,
    heard: mpsc::Receiver<()>,
    _background: Background,
}

fn bench(disk: &SimDisk) -> Bench {
    open(disk, Vec::new(), &BTreeSet::new()).unwrap()
}

fn open(
    disk: &SimDisk,
    listed: Vec<RunState>,
    kept: &BTreeSet<RunUid>,
) -> Result<Bench, StorageError> {
    let background = background();
    let (options, heard) = options(disk, &background);
    // The number must differ for each process.
    let options = RunOptions { life: disk.changes(), ..options };
    let mut set = RunSet::open(options, listed)?;
    set.claim(kept)?;
    Ok(Bench { set, heard, _background: background })
}

impl Bench {
    /// Waits until all runs are durable.
    fn settle(&mut self) {
        loop {
            let failures = self.set.write_sealed();
            assert!(failures.is_empty(), "{failures:?}");
            if self.set.sealed_runs() == 0 {
                return;
            }
            self.heard.recv().unwrap();
        }
    }

    /// Waits until the compaction has ended, and finishes it.
    fn publish(&mut self) {
        while self.set.is_compacting() {
            if !self.set.finish_compaction().unwrap() {
                self.heard.recv().unwrap();
            }
        }
    }

    /// Compacts the runs at these positions, counted from the oldest, and moves the bodies of the
    /// files in `rewrites`.
    fn compact(&mut self, positions: &[usize], rewrites: &[RunUid]) {
        let serials: Vec<_> = self.set.runs.keys().copied().collect();
        let inputs = positions.iter().map(|position| serials[*position]).collect();
        let rewrites = rewrites.iter().copied().collect();
        assert!(self.set.compact(CompactionPlan { inputs, rewrites }));
    }

    /// Removes unneeded files, and waits until that is done. Returns their number.
    fn release(&mut self, listed: &[RunUid]) -> usize {
        let count = self.set.release(listed);
        while self.set.release(listed) > 0 {
            std::thread::yield_now();
        }
        count
    }

    fn take(&mut self, id: u64) -> BodyPointer {
        let found = self.set.find(id).unwrap().expect("the record is there");
        self.set.take(&found).unwrap()
    }
}
