//! The log as openraft's storage: all entries in the write-ahead log, recent ones also in memory.
//!
//! An append adds the entries to the recent ones, where readers find them at once, and queues them
//! for the log thread, which encodes, writes and syncs them. When the recent entries exceed their
//! share of memory, the oldest that are synced and applied are dropped, and readers go to the
//! write-ahead log on another thread. Without a data directory, the recent entries are the whole log.
//!
//! Nothing here may block: openraft calls from its one core task.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::encoding::{self, EntryPayload};
use super::entry_sizes::{EntrySizes, entry_bytes};
use super::logged_credentials::LoggedCredentials;
use super::placeholders;
use super::types::{Entry, LogId, Payload, TypeConfig, Vote};
use beanpole_coordination::clock::LogicalClock;
use beanpole_coordination::elections::Ballot;
use beanpole_datadir::{LogFound, codec};
use beanpole_system::clock::since_boot;
use beanpole_system::offload::{self, LARGE_BYTES};
use beanpole_system::simulated::{Event, observe};
use beanpole_wal::wal::{EntryId, Wal};

/// The most memory for recent entries that could be dropped, bytes.
const RECENT_BYTES_MAX: u64 = 8 << 20;

/// They also get no more than this part of the log's share of memory. Not all of it: where there
/// are other members, the bytes that are sent take as much again.
const RECENT_PART: u64 = 2;

/// How many times as much memory entries get that are not applied, within the same part of the
/// share.
const UNAPPLIED_FACTOR: u64 = 4;

/// Without a data directory, the log is cut each time that it has grown by this many bytes. A timer would
/// not bound it, because its size would depend on how fast clients write.
const CUT_BYTES: u64 = 4 << 20;

/// The most that one read takes from the write-ahead log, bytes. It returns at least one entry.
const READ_BYTES_MAX: usize = 2 << 20;

/// The most entries and bytes that may wait for the disk. The log thread's queue blocks at twice as many operations.
const UNSYNCED_ENTRIES_MAX: u64 = 4096;
const UNSYNCED_BYTES_MAX: u64 = 20 << 20;

/// A handle to the log. Clones share it.
#[derive(Clone)]
pub(super) struct LogStore {
    shared: Arc<Shared>,
}

struct Shared {
    wal: Option<Arc<Wal>>,
    clock: Arc<LogicalClock>,
    recent_bytes_max: usize,
    /// The same with entries that are not applied.
    unapplied_bytes_max: usize,
    /// In an `Arc` of its own for the callbacks of the log thread. They must not hold `wal`:
    /// dropping it joins that thread.
    state: Arc<Mutex<State>>,
    applied: AtomicU64,
    appended_bytes: AtomicU64,
    cut_due: Notify,
    /// Other members get entries from this one, or soon will: each is synced before anybody is told.
    syncs_all: AtomicBool,
    credentials: LoggedCredentials,
}

#[derive(Default)]
struct State {
    vote: Option<Vote>,
    is_saving_vote: bool,
    /// How long saving the last vote has taken.
    saving_time: Duration,
    purged: Option<LogId>,
    last: Option<LogId>,
    recent: VecDeque<Recent>,
    recent_bytes: usize,
    sizes: EntrySizes,
    synced: u64,
    /// The number of truncations. A sync that began before the last one does not count for entries
    /// after it.
    truncations: u64,
    /// The lowest index that this process has appended.
    first_appended: Option<u64>,
}

struct Recent {
    entry: Entry,
    bytes: usize,
}

impl LogStore {
    /// The log that was `found`, with `memory_bytes` as its share of memory.
    pub(super) fn new(found: &LogFound, clock: Arc<LogicalClock>, memory_bytes: u64) -> Self {
        let part = memory_bytes / RECENT_PART;
        let recent = RECENT_BYTES_MAX.min(part);
        let unapplied = part.min(recent * UNAPPLIED_FACTOR);
        let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
        let state = State {
            vote: found.vote.map(encoding::raft_vote),
            purged: found.purged.map(encoding::log_id),
            last: found.last.map(encoding::log_id),
            synced: found.last.map_or(0, |last| last.index),
            ..State::default()
        };
        Self {
            shared: Arc::new(Shared {
                wal: found.wal.clone(),
                clock,
                recent_bytes_max: size(recent),
                unapplied_bytes_max: size(unapplied),
                state: Arc::new(Mutex::new(state)),
                applied: AtomicU64::new(0),
                appended_bytes: AtomicU64::new(0),
                cut_due: Notify::new(),
                syncs_all: AtomicBool::new(false),
                credentials: LoggedCredentials::default(),
            }),
        }
    }

    /// Whether a vote is waiting for the disk. openraft handles no request meanwhile.
    pub(super) fn is_saving_vote(&self) -> bool {
        self.shared.state.lock().is_saving_vote
    }

    /// The last vote that is saved.
    pub(super) fn vote(&self) -> Option<Vote> {
        self.shared.state.lock().vote
    }

    pub(super) fn ballot(&self) -> Ballot {
        let state = self.shared.state.lock();
        let term = state.vote.map_or(0, |vote| vote.leader_id.term);
        Ballot { term, saving_time: state.saving_time, is_saving: state.is_saving_vote }
    }

    /// The memory of all entries appended since the process started, bytes.
    pub(super) fn appended_bytes(&self) -> u64 {
        self.shared.appended_bytes.load(Ordering::Relaxed)
    }

    /// Without a data directory, completes each time that the log has grown by [`CUT_BYTES`].
    pub(super) async fn cut_due(&self) {
        self.shared.cut_due.notified().await;
    }

    /// The last entry on disk.
    pub(super) fn synced_index(&self) -> u64 {
        self.shared.state.lock().synced
    }

    /// The size of the large entries after `index` that are in memory.
    pub(super) fn large_bytes_after(&self, index: u64) -> usize {
        let state = self.shared.state.lock();
        let later = state.recent.iter().rev().take_while(|it| it.entry.log_id.index > index);
        later.map(|recent| recent.bytes).filter(|bytes| *bytes >= LARGE_BYTES).sum()
    }

    /// True if so much waits for the disk that more would block the main thread, or exceed the log's share of memory.
    pub(super) fn is_backed_up(&self) -> bool {
        let state = self.shared.state.lock();
        let entries = state.last.map_or(0, |last| last.index).saturating_sub(state.synced);
        // A single entry may be of any size.
        let is_large = entries > 1 && state.sizes.after(state.synced + 1) > UNSYNCED_BYTES_MAX;
        entries >= UNSYNCED_ENTRIES_MAX || is_large
    }

    /// The size of the entries after `index` that this process has appended, and has not both synced and applied.
    pub(super) fn bytes_after(&self, index: u64) -> u64 {
        self.shared.state.lock().sizes.after(index)
    }

    /// The last entry, on disk or not.
    pub(super) fn last_index(&self) -> u64 {
        self.shared.state.lock().last.map_or(0, |last| last.index)
    }

    /// The current term.
    pub(super) fn term(&self) -> u64 {
        self.ballot().term
    }

    /// Whether the vote is for another member than `own`.
    pub(super) fn follows_another(&self, own: u64) -> bool {
        self.shared.state.lock().vote.is_some_and(|vote| vote.leader_id.node_id != own)
    }

    /// The last entry, even if it is purged.
    pub(super) fn last_id(&self) -> Option<LogId> {
        let state = self.shared.state.lock();
        state.last.or(state.purged)
    }

    /// The term and the index of the last entry.
    pub(super) fn end(&self) -> (u64, u64) {
        self.last_id().map_or((0, 0), |id| (id.leader_id.term, id.index))
    }

    /// True if the entry `index` and all after it are in memory.
    pub(super) fn is_recent(&self, index: u64) -> bool {
        let state = self.shared.state.lock();
        let first = state.recent.front().map(|recent| recent.entry.log_id.index);
        first.or(state.last.map(|last| last.index + 1)).is_none_or(|first| first <= index)
    }

    /// See [`Wal::overlap_gap`].
    pub(super) fn overlap_gap(&self) -> Option<Duration> {
        self.shared.wal.as_ref()?.overlap_gap()
    }

    pub(super) fn waits_for_room(&self) -> bool {
        self.shared.wal.as_ref().is_some_and(|wal| wal.state().stalled)
    }

    /// From here on each entry is synced before anybody is told. Completes when all earlier ones are on
    /// disk too, so that no other member can get one that this member could still lose.
    pub(super) async fn sync_all(&self) -> io::Result<()> {
        self.shared.syncs_all.store(true, Ordering::Relaxed);
        let Some(wal) = &self.shared.wal else { return Ok(()) };
        let (done, synced) = oneshot::channel();
        wal.sync(Box::new(move || _ = done.send(())));
        synced.await.map_err(|_| io::Error::other("the log writer thread has stopped"))
    }

    /// Notes that entries up to `index` are applied, and can be dropped from memory.
    pub(super) fn applied(&self, index: u64) {
        self.shared.applied.store(index, Ordering::Relaxed);
    }

    /// The tokens as of the last entry.
    pub(super) fn credentials(&self) -> &LoggedCredentials {
        &self.shared.credentials
    }

    /// Gives [`Self::credentials`] the next of its unread entries. Returns false if there were none.
    pub(super) async fn read_credentials(&self) -> io::Result<bool> {
        let (start, end) = self.bounds(&self.credentials().unread());
        let entries = self.read(start, end).await?;
        entries.iter().for_each(|entry| self.credentials().read(entry));
        Ok(start < end)
    }

    /// The memory of the recent entries, bytes.
    pub(super) fn recent_bytes(&self) -> usize {
        self.shared.state.lock().recent_bytes
    }

    /// The entries of `range`, which are read a few at a time.
    pub(super) fn entries<R: RangeBounds<u64>>(
        &self,
        range: R,
    ) -> impl Stream<Item = io::Result<Entry>> + Send + use<R> {
        let (start, end) = self.bounds(&range);
        let reads = stream::try_unfold((self.clone(), start), move |(store, at)| async move {
            if at >= end {
                return Ok(None);
            }
            let entries = store.read(at, end).await?;
            if entries.is_empty() {
                return Err(io::Error::other(format!("entry {at} was removed while it was read")));
            }
            let next = at + entries.len() as u64;
            Ok(Some((stream::iter(entries).map(Ok), (store, next))))
        });
        reads.try_flatten()
    }

    /// The first entries of `start..end`; none if the first has been truncated or purged. Entries that are not in
    /// memory are read on another thread.
    async fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        loop {
            let truncations = {
                let state = self.shared.state.lock();
                if let Some(entries) = state.in_memory(start, end) {
                    return Ok(entries);
                }
                state.truncations
            };
            let Some(read) = self.shared.wal.as_deref().map(Wal::reader) else {
                return Ok(Vec::new());
            };
            let entries = match offload::blocking(move || read(start, end, READ_BYTES_MAX)).await {
                Ok(records) => decode(records).await,
                Err(error) => Err(io::Error::other(error)),
            };
            // A truncation may have replaced the entries under that thread, and a purge makes it fail.
            let state = self.shared.state.lock();
            if state.truncations == truncations && (entries.is_ok() || !state.is_purged(start)) {
                return entries;
            }
        }
    }

    /// `range` as a half-open range, within what the log has.
    fn bounds(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let start = match range.start_bound() {
            Bound::Included(&start) => start,
            Bound::Excluded(&before) => before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&last) => last + 1,
            Bound::Excluded(&end) => end,
            Bound::Unbounded => u64::MAX,
        };
        let state = self.shared.state.lock();
        let first = state.purged.map_or(0, |purged| purged.index + 1);
        let after_last = state.last.map_or(0, |last| last.index + 1);
        (start.max(first), end.min(after_last))
    }
}

impl State {
    fn is_purged(&self, index: u64) -> bool {
        self.purged.is_some_and(|purged| index <= purged.index)
    }

    /// The entries of `start..end`; `None` if the first is only on disk.
    fn in_memory(&self, start: u64, end: u64) -> Option<Vec<Entry>> {
        if start >= end || self.is_purged(start) || self.last.is_none_or(|last| last.index < start)
        {
            return Some(Vec::new());
        }
        let first = self.recent.front()?.entry.log_id.index;
        if start < first {
            return None;
        }
        let index = |at: u64| usize::try_from(at - first).unwrap_or(usize::MAX);
        let range = index(start).min(self.recent.len())..index(end).min(self.recent.len());
        Some(self.recent.range(range).map(|recent| recent.entry.clone()).collect())
    }

    fn push(&mut self, entry: Entry, bytes: usize) {
        if let Some(last) = self.last {
            assert_eq!(entry.log_id.index, last.index + 1, "the log has no holes");
        }
        self.last = Some(entry.log_id);
        let index = entry.log_id.index;
        self.first_appended = Some(self.first_appended.unwrap_or(index).min(index));
        self.recent_bytes += bytes;
        self.sizes.push(index, bytes as u64);
        self.recent.push_back(Recent { entry, bytes });
    }

    fn synced_to(&mut self, index: u64, truncations: u64) {
        if truncations == self.truncations {
            self.synced = self.synced.max(index);
        }
    }

    /// Drops the oldest entries up to `index` until at most `bytes_max` are left.
    fn shrink(&mut self, index: u64, bytes_max: usize) {
        while self.recent_bytes > bytes_max
            && let Some(recent) = self.recent.pop_front_if(|it| it.entry.log_id.index <= index)
        {
            self.recent_bytes -= recent.bytes;
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    /// openraft reads several entries here only to find memberships at a start, 64 at a time. That many batches could
    /// exceed the memory, so it gets [`placeholders`] for them.
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, io::Error> {
        let (mut at, end) = self.bounds(&range);
        if end <= at + 1 {
            return self.read(at, end).await;
        }
        let mut entries = Vec::new();
        while at < end {
            let more = self.read(at, end).await?;
            let Some(last) = more.last() else { break };
            at = last.log_id.index + 1;
            entries.extend(more.into_iter().map(placeholders::for_entry));
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let mut entries = self.read(start, end).await?;
        let mut bytes = 0;
        let within = |entry: &Entry| {
            let fits = bytes < READ_BYTES_MAX;
            bytes += entry_bytes(entry);
            fits
        };
        let count = entries.iter().map(within).take_while(|fits| *fits).count();
        entries.truncate(count);
        Ok(entries)
    }

    /// Only for applying, which takes [`placeholders`].
    async fn entries_stream<R>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + Send
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = self.bounds(&range);
        let first_appended = self.shared.state.lock().first_appended;
        let (earlier, own) = placeholders::divide(start..end, first_appended);
        let own = self.entries(own).map_ok(placeholders::for_entry);
        stream::iter(earlier.map(Ok)).chain(own)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let vote = self.shared.state.lock().vote;
        observe(|| {
            let leader = vote.map(|vote| vote.leader_id);
            leader.map_or(Event::FoundVote(0, 0), |it| Event::FoundVote(it.term, it.node_id))
        });
        Ok(vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.shared.state.lock();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last.or(state.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        if let Some(wal) = &self.shared.wal {
            let bytes = Bytes::from(codec::bytes(&encoding::plain_vote(vote)));
            // That the chosen candidate has won promises nothing new, and waiting would slow each election by two fsyncs.
            if self.vote().is_some_and(|saved| saved.leader_id == vote.leader_id) {
                wal.amend_vote(bytes);
            } else {
                let ((done, synced), began) = (oneshot::channel(), since_boot());
                self.shared.state.lock().is_saving_vote = true;
                wal.save_vote(bytes, Box::new(move || _ = done.send(())));
                synced.await.map_err(|_| io::Error::other("the log writer thread has stopped"))?;
                self.shared.state.lock().saving_time = since_boot().saturating_sub(began);
            }
        }
        observe(|| Event::Voted(vote.leader_id.term, vote.leader_id.node_id));
        let mut state = self.shared.state.lock();
        (state.vote, state.is_saving_vote) = (Some(*vote), false);
        Ok(())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let shared = &self.shared;
        let mut records: Vec<(_, Arc<dyn beanpole_wal::wal::Payload>)> = Vec::new();
        let mut state = shared.state.lock();
        let cuts = self.appended_bytes() / CUT_BYTES;
        for entry in entries {
            let bytes = entry_bytes(&entry);
            shared.appended_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            if shared.wal.is_some() {
                let id = encoding::entry_id(&entry.log_id);
                let is_lasting = shared.syncs_all.load(Ordering::Relaxed) || is_lasting(&entry);
                records.push((id, Arc::new(EntryPayload { entry: entry.clone(), is_lasting })));
            }
            shared.credentials.appended(&entry);
            state.push(entry, bytes);
        }
        let last = state.last.map_or(0, |last| last.index);
        let unneeded = shared.applied.load(Ordering::Relaxed).min(state.synced);
        state.sizes.forget_up_to(unneeded);
        let Some(wal) = &shared.wal else {
            state.synced = last;
            drop(state);
            if self.appended_bytes() / CUT_BYTES > cuts {
                shared.cut_due.notify_one();
            }
            callback.io_completed(Ok(()));
            return Ok(());
        };
        state.shrink(unneeded, self.shared.recent_bytes_max);
        // If applying is far behind, it has to read the write-ahead log.
        let synced = state.synced;
        state.shrink(synced, self.shared.unapplied_bytes_max);
        let truncations = state.truncations;
        drop(state);
        if let Some(anchor) = shared.clock.due_anchor() {
            wal.note(codec::bytes(&anchor).into());
        }
        let state = Arc::clone(&shared.state);
        wal.append(
            records,
            Box::new(move || {
                state.lock().synced_to(last, truncations);
                callback.io_completed(Ok(()));
            }),
        );
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let (index, last) =
            (last_log_id.map(|id| id.index), last_log_id.as_ref().map(encoding::entry_id));
        let mut state = self.shared.state.lock();
        if state.last.is_none_or(|last| Some(last.index) <= index) {
            return Ok(());
        }
        while let Some(recent) = state.recent.pop_back_if(|it| Some(it.entry.log_id.index) > index)
        {
            state.recent_bytes -= recent.bytes;
        }
        state.sizes.truncate_after(index.unwrap_or(0));
        state.last = last_log_id.or(state.purged);
        state.synced = state.synced.min(index.unwrap_or(0));
        state.truncations += 1;
        self.shared.credentials.truncated(index.map_or(0, |index| index + 1));
        if let Some(wal) = &self.shared.wal {
            wal.truncate_after(last);
        }
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let mut state = self.shared.state.lock();
        if state.purged.is_some_and(|purged| purged.index >= log_id.index) {
            return Ok(());
        }
        state.purged = Some(log_id);
        if state.last.is_none_or(|last| last.index < log_id.index) {
            state.last = Some(log_id);
        }
        // A durable checkpoint has everything that is purged, even if it was never in this log.
        state.synced = state.synced.max(log_id.index);
        state.shrink(log_id.index, 0);
        state.sizes.forget_up_to(log_id.index);
        if let Some(wal) = &self.shared.wal {
            wal.purge(encoding::entry_id(&log_id));
        }
        Ok(())
    }
}

/// Unless the records are large, this allocates their bodies on the main thread, like those of all other jobs. glibc keeps
/// the freed memory of each thread apart, so bodies from several threads would make a replay exceed the budget.
async fn decode(records: Vec<(EntryId, Bytes)>) -> io::Result<Vec<Entry>> {
    let bytes = records.iter().map(|(_, bytes)| bytes.len()).sum();
    let decode_all = move || {
        let entries = records.iter().map(|(id, bytes)| encoding::decode_entry(*id, bytes));
        entries.collect::<Result<_, _>>().map_err(io::Error::other)
    };
    offload::run(bytes, decode_all).await
}

/// False if a power failure may take the entry back.
fn is_lasting(entry: &Entry) -> bool {
    !matches!(&entry.payload, Payload::Normal(command) if !command.is_lasting())
}
