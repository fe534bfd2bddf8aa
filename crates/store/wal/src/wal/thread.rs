//! The log thread: writes and syncs all waiting operations as one group, then calls the callbacks.
//!
//! While writes overlap, it hands the group to `overlap` instead, and goes on with the next one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::overlap::Overlap;
use super::queue::{Op, Wake};
use super::shared::{ROOM_RETRY_EVERY, Shared};
use super::writer::{Room, Writer};
use super::{Done, SyncPolicy};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::simulated::reached;
use beanpole_system::worker::{Signal, Worker, disk_time};

/// When the log is idle for so long, a mark is written, which proves that the last group was
/// synced. A mark takes an fsync of its own, so an earlier one would double the writes of a quiet queue.
const IDLE_MARK_AFTER: Duration = Duration::from_millis(500);

/// The interval at which the durable sequence is raised, if nothing else raises it.
const DURABLE_SEQUENCE_EVERY: Duration = Duration::from_secs(1);

/// How long entries that are not [lasting](super::Payload::is_lasting) may wait for a sync. Longer
/// than a client needs for its next command, which would have to wait for this sync and its own.
const PASSING_UNSYNCED_MAX: Duration = Duration::from_millis(100);

/// Starts the thread that writes with `writer`.
pub(super) fn start(shared: Arc<Shared>, writer: Writer) -> Result<Worker, StorageError> {
    let dir = shared.dir.clone();
    let run = async move {
        let mut log = Log::new(shared.clone(), writer);
        let mut guard = PanicGuard { shared: &shared, is_armed: true };
        let result = log.run().await;
        guard.is_armed = false;
        if let Err(error) = result {
            shared.queue.fail();
            // The callbacks of the failed group are dropped and never called. `NoRoom` is no
            // failure: the log was closed while it waited for free space.
            if !matches!(error, StorageError { fault: Fault::NoRoom { .. }, .. }) {
                (shared.fatal)(error);
            }
        }
    };
    let spawned = Worker::start("log", run);
    spawned.context(Part::Log, "start a thread for", &dir)
}

/// Reports a panic of the thread as fatal. Otherwise the log would stop silently.
struct PanicGuard<'a> {
    shared: &'a Shared,
    is_armed: bool,
}

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if self.is_armed {
            self.shared.fail(Part::Log.fault(&self.shared.dir, Fault::NoWriter));
        }
    }
}

struct Log {
    shared: Arc<Shared>,
    writer: Writer,
    overlap: Overlap,
    /// The callbacks of the group that is being written.
    dones: Vec<Done>,
    group: Group,
    /// The ticket of the last operation that was begun.
    ticket: u64,
    /// Whether a mark was written after the last group.
    is_marked: bool,
    synced_at: Duration,
    /// When the oldest unsynced record was written; `None` if all are synced.
    unsynced_since: Option<Duration>,
    durable_sequence_at: Duration,
}

/// The work that the group requires after it is written. A flag is set after its record was pushed,
/// because waiting for room finishes the group before it.
#[derive(Clone, Copy, Default)]
struct Group {
    /// Whether it has operations. It stays open for more while it waits for its turn to overlap.
    is_open: bool,
    has_vote: bool,
    has_purge: bool,
    /// Whether a part of it must be synced before it is acknowledged.
    is_lasting: bool,
    /// Whether [`Wal::sync`](super::Wal::sync) was called.
    must_sync: bool,
}

impl Log {
    fn new(shared: Arc<Shared>, writer: Writer) -> Self {
        let now = (shared.options.now)();
        Self {
            overlap: Overlap::new(Arc::clone(&shared)),
            shared,
            writer,
            dones: Vec::new(),
            group: Group::default(),
            ticket: 0,
            is_marked: true,
            synced_at: now,
            unsynced_since: None,
            durable_sequence_at: now,
        }
    }

    async fn run(&mut self) -> Result<(), StorageError> {
        let (mut ops, mut note) = (Vec::new(), None);
        loop {
            let wake = self.shared.queue.take(&mut ops, &mut note, self.wait_max()).await;
            self.acknowledge_overlapping()?;
            match wake {
                Wake::Ops => self.add_to_group(&mut ops, note.take()).await?,
                Wake::Nothing => {}
                Wake::Stop => return self.finish().await,
            }
            if self.group.is_open && !self.try_overlap() {
                self.finish_group(self.ticket).await?;
            }
            self.catch_up().await?;
        }
    }

    /// How long to wait for operations before other work is due.
    fn wait_max(&self) -> Option<Duration> {
        let now = || (self.shared.options.now)();
        let mut wait = None;
        let mut at_most = |limit: Duration| wait = Some(wait.map_or(limit, |was| limit.min(was)));
        if self.shared.full.load(Ordering::Relaxed) {
            at_most(ROOM_RETRY_EVERY);
        }
        if let Some(due) = self.group.is_lasting.then(|| self.overlap.next_at()).flatten() {
            at_most(due.saturating_sub(now()));
        }
        if !self.writer.is_synced() {
            if let Some(due) = self.sync_due_at() {
                at_most(due.saturating_sub(now()));
            }
            return wait;
        }
        if !self.is_marked && self.overlap.is_idle() {
            at_most((self.synced_at + IDLE_MARK_AFTER).saturating_sub(now()));
        }
        if self.can_raise_durable_sequence() {
            at_most((self.durable_sequence_at + DURABLE_SEQUENCE_EVERY).saturating_sub(now()));
        }
        wait
    }

    async fn add_to_group(
        &mut self,
        ops: &mut Vec<Op>,
        note: Option<Bytes>,
    ) -> Result<(), StorageError> {
        self.is_marked = false;
        if let Some(note) = note {
            self.until_room(|writer| writer.push_note(&note)).await?;
        }
        for op in ops.drain(..) {
            self.ticket += 1;
            self.write_op(op).await?;
        }
        self.group.is_open = true;
        Ok(())
    }

    /// Begins an overlapping write of the group, or leaves it open until its turn. Returns false if
    /// this thread has to write it.
    fn try_overlap(&mut self) -> bool {
        let Group { has_vote, must_sync, is_lasting, .. } = self.group;
        if has_vote || must_sync || self.overlap.gap().is_none() || !self.writer.can_detach() {
            return false;
        }
        if !is_lasting {
            // It needs no sync, so the page cache is faster, as soon as that may be used.
            return !self.overlap.is_idle();
        }
        if self.overlap.next_at().is_none_or(|due| due > (self.shared.options.now)()) {
            return true;
        }
        self.overlap.begin(&mut self.writer, self.ticket, &mut self.dones);
        self.group = Group::default();
        true
    }

    fn acknowledge_overlapping(&mut self) -> Result<(), StorageError> {
        if !self.overlap.is_idle() && self.overlap.acknowledge(&mut self.writer)? {
            self.synced_at = (self.shared.options.now)();
        }
        Ok(())
    }

    /// Waits until all overlapping writes are acknowledged.
    async fn drain(&mut self) -> Result<(), StorageError> {
        self.acknowledge_overlapping()?;
        while !self.overlap.is_idle() {
            self.shared.write_ended.wait(None).await;
            self.acknowledge_overlapping()?;
        }
        Ok(())
    }

    async fn write_op(&mut self, op: Op) -> Result<(), StorageError> {
        match op {
            Op::Append { entries, done } => {
                for (id, payload) in &entries {
                    self.until_room(|writer| writer.push_entry(*id, &**payload)).await?;
                    self.group.is_lasting |= payload.is_lasting();
                }
                self.dones.push(done);
            }
            Op::Vote { vote, done } => {
                self.until_room(|writer| writer.push_vote(&vote)).await?;
                self.group.has_vote |= done.is_some();
                self.dones.extend(done);
            }
            Op::Sync { done } => {
                self.group.must_sync = true;
                self.dones.push(done);
            }
            Op::Truncate { last } => {
                self.until_room(|writer| writer.push_truncate(last)).await?;
                self.group.is_lasting = true;
            }
            Op::Purge { upto } => {
                self.until_room(|writer| writer.push_purge(upto)).await?;
                (self.group.has_purge, self.group.is_lasting) = (true, true);
            }
        }
        Ok(())
    }

    /// Pushes a record, and waits for free space if the disk is full. Returns `Fault::NoRoom` if the
    /// log was closed meanwhile.
    async fn until_room(
        &mut self,
        mut push: impl FnMut(&mut Writer) -> Result<Room, StorageError>,
    ) -> Result<(), StorageError> {
        loop {
            match push(&mut self.writer)? {
                Room::Taken => break,
                Room::Busy => {
                    self.drain().await?;
                    continue;
                }
                Room::Missing => {}
            }
            // The operations before this one need not wait.
            self.finish_group(self.ticket.saturating_sub(1)).await?;
            if self.shared.queue.is_stopped() {
                return Err(Part::Log.fault(&self.shared.dir, Fault::NoRoom { action: "write" }));
            }
            reached("log waited for disk space");
            self.shared.stalled.store(true, Ordering::Relaxed);
            self.shared.queue.wait_for_nudge(ROOM_RETRY_EVERY).await;
            // A purge that waits behind this record cannot be written yet, but the segments that it
            // frees can be recycled.
            self.writer.recycle()?;
        }
        self.shared.stalled.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Makes the group durable and calls its callbacks.
    async fn finish_group(&mut self, ticket: u64) -> Result<(), StorageError> {
        if planted::is(Bug::AckBeforeWrite) {
            self.dones.drain(..).for_each(|done| done());
            Signal::default().wait(Some(Duration::from_millis(50))).await;
        }
        self.drain().await?;
        let group = std::mem::take(&mut self.group);
        if group.is_lasting && self.overlap.gap().is_some() {
            self.writer.pad();
        }
        self.writer.write()?;
        self.writer.update_index(ticket);
        if !self.writer.is_synced() {
            self.unsynced_since.get_or_insert_with(|| (self.shared.options.now)());
        }
        let is_awaited = group.is_lasting && self.sync_policy() == SyncPolicy::Always;
        if group.has_vote || group.must_sync || is_awaited || self.is_sync_due() {
            self.sync().await?;
        }
        if group.has_vote {
            // If a lost vote went unnoticed, this member could vote twice in a term. The durable sequence
            // makes recovery notice it, even if the vote was the last record.
            disk_time().await;
            self.raise_durable_sequence()?;
        }
        for done in self.dones.drain(..) {
            done();
        }
        if group.has_purge {
            self.writer.recycle()?;
        }
        Ok(())
    }

    fn sync_policy(&self) -> SyncPolicy {
        match planted::is(Bug::AckBeforeSync) {
            true => SyncPolicy::Every(Duration::from_secs(1)),
            false => self.shared.options.sync,
        }
    }

    fn is_sync_due(&self) -> bool {
        self.sync_due_at().is_some_and(|due| (self.shared.options.now)() >= due)
    }

    /// When to sync records that no caller waits for; `None` if never.
    fn sync_due_at(&self) -> Option<Duration> {
        match self.sync_policy() {
            SyncPolicy::Always => Some(self.unsynced_since? + PASSING_UNSYNCED_MAX),
            SyncPolicy::Every(interval) => Some(self.synced_at + interval),
            SyncPolicy::Never => None,
        }
    }

    /// Does other work that is due.
    async fn catch_up(&mut self) -> Result<(), StorageError> {
        let gap = self.overlap.gap();
        let gap_nanos = gap.map_or(0, |gap| gap.as_nanos() as u64);
        self.shared.overlap_gap_nanos.store(gap_nanos, Ordering::Relaxed);
        self.writer.prepare_next(gap.is_some());
        if !self.writer.is_synced() {
            if self.is_sync_due() {
                self.sync().await?;
            }
            return Ok(());
        }
        let now = (self.shared.options.now)();
        if !self.is_marked && self.overlap.is_idle() && now >= self.synced_at + IDLE_MARK_AFTER {
            self.mark().await?;
        }
        if now >= self.durable_sequence_at + DURABLE_SEQUENCE_EVERY
            && self.can_raise_durable_sequence()
        {
            if gap.is_none() && self.overlap.is_idle() {
                return self.raise_durable_sequence();
            }
            self.overlap.begin_manifest(&mut self.writer);
            self.durable_sequence_at = now;
        }
        Ok(())
    }

    fn can_raise_durable_sequence(&self) -> bool {
        self.writer.is_durable_sequence_behind() && self.overlap.can_begin_manifest(&self.writer)
    }

    async fn mark(&mut self) -> Result<(), StorageError> {
        self.is_marked = true;
        self.writer.push_mark();
        if self.overlap.gap().is_some() {
            if self.writer.can_detach() {
                self.overlap.begin(&mut self.writer, self.ticket, &mut self.dones);
                return Ok(());
            }
            self.writer.pad();
        }
        self.writer.write()?;
        self.writer.update_index(self.ticket);
        self.sync().await
    }

    async fn sync(&mut self) -> Result<(), StorageError> {
        let begun = (self.shared.options.now)();
        let is_needed = !self.writer.is_synced();
        if is_needed {
            disk_time().await;
        }
        self.writer.sync()?;
        (self.synced_at, self.unsynced_since) = ((self.shared.options.now)(), None);
        let time = self.synced_at.saturating_sub(begun);
        self.shared.sync_times.add(time);
        if is_needed {
            self.overlap.synced_alone(time);
        }
        Ok(())
    }

    fn raise_durable_sequence(&mut self) -> Result<(), StorageError> {
        self.writer.write_manifest()?;
        self.durable_sequence_at = (self.shared.options.now)();
        Ok(())
    }

    /// Syncs the log before it is closed.
    async fn finish(&mut self) -> Result<(), StorageError> {
        self.drain().await?;
        if self.group.is_open {
            self.finish_group(self.ticket).await?;
        }
        let noted = match self.shared.queue.take_note() {
            Some(note) if self.writer.push_note(&note)? == Room::Taken => self.writer.write(),
            _ => Ok(()),
        };
        self.writer.sync()?;
        noted?;
        self.raise_durable_sequence()
    }
}
