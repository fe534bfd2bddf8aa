//! One row of a list of tubes: a tube, or a pool with the sums of its tubes.

use std::collections::{BTreeMap, BTreeSet};

use super::visible::Visible;
use beanpole_protocol::admin::{PoolView, TubeHold, TubeSort, TubeStatus};
use beanpole_protocol::{TubeName, TubePattern};
use beanpole_queue::{Hold, LogicalTime, Queue, TubeId, TubeStats};
use beanpole_raft::TubeTimes;

/// When the longest wait among the tubes of each pool began.
pub(super) type PoolWaits = BTreeMap<TubeName, LogicalTime>;

/// Which rows a list has.
pub(super) struct Listing<'a> {
    pub(super) pattern: &'a TubePattern,
    /// A pattern in lower case, which a name must also match in any case.
    pub(super) caseless: Option<TubePattern>,
    pub(super) visible: &'a Visible,
    pools: Option<&'a PoolView>,
    /// The pools that can have tubes which the caller may not see. Their visible tubes are listed as ordinary ones.
    hidden_pools: BTreeSet<TubeName>,
    pub(super) pool_waits: PoolWaits,
}

pub(super) struct TubeRow {
    pub(super) stats: TubeStats,
    waits_since: Option<LogicalTime>,
    /// The statistics are those of a whole pool.
    is_sum: bool,
    pool: Option<TubeName>,
    pool_tubes: Option<u64>,
    hold: Option<Hold>,
}

impl<'a> Listing<'a> {
    pub(super) fn new(
        queue: &Queue,
        pattern: &'a TubePattern,
        visible: &'a Visible,
        pools: Option<&'a PoolView>,
    ) -> Self {
        Self {
            pattern,
            caseless: None,
            visible,
            pools,
            hidden_pools: visible.hidden_pools(queue),
            pool_waits: PoolWaits::new(),
        }
    }

    /// Whether a row can have the sums of a pool.
    pub(super) fn has_sums(&self, queue: &Queue) -> bool {
        self.pools == Some(&PoolView::Folded)
            && queue
                .has_rule(|rules| rules.pool().is_some_and(|it| self.pattern.matches(it.as_str())))
    }

    /// The number of rows, if the queue knows it without visiting them.
    pub(super) fn known_length(&self, queue: &Queue) -> Option<u64> {
        let is_all = self.pattern.as_str() == "*" && self.caseless.is_none();
        match self.pools {
            _ if !is_all || *self.visible != Visible::All => None,
            None => Some(queue.tube_count()),
            Some(PoolView::Folded) => Some(queue.tube_count() - queue.pooled_tube_count()),
            Some(PoolView::TubesOf(_)) => None,
        }
    }

    /// Whether a tube has a row of its own. This costs much less than the row.
    pub(super) fn has_row(&self, queue: &Queue, name: &TubeName, id: TubeId) -> bool {
        let (text, pool) = (name.as_str(), || self.pool_of(queue, name, id).map(TubeName::as_str));
        self.pattern.matches(text)
            && self.caseless.as_ref().is_none_or(|it| it.matches(&text.to_ascii_lowercase()))
            && self.visible.has(text)
            && match self.pools {
                None => true,
                Some(PoolView::Folded) => !pool().is_some_and(|pool| self.pattern.matches(pool)),
                Some(PoolView::TubesOf(wanted)) => pool() == Some(wanted),
            }
    }

    /// The row of a tube that [has one](Self::has_row).
    pub(super) fn row(
        &self,
        queue: &Queue,
        name: &TubeName,
        id: TubeId,
        now: LogicalTime,
    ) -> TubeRow {
        let pool = self.pool_of(queue, name, id);
        let pool_tubes = queue.pool_size(id).filter(|_| !self.hidden_pools.contains(name));
        let sums = match (self.pools, pool) {
            (Some(PoolView::Folded), None) if pool_tubes.is_some() => queue.pool_stats(id, now),
            _ => None,
        };
        let is_sum = sums.is_some();
        let mut stats = sums.unwrap_or_else(|| queue.stats_of_tube(id, now));
        if is_sum && stats.current_jobs_ready > 0 {
            let longest = self.pool_waits.get(name).map(|since| now.since(*since));
            stats.head_wait = stats.head_wait.max(longest);
        }
        let waits_since = stats.head_wait.map(|wait| now.before(wait));
        let hold = hold_of(queue, id, &stats);
        TubeRow { stats, waits_since, is_sum, pool: pool.cloned(), pool_tubes, hold }
    }

    fn pool_of<'q>(&self, queue: &'q Queue, name: &TubeName, id: TubeId) -> Option<&'q TubeName> {
        queue.pool_of(id).filter(|pool| *pool != name && !self.hidden_pools.contains(*pool))
    }
}

impl TubeRow {
    /// The value by which it is sorted.
    pub(super) fn value(&self, sort: TubeSort) -> u64 {
        match sort {
            TubeSort::Name => 0,
            // Not the wait itself, which would grow past the cursor between two pages.
            TubeSort::Wait => self.waits_since.map_or(0, |since| u64::MAX - since.0),
            TubeSort::Ready => self.stats.current_jobs_ready,
            TubeSort::Buried => self.stats.current_jobs_buried,
            TubeSort::Bytes => self.stats.bytes.unwrap_or(0),
        }
    }

    pub(super) fn into_status(
        self,
        queue: &Queue,
        times: &TubeTimes,
        now: LogicalTime,
    ) -> TubeStatus {
        let Self { stats, is_sum, pool, pool_tubes, hold, .. } = self;
        let activity = if is_sum { TubeTimes::of_pool } else { TubeTimes::of_tube };
        TubeStatus {
            rules: queue.pattern_of(&stats.name).map(ToString::to_string),
            is_dead_letter: queue.is_dead_letter_tube(&stats.name),
            activity: activity(times, &stats.name, now),
            held: hold.map(|hold| TubeHold {
                rule: hold.rule.as_str().to_owned(),
                is_of_pool: hold.is_of_pool,
            }),
            pool: pool.map(String::from),
            pool_tubes,
            wait: stats.head_wait.map_or(0, |wait| wait.as_secs()),
            name: stats.name.into(),
            ready: stats.current_jobs_ready,
            reserved: stats.current_jobs_reserved,
            delayed: stats.current_jobs_delayed,
            buried: stats.current_jobs_buried,
            bytes: stats.bytes,
            created: stats.total_jobs,
            deleted: stats.cmd_delete,
            using: stats.current_using,
            watching: stats.current_watching,
            waiting: stats.current_waiting,
            pause: stats.pause_time_left,
        }
    }
}

/// What holds back the tube's ready jobs. A limit that is reached holds nothing back if there are none.
pub(super) fn hold_of(queue: &Queue, id: TubeId, stats: &TubeStats) -> Option<Hold> {
    (stats.current_jobs_ready > 0).then(|| queue.hold(id)).flatten()
}
