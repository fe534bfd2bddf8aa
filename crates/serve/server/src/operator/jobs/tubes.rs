//! Tells operators about tubes and workers, from this member's own copy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use tokio::time::sleep;

use crate::operator::state::{Operator, SLICE_PAUSE, page_length};
use crate::operator::tube_row::{Listing, PoolWaits, TubeRow, hold_of};
use crate::operator::visible::Visible;
use beanpole_protocol::admin::{
    HeldJob, MESSAGE_BYTES_MAX, PAGE_MAX, PAUSED_NAMES_MAX, PoolView, Reply, TubeSort, TubeStatus,
    TubesPage, TubesRequest, WAITS_MAX, WorkerStatus, WorkersPage,
};
use beanpole_protocol::{TubeName, TubePattern};
use beanpole_queue::{Hold, LogicalTime, Peer, Queue, SessionId, TubeId, TubeStats, Worker};
use beanpole_raft::Refusal;

/// How many tubes or sessions are read in one go, while clients wait.
const SLICE: usize = 512;

/// How many rows of a list are made in one go, which takes about 2 ms. With fewer, a sorted list would mostly pause.
const SLICE_ROWS: usize = 2048;

/// How many tubes are read in one go for metrics.
const SLICE_TUBES: usize = 256;

/// How long the waits of pools are reused. Finding them reads all tubes.
const POOL_WAITS_KEPT: Duration = Duration::from_secs(2);

/// How many workers are told in one go.
const WORKERS_SLICE: usize = 16;

/// Room for workers in a message, bytes.
const WORKERS_BYTES_MAX: usize = MESSAGE_BYTES_MAX as usize - 1024;

/// The place of a tube in a list: the largest value first, then by name.
type Rank = (Reverse<u64>, TubeName);

impl Operator {
    /// Tells how tubes are.
    pub(in crate::operator) async fn tubes(
        &self,
        request: &TubesRequest,
        visible: &Visible,
    ) -> Result<Reply, Refusal> {
        let folded =
            request.ignores_case.then(|| pattern_of(&request.pattern.to_ascii_lowercase()));
        let folded = folded.transpose()?;
        let pattern = pattern_of(if folded.is_some() { "*" } else { &request.pattern })?;
        let length = page_length(request.limit);
        let after = request.after.as_deref().map(rank_of).transpose()?;
        let mut listing = self
            .member
            .read(|queue, _| Listing::new(queue, &pattern, visible, request.pools.as_ref()));
        listing.caseless = folded;
        let (mut matching, mut paused) = (0, Vec::new());
        if after.is_none() {
            (matching, paused) = self.totals(&listing).await;
        }
        if self.member.read(|queue, _| listing.has_sums(queue)) {
            listing.pool_waits = self.pool_waits().await;
        }
        // Only names have an index. One for another order would have to be updated by every put and reserve.
        let (behind, most) = match request.sort {
            TubeSort::Name => (after.as_ref().map(|(_, name)| name.clone()), length + 1),
            _ => (None, usize::MAX),
        };
        // One more than a page tells whether there is another.
        let mut page: BTreeMap<Rank, TubeRow> = BTreeMap::new();
        self.each_tube_named(&listing, behind, most, |queue, name, id, now| {
            let tube = listing.row(queue, name, id, now);
            let rank = (Reverse(tube.value(request.sort)), name.clone());
            let end = page.last_key_value().filter(|_| page.len() > length);
            if after.as_ref() < Some(&rank) && end.is_none_or(|(end, _)| rank < *end) {
                page.insert(rank, tube);
            }
            if page.len() > length + 1 {
                page.pop_last();
            }
        })
        .await;
        let last = page.keys().nth(length - 1).filter(|_| page.len() > length);
        let next = last.map(|(Reverse(value), name)| format!("{value}:{name}"));
        let rows = page.into_values().take(length);
        let mut tubes: Vec<_> = self.member.read(|queue, now| {
            self.member
                .tube_times(|times| rows.map(|row| row.into_status(queue, times, now)).collect())
        });
        if tubes.is_empty() && after.is_none() && request.pools == Some(PoolView::Folded) {
            tubes.extend(self.dropped_tube(&listing));
        }
        Ok(Reply::Tubes(TubesPage { tubes, matching, paused, next }))
    }

    /// The number of rows of a list, and its first paused patterns and tubes.
    async fn totals(&self, listing: &Listing<'_>) -> (u64, Vec<String>) {
        let mut paused = BTreeSet::new();
        let mut note_pause = |queue: &Queue, id, now| {
            let TubeStats { name, pause_time_left, .. } = queue.stats_of_tube(id, now);
            if pause_time_left > 0 && listing.has_row(queue, &name, id) {
                paused.insert(name);
            }
            if paused.len() > PAUSED_NAMES_MAX {
                paused.pop_last();
            }
            paused.len() < PAUSED_NAMES_MAX
        };
        let known = self.member.read(|queue, now| {
            let ids = queue.paused_tubes();
            let length = listing.known_length(queue).filter(|_| ids.len() <= SLICE)?;
            ids.iter().for_each(|id| _ = note_pause(queue, *id, now));
            Some(length)
        });
        let (mut length, mut has_room) = (known.unwrap_or(0), true);
        if known.is_none() {
            self.each_tube_named(listing, None, usize::MAX, |queue, _, id, now| {
                length += 1;
                if has_room && queue.paused_tubes().contains(&id) {
                    has_room = note_pause(queue, id, now);
                }
            })
            .await;
        }
        self.member.read(|queue, now| {
            let patterns = queue.pattern_pauses().patterns(now);
            let is_shown = *listing.visible == Visible::All;
            let patterns = patterns.filter(|it| is_shown && it.overlaps(listing.pattern));
            let all = patterns.map(ToString::to_string).chain(paused.into_iter().map(String::from));
            (length, all.take(PAUSED_NAMES_MAX).collect())
        })
    }

    /// The queue knows only the wait of the tube whose turn is next, which hides one that is far behind.
    pub(in crate::operator) async fn pool_waits(&self) -> PoolWaits {
        let (cached, expiry) = self.cached_pool_waits.lock().clone();
        if self.member.now() < expiry {
            return cached;
        }
        let (mut waits, mut last) = (PoolWaits::new(), None);
        let slice = |queue: &Queue, now: LogicalTime| {
            let before = last;
            for (id, tube) in queue.tubes_behind(before, now).take(SLICE) {
                last = Some(id);
                if let Some((pool, wait)) = queue.pool_of(id).zip(tube.head_wait)
                    && waits.get(pool).is_none_or(|since| now.before(wait) < *since)
                {
                    waits.insert(pool.clone(), now.before(wait));
                }
            }
            last != before
        };
        self.read_in_slices(slice).await;
        *self.cached_pool_waits.lock() = (waits.clone(), self.member.now().after(POOL_WAITS_KEPT));
        waits
    }

    /// The activity of a tube that does not exist at the moment, as is usual for one whose workers keep up.
    fn dropped_tube(&self, listing: &Listing<'_>) -> Option<TubeStatus> {
        let name = listing.pattern.name().filter(|name| listing.visible.has(name.as_str()))?;
        let now = self.member.now();
        let activity = self.member.tube_times(|times| times.of_tube(&name, now))?;
        Some(TubeStatus { activity: Some(activity), ..TubeStatus::empty(name.into()) })
    }

    /// Calls `each` for at most `most` tubes that have a row, by name, behind one of them. Clients are served between
    /// slices.
    pub(in crate::operator) async fn each_tube_named(
        &self,
        listing: &Listing<'_>,
        mut behind: Option<TubeName>,
        mut most: usize,
        mut each: impl FnMut(&Queue, &TubeName, TubeId, LogicalTime) + Send,
    ) {
        let slice = |queue: &Queue, now| {
            let tubes: Vec<_> =
                queue.tubes_named(listing.pattern, behind.as_ref()).take(SLICE_ROWS).collect();
            let rows = tubes.iter().filter(|(name, id)| listing.has_row(queue, name, *id));
            for (name, id) in rows.take(most) {
                each(queue, name, *id, now);
                most -= 1;
            }
            behind = tubes.last().map(|(name, _)| (*name).clone());
            tubes.len() == SLICE_ROWS && most > 0
        };
        self.read_in_slices(slice).await;
    }

    /// Reads the statistics of all tubes in slices, so that clients are served meanwhile.
    pub(crate) async fn each_tube(&self, mut slice: impl FnMut(&[(Option<Hold>, TubeStats)])) {
        let mut last = None;
        loop {
            let mut tubes = Vec::new();
            self.member.read(|queue, now| {
                for (id, stats) in queue.tubes_behind(last, now).take(SLICE_TUBES) {
                    last = Some(id);
                    tubes.push((hold_of(queue, id, &stats), stats));
                }
            });
            if tubes.is_empty() {
                return;
            }
            slice(&tubes);
            sleep(SLICE_PAUSE).await;
        }
    }

    /// The tubes that `dead_letter` rules name.
    pub(crate) fn dead_letter_tubes(&self) -> BTreeSet<TubeName> {
        self.member.read(|queue, _| queue.dead_letter_tubes().cloned().collect())
    }

    /// The tubes whose next ready job has waited longest. Dead letters do not wait for a worker.
    pub(in crate::operator) async fn longest_waits(&self, visible: &Visible) -> Reply {
        let dead_letter = self.dead_letter_tubes();
        let is_shown = |name: &TubeName| visible.has(name.as_str()) && !dead_letter.contains(name);
        let mut longest = BinaryHeap::new();
        self.each_tube(|tubes| {
            for (_, tube) in tubes.iter().filter(|(_, tube)| is_shown(&tube.name)) {
                let Some(wait) = tube.head_wait else { continue };
                longest.push((Reverse(wait.as_secs()), tube.name.to_string()));
                if longest.len() > WAITS_MAX {
                    longest.pop();
                }
            }
        })
        .await;
        let tubes = longest.into_iter().map(|(Reverse(wait), name)| (name, wait)).collect();
        Reply::Waits { tubes }
    }

    /// Tells which connections reserve jobs: those that have held one for the longest time.
    pub(in crate::operator) async fn workers(&self, visible: &Visible) -> Reply {
        let (mut longest, mut count, mut last) = (BTreeSet::new(), 0, None);
        let slice = |queue: &Queue, now| {
            let is_shown =
                |id| *visible == Visible::All || visible_worker(queue, id, visible).is_some();
            let mut read = 0;
            for (id, held) in queue.workers_behind(last, now).take(SLICE) {
                (last, read) = (Some(id), read + 1);
                let Some(held) = held.filter(|_| is_shown(id)) else { continue };
                count += 1;
                longest.insert((Reverse(held), id));
                if longest.len() > PAGE_MAX {
                    longest.pop_last();
                }
            }
            read == SLICE
        };
        self.read_in_slices(slice).await;
        let ids: Vec<SessionId> = longest.into_iter().map(|(_, id)| id).collect();
        let workers = self.statuses_of(&ids, visible).await;
        let left_out = count - workers.len() as u64;
        Reply::Workers(WorkersPage { workers, left_out })
    }

    /// The first of these workers, as many as fit into a message.
    async fn statuses_of(&self, ids: &[SessionId], visible: &Visible) -> Vec<WorkerStatus> {
        let (mut workers, mut bytes) = (Vec::new(), 0);
        for ids in ids.chunks(WORKERS_SLICE) {
            let found: Vec<_> = self.member.read(|queue, now| {
                let found =
                    ids.iter().filter_map(|id| Some((*id, visible_worker(queue, *id, visible)?)));
                found.map(|(id, worker)| self.worker_status(queue, id, worker, now)).collect()
            });
            for worker in found {
                bytes += serde_json::to_vec(&worker).map_or(0, |json| json.len() + 1);
                if bytes > WORKERS_BYTES_MAX {
                    return workers;
                }
                workers.push(worker);
            }
            sleep(SLICE_PAUSE).await;
        }
        workers
    }

    fn worker_status(
        &self,
        queue: &Queue,
        id: SessionId,
        worker: Worker,
        now: LogicalTime,
    ) -> WorkerStatus {
        let name = self.worker_name(id, &worker);
        let held_for =
            worker.held.iter().filter_map(|(job, ..)| queue.find_job(*job)?.held(now)).max();
        let overdue = worker
            .held
            .iter()
            .filter_map(|(id, ..)| queue.find_job(*id)?.is_overdue().then_some(id.0))
            .collect();
        let held = worker.held.into_iter().map(|(job, tube, deadline)| HeldJob {
            id: job.0,
            tube: tube.into(),
            time_left: deadline.since(now).as_secs(),
        });
        WorkerStatus {
            name,
            token: worker.peer.as_ref().and_then(Peer::name).map(str::to_owned),
            is_waiting: worker.is_waiting,
            tubes: worker.tubes.into_iter().map(String::from).collect(),
            held: held.collect(),
            held_count: worker.held_count,
            held_for: held_for.map(|time| time.as_secs()),
            overdue,
        }
    }

    /// What people call a session: its connection, with its address. Before level 3, only its own member knows that.
    pub(in crate::operator) fn worker_name(&self, id: SessionId, worker: &Worker) -> String {
        let Some(SessionId { member, incarnation, connection: number }) = worker.connection else {
            return format!("session {} without a connection", id.connection.0);
        };
        let ours = self.server.session(number);
        let is_here = (member, incarnation) == (ours.member, ours.incarnation);
        let local =
            self.server.clients.find(number).filter(|_| is_here).map(|client| client.peer());
        let peer = worker.peer.as_ref().and_then(Peer::address).map(|it| it.to_string()).or(local);
        let from = peer.map_or(String::new(), |peer| format!(" from {peer}"));
        format!("member {}, connection {}{from}", member.0, number.0)
    }
}

/// A worker without its hidden tubes and jobs; `None` if it is gone, or nothing else is left.
fn visible_worker(queue: &Queue, id: SessionId, visible: &Visible) -> Option<Worker> {
    let mut worker = queue.worker(id)?;
    if *visible == Visible::All {
        return Some(worker);
    }
    worker.tubes.retain(|tube| visible.has(tube.as_str()));
    worker.held.retain(|(_, tube, _)| visible.has(tube.as_str()));
    worker.held_count = worker.held.len() as u64;
    (worker.tubes.len() + worker.held.len() > 0).then_some(worker)
}

/// The pattern of a request; an empty one matches all tubes.
fn pattern_of(text: &str) -> Result<TubePattern, Refusal> {
    let text = if text.is_empty() { "*" } else { text };
    TubePattern::new(text).map_err(|error| Refusal::Request(error.to_string()))
}

/// Reads `next` of a page.
fn rank_of(text: &str) -> Result<Rank, Refusal> {
    let rank = text.split_once(':').and_then(|(value, name)| {
        Some((Reverse(value.parse().ok()?), TubeName::new(name.as_bytes()).ok()?))
    });
    rank.ok_or_else(|| {
        Refusal::Request(format!(
            "invalid cursor `{text}`: expected the `next` value of a page of tubes"
        ))
    })
}
