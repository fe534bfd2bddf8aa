//! Entries that are applied one by one: what they wait for, and when replies leave.

use std::time::Duration;

use futures_util::{FutureExt, stream};
use openraft::storage::RaftStateMachine;

use super::super::encoding;
use super::super::log_store::LogStore;
use super::super::replica::Replica;
use super::super::state_machine::StateMachine;
use super::super::types::{Command, Entry, Payload};
use super::*;
use beanpole_coordination::clock::LogicalClock;
use beanpole_datadir::{Store, WaitBudget};
use beanpole_protocol::TubePattern;
use beanpole_queue::{
    Batch, Incarnation, MemberId, OpNumber, OperatorAction, Part, Precondition, Wait,
};
use beanpole_wal::wal::EntryId;

/// Applies entries with ops of one incarnation.
struct Asking {
    machine: StateMachine,
    signature: Signature,
    index: u64,
    last: u64,
}

impl Asking {
    async fn new(machine: StateMachine, signature: Signature) -> Self {
        let mut asking = Self { machine, signature, index: 0, last: 0 };
        let Signature { member, incarnation } = signature;
        let entry = asking.entry(Part::Open { member, incarnation, grace_millis: 0 });
        asking.apply(vec![entry]).await;
        asking
    }

    fn entry(&mut self, part: Part) -> Entry {
        self.index += 1;
        let batch = Batch { now: LogicalTime(self.index), parts: vec![part] };
        let log_id = encoding::log_id(EntryId { term: 90, member: 1, index: self.index });
        Entry { log_id, payload: Payload::Normal(Command::new(batch)) }
    }

    fn ops(&mut self, ops: impl IntoIterator<Item = (u64, Action)>) -> Entry {
        let op = |(connection, action)| Op::plain(ConnectionNumber(connection), Turn(0), action);
        let ops: Vec<Op> = ops.into_iter().map(op).collect();
        let first = OpNumber(self.last + 1);
        self.last += ops.len() as u64;
        let Signature { member, incarnation } = self.signature;
        self.entry(Part::Ops { member, incarnation, first, ops: ops.into() })
    }

    async fn apply(&mut self, entries: Vec<Entry>) {
        let entries = entries.into_iter().map(|entry| Ok((entry, None)));
        self.machine.apply(stream::iter(entries)).await.unwrap();
    }

    async fn act(&mut self, action: Action) {
        let entry = self.ops([(1, action)]);
        self.apply(vec![entry]).await;
    }
}

/// A member without a log around it.
pub(super) fn replica(options: OpenOptions, host: Arc<dyn SessionHost>) -> Arc<Replica> {
    let memory = Arc::clone(&options.memory);
    let (store, _) = Store::open(options).unwrap();
    let signature = Signature { member: MemberId(1), incarnation: Incarnation(1) };
    let incarnation = Arc::new(OwnIncarnation::new(signature));
    let outbox = outbox(Arc::clone(&incarnation), memory);
    let clock = Arc::new(LogicalClock::resume(TestClock::ticking(), None, LogicalTime(0)));
    let log = LogStore::new(&store.log, Arc::clone(&clock), LOG_MEMORY);
    Arc::new(Replica::new(incarnation, clock, log, outbox, host, Arc::clone(&store.state)))
}

/// Signs the ops of another member, whose outcomes the host does not get.
const STRANGER: Signature = Signature { member: MemberId(9), incarnation: Incarnation(1) };

fn reserve() -> Action {
    Action::Reserve { wait: Wait::Forever, half_closed: false }
}

#[tokio::test]
async fn entries_wait_a_short_while_in_all_when_nothing_can_be_written() {
    const JOBS: usize = 40;
    let disk = SimDisk::new();
    let options = options(&disk, TestClock::ticking(), NO_CHECKPOINTS);
    let replica = replica(
        OpenOptions { hot_bytes_max: Some(1 << 20), ..options },
        Arc::new(RecordingHost::default()),
    );
    disk.set_capacity(Some(0));
    let mut asking = Asking::new(StateMachine::new(Arc::clone(&replica)), STRANGER).await;
    let all = async {
        for _ in 0..JOBS {
            asking.act(put(0, vec![b'j'; 1 << 20])).await;
        }
        assert!(replica.memory().is_overfull(), "there is room");
        for job in 1..=5 {
            asking.act(Action::Delete { job: JobId(job) }).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(9), all).await.expect("they wait in vain");
    let left = replica.with_state(|state| state.queue.counters().current_jobs_ready);
    assert_eq!(left, JOBS as u64 - 5);
}

#[tokio::test]
async fn kick_and_bury_wait_for_memory_and_delete_does_not() {
    let disk = SimDisk::new();
    let options = options(&disk, TestClock::ticking(), NO_CHECKPOINTS);
    let options = OpenOptions { hot_bytes_max: Some(1 << 20), ..options };
    let replica = replica(options, Arc::new(RecordingHost::default()));
    disk.set_capacity(Some(0));
    let mut asking = Asking::new(StateMachine::new(Arc::clone(&replica)), STRANGER).await;
    for _ in 0..40 {
        replica.apply_entry(&asking.ops([(1, put(0, vec![b'j'; 1 << 20]))])).await;
    }
    assert!(replica.memory().is_overfull(), "there is room");
    let tubes = TubePattern::new("*").unwrap();
    let start = Queue::new().command_start();
    let precondition = Box::new(Precondition { tubes, states: Vec::new(), age_min: 0, start });
    for (action, waits) in [
        (OperatorAction::Kick { jobs: vec![JobId(1)] }, true),
        (OperatorAction::Bury { jobs: vec![JobId(1)] }, true),
        (OperatorAction::Delete { jobs: vec![JobId(1)] }, false),
    ] {
        let plain = Part::Operator { number: 1, action: action.clone() };
        for part in
            [plain, Part::OperatorIf { number: 1, action, precondition: precondition.clone() }]
        {
            let entry = asking.entry(part);
            let done = replica.wait_for_memory(&entry, &mut WaitBudget::default()).now_or_never();
            assert_eq!(done.is_none(), waits, "{entry:?}");
        }
    }
}

/// Counts the bodies in replies that are not sent.
#[derive(Default)]
struct Counter {
    /// The bytes now, and the most so far.
    bytes: Mutex<(usize, usize)>,
}

impl SessionHost for Counter {
    fn before_op(&self, _: &Queue, _: LogicalTime, _: ConnectionNumber) {}

    fn outcome(&self, _: ConnectionNumber, outcome: Outcome) {
        if let Outcome::Reserved { body, .. } = outcome {
            let (bytes, most) = &mut *self.bytes.lock();
            *bytes += body.here().len();
            *most = (*most).max(*bytes);
        }
    }

    fn answer_reads(&self, _: &Queue, _: LogicalTime, _: (ConnectionNumber, ReadId)) {}

    fn send_replies(&self) {
        self.bytes.lock().0 = 0;
    }

    fn lease_changed(&self) {}

    fn close_all(&self) {}
}

#[tokio::test]
async fn replies_leave_between_entries_that_are_applied_in_one_go() {
    const BODY: usize = 256 << 10;
    let counter = Arc::<Counter>::default();
    let options = options(&SimDisk::new(), TestClock::ticking(), NO_CHECKPOINTS);
    let options = OpenOptions { durability: Durability::Memory, ..options };
    let replica = replica(options, Arc::clone(&counter) as _);
    let signature = Signature { member: MemberId(FIRST_MEMBER), incarnation: Incarnation(1) };
    let mut asking = Asking::new(StateMachine::new(replica), signature).await;
    let mut entries = Vec::new();
    for _ in 0..40 {
        entries.push(asking.ops([(1, put(0, vec![b'j'; BODY])), (2, reserve())]));
    }
    asking.apply(entries).await;
    let (left, most) = *counter.bytes.lock();
    assert!(left == 0 && most > BODY && most <= (1 << 20) + BODY, "{most} bytes at once");
}
