//! Admission control for puts: decides whether there is memory for another job, and queues the connections that wait.
//!
//! When job memory is full, only puts are affected. They wait in order of arrival, each blocking its connection, while
//! jobs are evicted to run files. If that frees no memory for a while, puts are refused at once until some is free.
//!
//! Puts at other members are not admitted here, and can take all memory as soon as it is freed. So that they cannot
//! starve this member's clients, a part of what eviction frees is a [`Credit`] for the puts that wait here.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use beanpole_protocol::Reply;
use parking_lot::Mutex;

use super::facts::MemberFacts;
use super::refusals::{Refusals, Spell};
use super::wake::Wake;
use beanpole_raft::StorageGauges;
use beanpole_system::memory::Memory;
use beanpole_system::periodic;

/// If a put has waited this long, while no other was admitted and no job is being evicted, all puts are refused.
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(500);

/// A put is refused after this many periods of [`WAIT_MAX`] in a row in which eviction has freed nothing: 10 s.
const WAITS_MAX: u32 = 20;

/// A put may use the credit after waiting this long, so a flooding connection gets little of it.
const CREDIT_AFTER: Duration = Duration::from_millis(100);

/// The part of the evicted bytes that becomes credit: 1/8. All members together must admit less than is evicted.
const CREDIT_PART: u64 = 8;

/// The most credit, as a part of the job memory: 1/32, which is less than makes the log wait.
const CREDIT_MAX_PART: u64 = 32;

/// How long a put waits while another member is short of memory.
pub(crate) const SLOWDOWN: Duration = Duration::from_millis(20);

/// The overhead charged for a job in addition to its body, bytes, until the queue accounts for it.
const JOB_BYTES: u64 = 512;

/// After refusals, puts are accepted again when this fraction of the job memory is free: 1/32.
const RESUME_PART: u64 = 32;

/// How often to check whether puts are accepted again.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How many connections are woken at a time when memory is freed. Each may have many puts.
const WOKEN_MAX: usize = 16;

/// Decides which puts are accepted.
pub(crate) struct Admission {
    memory: Arc<Memory>,
    /// Connections whose puts wait, in order of arrival.
    parked: Mutex<VecDeque<Arc<Wake>>>,
    /// A put has timed out, so all are refused until enough memory is free or eviction resumes. Holds
    /// [`Memory::evicted`] at that time.
    refuses_since: Mutex<Option<u64>>,
    credit: Mutex<Credit>,
    /// How many puts were admitted.
    admitted: AtomicU64,
    /// Puts that were refused because job memory is full.
    without_memory: Refusals,
    /// Puts that were refused because connection memory is full.
    without_connection_memory: Refusals,
    /// Puts that were refused because the disk is full.
    without_disk: Refusals,
}

/// How much waiting puts may exceed the job memory.
#[derive(Debug, Default)]
struct Credit {
    /// Negative after a large put, which could otherwise wait forever.
    bytes: i64,
    /// [`Memory::evicted`] when `bytes` was last raised.
    evicted: u64,
}

/// How long a put has waited.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PutWait {
    /// When the current period of [`WAIT_MAX`] began, as uptime.
    pub(crate) since: Duration,
    /// How many puts had been admitted then.
    admitted: u64,
    /// [`Memory::evicted`] then.
    evicted: u64,
    /// The number of periods in a row before it in which eviction has freed nothing.
    stalled: u32,
}

/// Whether a put may go into the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PutVerdict {
    /// It may.
    Admitted,
    /// It has to wait for [`SLOWDOWN`], because another member is short of memory, or until its disk space is allocated.
    TooEarly,
    /// It has to wait for memory.
    Waits,
    /// It gets this reply.
    Refused(Reply),
}

impl Admission {
    /// Accepts puts as long as `memory` has capacity for jobs.
    pub(crate) fn new(memory: Arc<Memory>) -> Self {
        Self {
            memory,
            parked: Mutex::default(),
            refuses_since: Mutex::default(),
            credit: Mutex::default(),
            admitted: AtomicU64::new(0),
            without_memory: Refusals::default(),
            without_connection_memory: Refusals::default(),
            without_disk: Refusals::default(),
        }
    }

    /// Decides whether there is memory for a put with a body of `body_bytes` that has waited for `waited`.
    pub(crate) fn admit_put(&self, body_bytes: usize, waited: Duration) -> PutVerdict {
        if self.memory.is_pressed() && waited < SLOWDOWN {
            return PutVerdict::TooEarly;
        }
        let room = self.memory.jobs_room();
        if self.still_refuses(room) {
            return PutVerdict::Refused(Reply::OutOfMemory);
        }
        let bytes = JOB_BYTES + body_bytes as u64;
        if room >= bytes || waited >= CREDIT_AFTER && self.spend_credit(bytes) {
            self.admitted.fetch_add(1, Ordering::Relaxed);
            return PutVerdict::Admitted;
        }
        match self.memory.has_cold() {
            true => PutVerdict::Waits,
            false => PutVerdict::Refused(Reply::OutOfMemory),
        }
    }

    /// Whether all puts are refused for lack of job memory.
    pub(super) fn has_given_up(&self) -> bool {
        self.still_refuses(self.memory.jobs_room())
    }

    fn still_refuses(&self, room: u64) -> bool {
        let mut since = self.refuses_since.lock();
        since.take_if(|evicted| {
            room >= self.memory.jobs_limit() / RESUME_PART || *evicted != self.memory.evicted()
        });
        since.is_some()
    }

    /// Takes `bytes` of the credit. Returns false if there is none, or if no eviction is under way to repay it.
    fn spend_credit(&self, bytes: u64) -> bool {
        let (mut credit, evicted) = (self.credit.lock(), self.memory.evicted());
        let earned = (evicted - std::mem::replace(&mut credit.evicted, evicted)) / CREDIT_PART;
        let most =
            self.memory.scarcity.scale(self.memory.jobs_limit() / CREDIT_MAX_PART).cast_signed();
        credit.bytes = credit.bytes.saturating_add_unsigned(earned).min(most);
        let has_credit = credit.bytes > 0 && self.is_evicting();
        if has_credit {
            credit.bytes -= bytes.cast_signed();
        }
        has_credit
    }

    fn is_evicting(&self) -> bool {
        self.memory.sealed.used() > 0
    }

    /// Queues a connection whose put waits, to be woken when memory is freed.
    pub(crate) fn park(&self, connection: &Arc<Wake>) {
        if !connection.park() {
            return;
        }
        let mut parked = self.parked.lock();
        parked.push_back(Arc::clone(connection));
        self.memory.set_waiting(parked.len());
    }

    /// Starts the wait of a put. Here and below, `now` is the uptime.
    pub(crate) fn begin_wait(&self, now: Duration) -> PutWait {
        let (admitted, evicted) = (self.admitted.load(Ordering::Relaxed), self.memory.evicted());
        PutWait { since: now, admitted, evicted, stalled: 0 }
    }

    /// Starts or continues the wait of a put. Returns `None` if it has waited too long.
    pub(crate) fn wait_on(&self, now: Duration, wait: Option<PutWait>) -> Option<PutWait> {
        let begun = self.begin_wait(now);
        let wait = wait.unwrap_or(begun);
        if now.saturating_sub(wait.since) < WAIT_MAX {
            return Some(wait);
        }
        if wait.evicted != begun.evicted {
            return Some(begun);
        }
        let (stalled, is_overtaken) = (wait.stalled + 1, wait.admitted != begun.admitted);
        // One large put can exhaust scarce memory, and its eviction begins only after its commit.
        let expects_eviction = self.is_evicting() || self.memory.is_exhausted();
        if stalled < WAITS_MAX && (is_overtaken || expects_eviction) {
            return Some(PutWait { stalled, ..begun });
        }
        if !is_overtaken {
            self.give_up();
        }
        self.refuse_for_memory(now);
        None
    }

    /// Refuses all puts until enough memory is free, or eviction resumes.
    fn give_up(&self) {
        *self.refuses_since.lock() = Some(self.memory.evicted());
        self.wake(usize::MAX);
    }

    /// Records that a put is refused because job memory is full.
    pub(super) fn refuse_for_memory(&self, now: Duration) {
        if !self.without_memory.count(now) {
            return;
        }
        let (tables, limit) = (self.memory.tables(), self.memory.jobs_limit());
        match tables > self.memory.tables_limit() {
            true => tracing::warn!(
                tables,
                limit,
                "tubes, sessions and watches take up most of the memory for jobs: puts are refused \
                 until there are fewer, or a larger budget (--memory)"
            ),
            false if self.memory.is_exhausted() => tracing::warn!(
                "little memory is available, and no jobs can be evicted to disk: puts are refused. \
                 Check the disk, and free memory on this host"
            ),
            false => tracing::warn!(
                used = limit - self.memory.jobs_room(),
                limit,
                "job memory is full, and no jobs can be evicted to disk: puts are refused. Add \
                 workers, or raise --memory"
            ),
        }
    }

    /// Records that a put is refused because connection memory is full.
    pub(crate) fn refuse_for_connections(&self, now: Duration) {
        if self.without_connection_memory.count(now) {
            let (used, limit) = (self.memory.connections.used(), self.memory.connections.limit);
            tracing::warn!(
                used,
                limit,
                "connection memory is full: puts with large bodies are refused. Close clients, or \
                 raise --memory"
            );
        }
    }

    /// Records that a put is refused because the disk is full.
    pub(super) fn refuse_for_disk(&self, now: Duration, storage: &StorageGauges) {
        if !self.without_disk.count(now) {
            return;
        }
        if storage.quorum_allowance().has_refused() {
            tracing::warn!(
                "the disks of other members are nearly full, and a quorum needs them: puts are refused, and other \
                 commands still work. Free disk space there"
            );
        } else {
            let (free, kept) = storage.free_and_kept_bytes();
            tracing::warn!(
                free,
                kept,
                "the disk is nearly full: puts are refused, and other commands still work. Free \
                 disk space"
            );
        }
    }

    /// How many puts were refused since the start, by reason.
    pub(crate) fn refused(&self) -> [(&'static str, u64); 3] {
        self.by_reason().map(|(reason, refusals)| (reason, refusals.total()))
    }

    /// The ongoing periods of refusals, by reason.
    pub(crate) fn spells(&self) -> impl Iterator<Item = (&'static str, Spell)> {
        self.by_reason()
            .into_iter()
            .filter_map(|(reason, refusals)| Some((reason, refusals.spell()?)))
    }

    /// The reasons for which puts were refused since this uptime.
    pub(crate) fn reasons_since(&self, uptime: Duration) -> impl Iterator<Item = &'static str> {
        self.by_reason()
            .into_iter()
            .filter(move |(_, it)| it.has_any_since(uptime))
            .map(|(reason, _)| reason)
    }

    fn by_reason(&self) -> [(&'static str, &Refusals); 3] {
        [
            ("memory", &self.without_memory),
            ("connection memory", &self.without_connection_memory),
            ("disk", &self.without_disk),
        ]
    }

    /// Wakes waiting connections when memory is freed, and logs when puts are accepted again. Never completes.
    pub(crate) async fn run(&self, facts: &MemberFacts) {
        let mut check = std::pin::pin!(periodic::next(CHECK_INTERVAL));
        let mut evicted = 0;
        loop {
            tokio::select! {
                () = self.memory.freed() => {
                    let before = std::mem::replace(&mut evicted, self.memory.evicted());
                    if self.memory.jobs_room() >= JOB_BYTES || evicted != before {
                        self.wake(WOKEN_MAX);
                    }
                }
                () = &mut check => {
                    check.set(periodic::next(CHECK_INTERVAL));
                    self.tell_of_ends(facts);
                }
            }
        }
    }

    fn tell_of_ends(&self, facts: &MemberFacts) {
        let has_memory = self.memory.jobs_room() >= self.memory.jobs_limit() / RESUME_PART;
        let can_connect = !self.memory.connections.is_over();
        let has_disk = facts.storage.has_room() && !facts.storage.quorum_allowance().is_used_up();
        for (refusals, has_room, what) in [
            (&self.without_memory, has_memory, "job memory is available again"),
            (&self.without_connection_memory, can_connect, "connection memory is available again"),
            (&self.without_disk, has_disk, "disk space is available again"),
        ] {
            if let Some(spell) = refusals.end(facts.uptime(), has_room) {
                let (refused, seconds) = (spell.count, spell.duration().as_secs());
                tracing::info!(refused, seconds, "{what}: puts are accepted");
            }
        }
    }

    fn wake(&self, count: usize) {
        let mut parked = self.parked.lock();
        let count = count.min(parked.len());
        let woken: Vec<_> = parked.drain(..count).collect();
        self.memory.set_waiting(parked.len());
        drop(parked);
        woken.iter().for_each(|connection| connection.unpark());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_system::memory::BUDGET_FLOOR_BYTES;

    const NOT_YET: Duration = Duration::ZERO;

    fn full(has_disk: bool) -> (Arc<Memory>, Admission) {
        let memory = Arc::new(Memory::new(BUDGET_FLOOR_BYTES, has_disk));
        memory.hot.set(memory.jobs_limit());
        (Arc::clone(&memory), Admission::new(memory))
    }

    #[test]
    fn puts_wait_where_jobs_can_become_cold_and_are_refused_where_not() {
        assert_eq!(full(true).1.admit_put(10, NOT_YET), PutVerdict::Waits);
        assert_eq!(full(false).1.admit_put(10, NOT_YET), PutVerdict::Refused(Reply::OutOfMemory));
    }

    #[test]
    fn after_waiting_in_vain_puts_are_refused_until_there_is_some_room() {
        let (memory, admission) = full(true);
        admission.give_up();
        let resumed = memory.jobs_limit() / RESUME_PART;
        memory.hot.set(memory.jobs_limit() - resumed + 1);
        assert_eq!(admission.admit_put(10, NOT_YET), PutVerdict::Refused(Reply::OutOfMemory));
        memory.hot.set(memory.jobs_limit() - resumed);
        assert_eq!(
            (admission.admit_put(10, NOT_YET), admission.admitted.load(Ordering::Relaxed)),
            (PutVerdict::Admitted, 1)
        );
        memory.hot.set(memory.jobs_limit());
        assert_eq!(admission.admit_put(10, NOT_YET), PutVerdict::Waits);
    }

    /// The disk has written `bytes`, and puts at another member have taken their place.
    fn evict(memory: &Memory, bytes: u64) {
        memory.sealed.add(bytes + 1);
        memory.set_sealed(1);
    }

    /// For how many periods a put waits, up to 100, if `each` runs in every one.
    fn periods_waited(admission: &Admission, each: impl Fn()) -> u32 {
        let mut wait = admission.wait_on(NOT_YET, None);
        let is_refused = |period: &u32| {
            each();
            wait = admission.wait_on(WAIT_MAX * *period, wait);
            wait.is_none()
        };
        (1..100).find(is_refused).unwrap_or(100)
    }

    #[test]
    fn a_put_is_refused_only_if_the_disk_makes_no_progress() {
        let (memory, admission) = full(true);
        assert_eq!(periods_waited(&admission, || {}), 1, "nothing can be evicted");
        assert_eq!(admission.admit_put(1, NOT_YET), PutVerdict::Refused(Reply::OutOfMemory));
        assert_eq!(periods_waited(&admission, || evict(&memory, 1000)), 100);
        assert_eq!(admission.admit_put(1, NOT_YET), PutVerdict::Waits);
        assert_eq!(periods_waited(&admission, || {}), WAITS_MAX, "the disk hangs");
    }

    #[test]
    fn waiting_puts_get_a_bounded_part_of_what_is_evicted() {
        let (memory, admission) = full(true);
        let admitted = |waited| {
            (0..).take_while(|_| admission.admit_put(0, waited) == PutVerdict::Admitted).count()
                as u64
        };
        assert_eq!(admitted(CREDIT_AFTER), 0);
        evict(&memory, 3 * JOB_BYTES * CREDIT_PART);
        assert_eq!((admitted(NOT_YET), admitted(CREDIT_AFTER)), (0, 3));
        evict(&memory, 1 << 40);
        assert_eq!(
            admitted(CREDIT_AFTER),
            (memory.jobs_limit() / CREDIT_MAX_PART).div_ceil(JOB_BYTES)
        );
    }

    #[test]
    fn puts_slow_down_for_another_member_and_are_not_refused() {
        let memory = Arc::new(Memory::new(BUDGET_FLOOR_BYTES, true));
        let admission = Admission::new(Arc::clone(&memory));
        memory.set_pressed(true);
        assert_eq!(admission.admit_put(10, NOT_YET), PutVerdict::TooEarly);
        assert_eq!(admission.admit_put(10, SLOWDOWN), PutVerdict::Admitted);
        memory.set_pressed(false);
        assert_eq!(admission.admit_put(10, NOT_YET), PutVerdict::Admitted);
    }

    #[test]
    fn puts_on_their_way_into_the_queue_count() {
        let memory = Arc::new(Memory::new(BUDGET_FLOOR_BYTES, true));
        let admission = Admission::new(Arc::clone(&memory));
        memory.queued.set(memory.jobs_limit() - JOB_BYTES - 10);
        assert_eq!(admission.admit_put(10, NOT_YET), PutVerdict::Admitted);
        assert_eq!(admission.admit_put(11, NOT_YET), PutVerdict::Waits);
    }
}
