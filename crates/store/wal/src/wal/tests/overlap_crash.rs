//! Power failures at every moment of overlapping writes, which end in a random order. Among them are new segments,
//! updates of `hard` and purges.

use std::collections::VecDeque;

use super::super::lanes::Write;
use super::super::recovery::recover;
use super::super::shared::Shared;
use super::super::shared::Spare;
use super::super::writer::{Receipt, Room, Writer};
use super::crash::{check_survivor, crashes};
use super::stepper::{Change, Model, no_background, recover_all, remove_spares, script};
use super::*;
use crate::background::ZeroFill;
use beanpole_system::disk::DiskFile;
use beanpole_testing::random::Random;

const SEGMENT_BYTES: u64 = 40 << 10;

/// With more writes in flight, most would be confirmed only at the end of a short script.
const FLIGHTS_MAX: usize = 3;

/// A detached write.
struct Flight {
    stage: Stage,
    receipt: Receipt,
    /// The number of changes up to its end, if it acknowledges any.
    count: usize,
}

enum Stage {
    Held(Write),
    Written(Arc<dyn DiskFile>),
    Durable,
}

/// Makes changes like the log thread and its lanes, without threads.
struct Overlapper {
    shared: Arc<Shared>,
    changes: Vec<Change>,
    writer: Writer,
    random: Random,
    flights: VecDeque<Flight>,
    acknowledged: usize,
    /// Whether heads wait for the seal, as they must.
    holds_heads: bool,
}

impl Overlapper {
    /// Returns the number of changes that were acknowledged before the disk failed.
    fn run(disk: &SimDisk, changes: &[Change], seed: u64, holds_heads: bool) -> usize {
        let bytes = SEGMENT_BYTES;
        let options =
            WalOptions { segment_bytes_first: bytes, segment_bytes_max: bytes, ..small_options() };
        let (disk, fatal) = (Arc::new(disk.clone()), Arc::new(|_| ()));
        let shared = Arc::new(Shared::new(disk, &dir(), options, no_background(), fatal));
        let Ok((writer, _)) = recover(&shared) else { return 0 };
        let mut log = Self {
            shared,
            changes: changes.to_vec(),
            writer,
            random: Random(seed),
            flights: VecDeque::new(),
            acknowledged: 0,
            holds_heads,
        };
        let made = (1..).zip(changes).try_for_each(|(count, change)| log.make(change, count));
        made.and_then(|()| log.write_alone(changes.len()));
        log.acknowledged
    }

    fn make(&mut self, change: &Change, count: usize) -> Option<()> {
        self.prepare_next()?;
        while self.flights.len() > FLIGHTS_MAX {
            self.sync_any()?;
        }
        while self.push(change, count as u64).ok()? == Room::Busy {
            self.sync_any()?;
        }
        match self.random.below(4) {
            0 => return Some(()),
            1 => (0..3).try_for_each(|_| self.sync_any())?,
            _ => {}
        }
        if !self.writer.can_detach() {
            return self.write_alone(count);
        }
        match self.writer.detach_with_rollover(count as u64) {
            None => {
                let (write, receipt) = self.writer.detach(count as u64);
                self.flights.push_back(Flight { stage: begin(&write)?, receipt, count });
            }
            Some([(last, receipt), (head, head_receipt)]) => {
                self.flights.push_back(Flight { stage: begin(&last)?, receipt, count });
                let stage = if self.holds_heads { Stage::Held(head) } else { begin(&head)? };
                self.flights.push_back(Flight { stage, receipt: head_receipt, count: 0 });
            }
        }
        if self.random.below(5) == 0 { self.begin_manifest() } else { Some(()) }
    }

    /// Fills a spare like the background writer, and has it named.
    fn prepare_next(&mut self) -> Option<()> {
        if self.shared.spare_bytes() == 0 {
            let path = self.shared.spare_path(true);
            let draft = ZeroFill::run_now(&self.shared.disk, dir().join("blank-0"), SEGMENT_BYTES);
            let file = draft.ok()?.rename(&path).ok()?;
            self.shared.offer_spare(Spare::new(path, SEGMENT_BYTES, true, file));
        }
        self.writer.prepare_next(true);
        Some(())
    }

    fn push(&mut self, change: &Change, ticket: u64) -> Result<Room, StorageError> {
        match change {
            Change::Entry(id, bytes) => {
                self.writer.push_entry(*id, &payload(id.term, id.index, *bytes))
            }
            Change::Vote(vote) => self.writer.push_vote(vote),
            Change::Truncate(last) => {
                self.shared.index.lock().cut(ticket, *last);
                self.writer.push_truncate(*last)
            }
            Change::Purge(upto) => self.writer.push_purge(*upto),
        }
    }

    fn begin_manifest(&mut self) -> Option<()> {
        if self.writer.can_detach_manifest() {
            let (write, receipt) = self.writer.detach_manifest();
            self.flights.push_back(Flight { stage: begin(&write)?, receipt, count: 0 });
        }
        Some(())
    }

    fn sync_any(&mut self) -> Option<()> {
        if self.flights.is_empty() {
            return Some(());
        }
        let chosen = self.random.index(self.flights.len());
        if let Stage::Written(file) = &self.flights[chosen].stage {
            file.sync_data().ok()?;
            self.flights[chosen].stage = Stage::Durable;
        }
        let is_durable = |flight: &mut Flight| matches!(flight.stage, Stage::Durable);
        while let Some(flight) = self.flights.pop_front_if(is_durable) {
            self.acknowledge(flight.count);
            self.writer.confirm(flight.receipt).ok()?;
        }
        if let Some(flight) = self.flights.front_mut()
            && let Stage::Held(write) = &flight.stage
        {
            flight.stage = begin(write)?;
        }
        if self.writer.have_segments_changed() { self.begin_manifest() } else { Some(()) }
    }

    /// Shows the purges among the first `count` changes to the index, which makes their segments recyclable.
    fn acknowledge(&mut self, count: usize) {
        for change in self.changes.iter().take(count).skip(self.acknowledged) {
            if let Change::Purge(upto) = change {
                self.shared.index.lock().purge(*upto);
            }
        }
        self.acknowledged = self.acknowledged.max(count);
    }

    fn write_alone(&mut self, count: usize) -> Option<()> {
        while !self.flights.is_empty() {
            self.sync_any()?;
        }
        self.writer.pad();
        self.writer.write().and_then(|()| self.writer.sync()).ok()?;
        self.writer.update_index(count as u64);
        self.acknowledge(count);
        Some(())
    }
}

fn begin(write: &Write) -> Option<Stage> {
    let file = write.file.open_direct(&write.path).ok()?;
    write.blocks.write_to(&*file).ok()?;
    Some(Stage::Written(file))
}

/// Random changes, a purge of all their entries, and enough further ones for the next segment.
fn script_with_purge(seed: u64) -> Vec<Change> {
    let (mut changes, mut model) = (script(seed, 16), Model::default());
    changes.iter().for_each(|change| model.apply(change));
    let next = model.next();
    changes.extend([Change::Entry(id(99, next), 40), Change::Purge(id(99, next))]);
    changes.extend((next + 1..next + 13).map(|index| Change::Entry(id(99, index), 40)));
    changes
}

/// The disk after a power failure at each moment of a script, and the number of changes that were acknowledged.
fn failures(
    changes: &[Change],
    seed: u64,
    holds_heads: bool,
) -> impl Iterator<Item = (u64, SimDisk, usize)> {
    (15..).map_while(move |power| {
        let disk = SimDisk::new();
        disk.power_off_after(power);
        let acknowledged = Overlapper::run(&disk, changes, seed, holds_heads);
        (acknowledged < changes.len()).then_some((power, disk, acknowledged))
    })
}

/// Whether a segment has records, but no head.
fn has_records_before_a_head(disk: &SimDisk) -> bool {
    disk.list(&dir()).unwrap_or_default().iter().any(|name| {
        let Some(number) = segment::number_after("log-", name) else { return false };
        let bytes = disk.bytes(&dir().join(name)).unwrap();
        let has_number = |at: usize| bytes[at..at + 8] == number.to_le_bytes();
        !has_number(40) && has_number(4096 + 16)
    })
}

/// Proves that the test below can fail.
#[test]
fn a_head_that_does_not_wait_for_the_seal_makes_a_log_unreadable() {
    let changes = script_with_purge(600);
    let is_refused = |(_, disk, _)| recover_all(&SimDisk::crash(&disk, Crash::LoseAll)).is_err();
    assert!(failures(&changes, 0, false).any(is_refused));
}

#[test]
fn nothing_acknowledged_is_lost_whenever_the_power_fails() {
    let (mut overtaken, mut headless, mut recycled) = (0, 0, 0);
    for seed in 0..3 {
        let changes = script_with_purge(600 + seed);
        for (power, disk, acknowledged) in failures(&changes, seed, true) {
            // A small group is in its first sectors, and the rest is padding.
            let is_distinct = |crash: &Crash| !matches!(crash, Crash::Torn { sectors: 3.., .. });
            for crash in crashes(&disk, power).into_iter().filter(is_distinct) {
                let what = ("seed", seed, "power", power, crash);
                check_survivor(&disk.crash(crash), &changes, acknowledged, &what);
            }
            // On a full disk, recovery must erase the later groups in place.
            let full = disk.crash(Crash::LoseAll);
            full.create_dir(&dir()).unwrap();
            headless += u32::from(has_records_before_a_head(&full));
            recycled +=
                u32::from(acknowledged > 0 && disk.kill().bytes(&dir().join("log-1")).is_none());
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
    assert!(headless > 10, "a group was durable before its head in only {headless} crashes");
    assert!(recycled > 10, "a segment was recycled before only {recycled} crashes");
}
