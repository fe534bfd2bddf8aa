//! The copy of the state that is evicted, checkpointed and restored while ops go on.

use beanpole_testing::random::Random;

use crate::tests::cold::ColdModel;
use crate::*;

/// Few moves per entry: many continuations from few jobs.
pub(super) const QUOTA: u32 = 6;

/// Keeps outcomes and nothing else.
#[derive(Default)]
struct Outcomes(Vec<(SessionId, Outcome)>);

impl Observer for Outcomes {
    fn before_op(&mut self, _queue: &Queue, _session: SessionId) {}

    fn outcome(&mut self, session: SessionId, outcome: Outcome) {
        self.0.push((session, outcome));
    }
}

/// The copy that is checkpointed while ops go on.
pub(super) struct Checkpointed {
    pub(super) queue: Queue,
    records: Option<Vec<Record>>,
    since: Vec<(Batch, Vec<(SessionId, Outcome)>)>,
    pub(super) restores: u64,
    /// Its cold jobs, and what they were at the freeze.
    pub(super) cold: ColdModel,
    frozen: ColdModel,
    /// How many jobs were cold when they were counted.
    pub(super) evicted: u64,
    /// How often an entry was interrupted.
    pub(super) pauses: u64,
    /// The count of the cold jobs' bytes that is in progress, and how many were finished.
    count: Option<ByteCount>,
    pub(super) counts: u64,
}

impl Checkpointed {
    pub(super) fn new() -> Self {
        let cold = ColdModel::slow();
        let mut queue = Queue::new();
        queue.cold = Box::new(cold.clone());
        let (records, since, frozen) = (None, Vec::new(), ColdModel::default());
        let (restores, evicted, pauses, counts) = (0, 0, 0, 0);
        Self { queue, records, since, restores, cold, frozen, evicted, pauses, count: None, counts }
    }

    pub(super) fn step(&mut self, random: &mut Random) {
        if random.one_in(3) {
            self.queue.evict(random.below(9000), random.below(200));
            self.evicted += self.cold.len() as u64;
        }
        if random.one_in(20) {
            self.queue.recall(self.cold.ids().into_iter().take(random.below(50) as usize));
            self.queue.recall_bodies(&[ColdModel::FILE].into());
        }
        if random.one_in(4) {
            self.count_bytes();
        }
        match &mut self.records {
            None => {
                if random.one_in(10) {
                    self.queue.begin_checkpoint();
                    self.frozen = self.cold.copy();
                    self.records = Some(Vec::new());
                }
            }
            Some(_) if random.one_in(100) => {
                self.queue.abandon_checkpoint();
                self.forget();
            }
            Some(records) => {
                let slice = usize::try_from(random.below(12)).expect("it is small");
                if self.queue.checkpoint_slice(slice, records) {
                    self.restore();
                }
            }
        }
    }

    /// Finishes the count that is in progress, or begins one if the queue needs it.
    fn count_bytes(&mut self) {
        match self.count.take() {
            Some(count) => {
                self.queue.finish_byte_count(count);
                self.queue.check_invariants();
                self.counts += 1;
            }
            None => self.count = crate::tests::bytes::count(&self.queue),
        }
    }

    /// Restores what was checkpointed, by way of bytes, and catches up.
    fn restore(&mut self) {
        let records = self.records.take().expect("they were just fetched");
        let bytes: Vec<Vec<u8>> = records
            .iter()
            .map(|record| postcard::to_vec(record).expect("a record has an encoding"))
            .collect();
        let records = bytes
            .iter()
            .map(|bytes| postcard::from_bytes(bytes).expect("a record comes back from its bytes"));
        self.cold = self.frozen.copy();
        let mut restored =
            Queue::restore(records, Box::new(self.cold.clone())).expect("a checkpoint is whole");
        for (batch, outcomes) in &self.since {
            assert_eq!(apply(&mut restored, batch), *outcomes, "of {batch:?}");
        }
        assert_eq!(restored.digest(), self.queue.digest());
        assert_eq!(restored.running_digest(), self.queue.running_digest());
        assert_eq!(restored.counters(), self.queue.counters());
        (self.queue, self.count) = (restored, None);
        self.restores += 1;
        self.forget();
    }

    fn forget(&mut self) {
        self.records = None;
        self.since.clear();
    }

    /// Applies a batch in steps, between which jobs are evicted.
    pub(super) fn apply(&mut self, batch: &Batch) -> Vec<(SessionId, Outcome)> {
        let (mut applying, mut outcomes) = (Applying::within(QUOTA), Outcomes::default());
        while self.queue.apply_step(&mut applying, batch, &mut outcomes).is_none() {
            self.pauses += 1;
            self.queue.evict(self.pauses % 3 * 1000, 0);
            self.queue.renew_read_budget();
        }
        let outcomes = outcomes.0;
        if self.records.is_some() {
            self.since.push((batch.clone(), outcomes.clone()));
        }
        outcomes
    }
}

pub(super) fn apply(queue: &mut Queue, batch: &Batch) -> Vec<(SessionId, Outcome)> {
    let mut outcomes = Outcomes::default();
    queue.apply_within(QUOTA, batch, &mut outcomes);
    outcomes.0
}
