//! Power failures at every moment of overlapping writes, which end in a random order.

use std::collections::VecDeque;

use super::super::recovery::recover;
use super::super::writer::{Receipt, Room, Writer};
use super::crash::{check_survivor, crashes};
use super::stepper::{Change, recover_all, remove_spares, script, shared};
use super::*;
use beanpole_system::disk::DiskFile;
use beanpole_testing::random::Random;

/// The handle of a group until it is synced, its receipt, and the number of changes up to its end.
type Flight = (Option<Arc<dyn DiskFile>>, Receipt, usize);

/// Makes changes like the log thread and its lanes, without threads.
struct Overlapper {
    writer: Writer,
    random: Random,
    flights: VecDeque<Flight>,
    acknowledged: usize,
}

impl Overlapper {
    /// Returns the number of changes that were acknowledged before the disk failed.
    fn run(disk: &SimDisk, changes: &[Change], seed: u64) -> usize {
        let bytes = 64 << 10;
        let options =
            WalOptions { segment_bytes_first: bytes, segment_bytes_max: bytes, ..small_options() };
        let Ok((writer, _)) = recover(&shared(disk, options)) else { return 0 };
        let mut log =
            Self { writer, random: Random(seed), flights: VecDeque::new(), acknowledged: 0 };
        let made = (1..).zip(changes).try_for_each(|(count, change)| log.make(change, count));
        made.and_then(|()| log.write_alone(changes.len()));
        log.acknowledged
    }

    fn make(&mut self, change: &Change, count: usize) -> Option<()> {
        while self.push(change).ok()? == Room::Busy {
            self.sync_any()?;
        }
        match self.random.below(3) {
            0 => return Some(()),
            1 if !self.flights.is_empty() => self.sync_any()?,
            _ => {}
        }
        if !self.writer.can_detach() {
            return self.write_alone(count);
        }
        let segment = self.writer.segment();
        let file = segment.file.open_direct(&segment.path).ok()?;
        let (blocks, receipt) = self.writer.detach(count as u64);
        blocks.write_to(&*file).ok()?;
        self.flights.push_back((Some(file), receipt, count));
        Some(())
    }

    fn push(&mut self, change: &Change) -> Result<Room, StorageError> {
        match change {
            Change::Entry(id, bytes) => {
                self.writer.push_entry(*id, &payload(id.term, id.index, *bytes))
            }
            Change::Vote(vote) => self.writer.push_vote(vote),
            Change::Truncate(last) => self.writer.push_truncate(*last),
            Change::Purge(upto) => self.writer.push_purge(*upto),
        }
    }

    fn sync_any(&mut self) -> Option<()> {
        let chosen = self.random.index(self.flights.len());
        self.flights[chosen].0.take().map_or(Ok(()), |file| file.sync_data()).ok()?;
        while let Some((_, receipt, count)) = self.flights.pop_front_if(|it| it.0.is_none()) {
            self.writer.confirm(receipt);
            self.acknowledged = count;
        }
        Some(())
    }

    fn write_alone(&mut self, count: usize) -> Option<()> {
        while !self.flights.is_empty() {
            self.sync_any()?;
        }
        self.writer.pad();
        self.writer.write().and_then(|()| self.writer.sync()).ok()?;
        self.acknowledged = count;
        Some(())
    }
}

#[test]
fn nothing_acknowledged_is_lost_whenever_the_power_fails() {
    let mut overtaken = 0;
    for seed in 0..3 {
        let changes = script(600 + seed, 30);
        for power in 15.. {
            let disk = SimDisk::new();
            disk.power_off_after(power);
            let acknowledged = Overlapper::run(&disk, &changes, seed);
            if acknowledged == changes.len() {
                break;
            }
            // A small group is in its first sectors, and the rest is padding.
            let is_distinct = |crash: &Crash| !matches!(crash, Crash::Torn { sectors: 3.., .. });
            for crash in crashes(&disk, power).into_iter().filter(is_distinct) {
                let what = ("seed", seed, "power", power, crash);
                check_survivor(&disk.crash(crash), &changes, acknowledged, &what);
            }
            // On a full disk, recovery must erase the later groups in place.
            let full = disk.crash(Crash::LoseAll);
            full.create_dir(&dir()).unwrap();
            remove_spares(&full);
            let torn_bytes = recover_all(&full.kill()).unwrap().recovered.torn_bytes;
            if torn_bytes > 4096 {
                overtaken += 1;
                full.set_capacity(Some(full.used_bytes()));
                check_survivor(&full, &changes, acknowledged, &("full", seed, power));
                assert_eq!(recover_all(&full).unwrap().recovered.torn_bytes, 0);
            }
        }
    }
    assert!(overtaken > 10, "a later group was durable in only {overtaken} crashes");
}
