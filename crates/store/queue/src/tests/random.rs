//! Random batches on three copies of the state: one is applied to as it is and checked after each op,
//! one is now and then replaced by what its records restore, and one is checkpointed in random slices
//! while ops go on, then restored, and given the ops since the freeze once more; jobs of it are made
//! cold at random. Outcomes, digests and chains are equal all the time. Members begin and end
//! incarnations, with and without a grace, fall silent and are heard again, and are removed and
//! replaced. Operators change jobs and tubes. Limits are small, and change.
//!
//! `BEANPOLE_SEED` repeats a run, `BEANPOLE_OPS` says how many ops are applied at least.

mod actions;
mod copies;

use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::JobState::{Buried, Delayed, Ready};
use beanpole_protocol::trunk::LEASE_MILLIS_UNSET;
use bytes::Bytes;

use self::actions::{TOKENS, action, job, token, tube};
use self::copies::{Checkpointed, QUOTA, apply};
use super::ledger::Ledger;
use super::rules_model::RULES;
use super::script::rules_of;
use crate::state::Continuation;
use crate::*;
use beanpole_testing::random::Random;

/// The state grows and shrinks between these.
const JOBS_MIN: usize = 2;
const JOBS_MAX: usize = 60;

/// At a time.
const MEMBERS: u64 = 3;

/// What is removed stays in the table, and each record costs time.
const MEMBERS_MAX: u64 = 16;

const CONNECTIONS: u64 = 5;

/// The rules that `rules_model` does not know. The queue must also bear the combinations that servers reject.
const DELIVERY_RULES: [&str; 12] = [
    "pool=default",
    "pool=default",
    "pool=a",
    "weight=3",
    "share=workers",
    "share=deliveries",
    "rate=1/s",
    "rate=30/s",
    "burst=2",
    "coalesce=true",
    "coalesce=true",
    "jitter=50%",
];

const LEASES_MILLIS: [u32; 4] = [500, 2_000, 10_000, LEASE_MILLIS_UNSET];

/// A client with a leased session, as far as it knows.
#[derive(Clone, Copy, Default)]
struct Client {
    /// At which sender, on which connection.
    at: Option<(usize, ConnectionNumber)>,
    number: u64,
    answered: u64,
}

/// Who sends ops, and what was sent.
struct World {
    clients: [Client; TOKENS],
    random: Random,
    now: LogicalTime,
    senders: Vec<Sender>,
    /// Parts that may be sent again.
    earlier: Vec<Part>,
    /// More is put than deleted.
    filling: bool,
}

struct Sender {
    member: MemberId,
    life: Incarnation,
    next: u64,
    connections: Vec<u64>,
    next_connection: u64,
    /// Nothing but a new incarnation will be listened to.
    is_over: bool,
}

impl World {
    fn new(seed: u64) -> Self {
        let sender = |member| Sender {
            member: MemberId(member),
            life: Incarnation(0),
            next: 1,
            connections: Vec::new(),
            next_connection: 1,
            is_over: false,
        };
        Self {
            clients: [Client::default(); TOKENS],
            random: Random(seed),
            now: LogicalTime(1_000_000_000),
            senders: (0..MEMBERS).map(sender).collect(),
            earlier: Vec::new(),
            filling: true,
        }
    }

    fn batch(&mut self, queue: &Queue, ledger: &mut Ledger) -> Batch {
        let now = self.time();
        self.filling = queue.jobs.len() < if self.filling { JOBS_MAX } else { JOBS_MIN };
        let mut parts: Vec<Part> = Vec::new();
        for _ in 0..self.random.below(4) {
            let sender = self.random.pick(&[0, 1, 2]);
            match self.random.below(48) {
                43.. => parts.push(self.operator(queue)),
                // Once at most: the ledger looks no closer.
                40..43 if parts.is_empty() => parts.push(self.limits(queue)),
                0..3 if parts.is_empty() => {
                    parts = self.event(sender, queue);
                    parts.iter().for_each(|part| self.keep(part.clone()));
                }
                3..6 if !self.earlier.is_empty() => {
                    let place = self.random.below(self.earlier.len() as u64);
                    parts.push(self.earlier[usize::try_from(place).expect("a place")].clone());
                }
                6 => parts.push(self.with_a_gap(sender)),
                _ => {
                    let part = self.ops(sender, queue, ledger);
                    self.keep(part.clone());
                    parts.push(part);
                }
            }
        }
        if self.random.one_in(200) {
            parts.push(Part::Returned);
        }
        // Holds last for a while, as those of a full disk do.
        if queue.timer_hold().is_some() && self.random.one_in(20) != queue.holds_timers() {
            parts.push(Part::HoldTimers { waiting_jobs_max: 1 + self.random.small(2) });
        }
        if self.random.one_in(60) {
            parts.push(self.rules());
        }
        // About half of a run is at the newest level.
        if self.random.one_in(if queue.level() < Level::FLOOR { 100 } else { 300 }) {
            parts.push(Part::Level { level: queue.level().next().unwrap_or(Level::NEWEST) });
        }
        Batch { now, parts }
    }

    /// Mostly a little later, now and then much, and sometimes an old stamp.
    fn time(&mut self) -> LogicalTime {
        let milliseconds = match self.random.below(100) {
            0 => 100_000,
            1..6 => 3_000,
            6..40 => self.random.below(1_000),
            _ => self.random.below(10),
        };
        self.now.0 += milliseconds * 1_000_000;
        let back = if self.random.one_in(20) { self.random.below(2_000_000_000) } else { 0 };
        LogicalTime(self.now.0.saturating_sub(back))
    }

    /// What becomes of a member.
    fn event(&mut self, sender: usize, queue: &Queue) -> Vec<Part> {
        let Sender { member, life, is_over, .. } = self.senders[sender];
        let newcomer = queue.next_member();
        let is_silent = queue.member(member).is_some_and(|it| !it.is_heard);
        match self.random.below(24) {
            0..8 if is_silent && queue.level() >= Level::HOLDING_RULE => {
                vec![Part::DetachSessions { member }]
            }
            0..16 if !is_over => {
                let is_heard = self.random.one_in(2);
                vec![Part::Hearing { member, incarnation: life, is_heard }]
            }
            16..18 if !is_over => {
                self.senders[sender].is_over = true;
                vec![Part::EndIncarnation { member, incarnation: life }]
            }
            18 => {
                vec![Part::EndIncarnation {
                    member,
                    incarnation: Incarnation(life.0.saturating_sub(1)),
                }]
            }
            19 if (MEMBERS..MEMBERS_MAX).contains(&newcomer.0) => {
                let leaving = std::mem::replace(&mut self.senders[sender].member, newcomer);
                let (removed, newcomer) =
                    (Part::Remove { member: leaving }, Part::Enrol { member: newcomer });
                let late = Part::Open {
                    member: leaving,
                    incarnation: Incarnation(life.0 + 1),
                    grace_millis: 0,
                };
                vec![removed, newcomer, late, self.open(sender)]
            }
            _ => vec![self.open(sender)],
        }
    }

    /// Mostly so small that they are met. A crowd that waits gets room at once.
    fn limits(&mut self, queue: &Queue) -> Part {
        if queue.counters().current_waiting > 4 {
            let change = LimitsChange { reserved_jobs: Some(100), ..LimitsChange::default() };
            return Part::Limits { change };
        }
        let mut limit = |limits: &[u64]| {
            if self.random.one_in(2) { Some(self.random.pick(limits)) } else { None }
        };
        let change = LimitsChange {
            tubes: limit(&[0, 3, 4, 100]),
            watches: limit(&[0, 3, 6, 100]),
            reserved_jobs: limit(&[0, 1, 5, 100]),
            sessions: limit(&[4, 10, 100, 100]),
        };
        Part::Limits { change }
    }

    /// Some rules for some tubes, or none.
    fn rules(&mut self) -> Part {
        let pattern = self.random.pick(&["a", "b", "default", "*", "*"]);
        let count = usize::try_from(self.random.below(4)).expect("it is small");
        let mut rules: Vec<&str> = (0..count).map(|_| self.random.pick(&RULES)).collect();
        rules.extend((0..self.random.below(4)).map(|_| self.random.pick(&DELIVERY_RULES)));
        rules_of(pattern, &rules)
    }

    fn operator(&mut self, queue: &Queue) -> Part {
        let mut jobs: Vec<JobId> = Vec::new();
        for _ in 0..self.random.below(9) {
            jobs.push(job(&mut self.random, queue, SessionId::default()));
        }
        let to = tube(&mut self.random);
        let held = queue.sessions.iter().find_map(|(_, session)| session.reserved.first());
        let action = match self.random.below(14) {
            // Only one job, because the ledger learns of the deliveries that follow only afterwards.
            12.. if queue.level() >= Level::HOLDING_RULE => OperatorAction::Release {
                jobs: held.map(|(_, job)| *job).or(jobs.pop()).into_iter().collect(),
            },
            11 if queue.level() >= Level::PATTERN_PAUSES && self.random.one_in(3) => {
                OperatorAction::PauseNew {
                    pattern: beanpole_protocol::TubePattern::new(
                        self.random.pick(&["*", to.as_str()]),
                    )
                    .expect("a pattern"),
                    seconds: self.random.pick(&[0, 1, 2]),
                }
            }
            0 => OperatorAction::Delete { jobs },
            1 | 2 => OperatorAction::Kick { jobs },
            3 | 4 => OperatorAction::Bury { jobs },
            5..8 => OperatorAction::Move { jobs, to },
            8 if self.filling => OperatorAction::Copy { jobs, to },
            9 | 10 => OperatorAction::Put {
                tube: to,
                priority: self.random.small(2000),
                delay: self.random.pick(&[0, 0, 2]),
                ttr: self.random.small(5),
                body: Bytes::from_static(b"an operator's"),
                replaces: jobs.first().copied(),
            },
            _ => {
                let tubes = vec![to, tube(&mut self.random)];
                OperatorAction::Pause { tubes, seconds: self.random.pick(&[0, 0, 1, 2]) }
            }
        };
        let number = self.random.bits();
        if queue.level() < Level(3) || self.random.one_in(2) {
            return Part::Operator { number, action };
        }
        let mut start = queue.command_start();
        start.time.0 = start.time.0.saturating_sub(self.random.pick(&[0, 5_000_000_000]));
        let tubes = TubePattern::new(self.random.pick(&["*", "*", "a"])).expect("a pattern");
        let states = vec![Ready, self.random.pick(&[Delayed, Buried])];
        let age_min = self.random.pick(&[0, 0, 3]);
        let precondition = Box::new(Precondition { tubes, states, age_min, start });
        Part::OperatorIf { number, action, precondition }
    }

    fn open(&mut self, sender: usize) -> Part {
        let skipped = self.random.below(2);
        let grace_millis = self.random.pick(&[0, 500, 2_000, 2_000]);
        let sender = &mut self.senders[sender];
        sender.life.0 += 1 + skipped;
        sender.next = 1;
        sender.connections.clear();
        sender.is_over = false;
        Part::Open { member: sender.member, incarnation: sender.life, grace_millis }
    }

    fn with_a_gap(&mut self, sender: usize) -> Part {
        let connection = ConnectionNumber(1);
        let op = Op::plain(connection, Turn(0), Action::Kick { bound: 9 });
        let sender = &self.senders[sender];
        let first = OpNumber(sender.next + 1);
        Part::Ops { member: sender.member, incarnation: sender.life, first, ops: [op].into() }
    }

    fn ops(&mut self, sender: usize, queue: &Queue, ledger: &mut Ledger) -> Part {
        let first = self.senders[sender].next;
        let mut ops = Vec::new();
        for _ in 0..=self.random.below(8) {
            let op = if self.random.one_in(4) {
                self.leased_op(sender, queue)
            } else {
                self.op(sender, queue)
            };
            let Sender { member, life, next, .. } = &mut self.senders[sender];
            ledger.send(*member, *life, *next, op.clone());
            *next += 1;
            ops.push(op);
        }
        let Sender { member, life, .. } = self.senders[sender];
        Part::Ops { member, incarnation: life, first: OpNumber(first), ops: ops.into() }
    }

    fn op(&mut self, sender: usize, queue: &Queue) -> Op {
        let connection = self.connection(sender);
        let Sender { member, life: incarnation, connections, .. } = &mut self.senders[sender];
        let session = SessionId { member: *member, incarnation: *incarnation, connection };
        let job = job(&mut self.random, queue, session);
        let mut action = action(&mut self.random, job, self.filling);
        let is_silent = queue.member(session.member).is_some_and(|life| !life.is_heard);
        if is_silent && !self.random.one_in(4) {
            // Waits pile up, so that there is much to do when it is heard again.
            action = Action::Reserve { wait: Wait::Forever, half_closed: false };
        }
        if matches!(action, Action::Close | Action::Leave | Action::End { .. }) {
            connections.retain(|open| *open != connection.0);
        }
        let turn = queue.sessions.get(&session).map_or(Turn(0), |session| session.persisted.turn);
        let stale = self.random.one_in(30);
        Op::plain(connection, Turn(turn.0.wrapping_add(u32::from(stale))), action)
    }

    /// An op of a client with a leased session: mostly one in place, where its session is.
    fn leased_op(&mut self, sender: usize, queue: &Queue) -> Op {
        let place = usize::try_from(self.random.below(TOKENS as u64)).expect("a place");
        let client = self.clients[place];
        let here = client.at.filter(|(at, _)| *at == sender).map(|(_, connection)| connection);
        let stays = here.filter(|_| !self.random.one_in(12));
        let Some(connection) = stays else { return self.attach(sender, place) };
        let Sender { member, life: incarnation, .. } = self.senders[sender];
        let session = queue.session_of(SessionId { member, incarnation, connection });
        let job = job(&mut self.random, queue, session);
        let action = match self.random.below(40) {
            0 if queue.level() >= Level::HOLDING_RULE => Action::Disconnect,
            0..2 => Action::Detach,
            _ => action(&mut self.random, job, self.filling),
        };
        let is_cut = matches!(action, Action::Detach | Action::Disconnect);
        if is_cut || matches!(action, Action::Close | Action::Leave | Action::End { .. }) {
            self.clients[place].at = None;
        }
        let client = &mut self.clients[place];
        if !self.random.one_in(16) {
            client.number += 1 + self.random.below(2);
        }
        if self.random.one_in(2) {
            client.answered = client.number - self.random.below(client.number.clamp(1, 3));
        }
        let numbered = Numbered { number: client.number, answered: client.answered };
        let numbered = (!self.random.one_in(30)).then_some(numbered);
        let turn = queue.sessions.get(&session).map_or(Turn(0), |session| session.persisted.turn);
        Op { connection, turn, numbered, action }
    }

    fn attach(&mut self, sender: usize, place: usize) -> Op {
        let connection = self.senders[sender].next_connection;
        self.senders[sender].next_connection += 1;
        let connection = ConnectionNumber(connection);
        let client = &mut self.clients[place];
        client.at = Some((sender, connection));
        let action = Action::Attach {
            token: token(place),
            lease_millis: self.random.pick(&LEASES_MILLIS),
            answered: client.answered,
            opens: self.random.one_in(2),
        };
        if self.random.one_in(20) {
            // A connection of another, by mistake: its own session, or a leased one.
            let action = action.clone();
            return Op::plain(self.connection(sender), Turn(0), action);
        }
        Op::plain(connection, Turn(0), action)
    }

    fn connection(&mut self, sender: usize) -> ConnectionNumber {
        let sender = &mut self.senders[sender];
        let place = self.random.below(CONNECTIONS);
        let open = sender.connections.get(usize::try_from(place).expect("a place"));
        ConnectionNumber(open.copied().unwrap_or_else(|| {
            let number = sender.next_connection;
            sender.next_connection += 1;
            sender.connections.push(number);
            number
        }))
    }

    fn keep(&mut self, part: Part) {
        if self.earlier.len() == 8 {
            self.earlier.remove(0);
        }
        self.earlier.push(part);
    }
}

pub(super) fn from_environment(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name}={value} is not a number")))
}

/// Whether a member is heard again that was not served in one entry.
fn is_returning(queue: &Queue) -> bool {
    let is_return = |kept: &Continuation| matches!(kept, Continuation::Return { .. });
    queue.continuations.iter().any(|(_, kept)| is_return(kept))
}

#[test]
fn three_copies_agree_whatever_happens_and_wherever_one_is_restored() {
    // Fixed, because some seeds miss the coverage that is required below.
    let seed = from_environment("BEANPOLE_SEED").unwrap_or(3_568_260_977_407_407_889);
    let ops = from_environment("BEANPOLE_OPS").unwrap_or(10_000);
    println!(
        "repeat with: BEANPOLE_SEED={seed} BEANPOLE_OPS={ops} cargo test --workspace --lib three_copies"
    );

    let mut world = World::new(seed);
    let mut ledger = Ledger::default();
    let (mut plain, mut replaced) = (Queue::new(), Queue::new());
    let mut walked = Checkpointed::new();
    let (mut returns, mut servings, mut pooled, mut timed) = (0, 0, 0, 0);
    while ledger.applied < ops {
        let batch = world.batch(&plain, &mut ledger);
        ledger.begin(&plain, &batch);
        plain.apply_within(QUOTA, &batch, &mut ledger);
        let outcomes = ledger.end();
        assert_eq!(apply(&mut replaced, &batch), outcomes, "of {batch:?}");
        assert_eq!(walked.apply(&batch), outcomes, "of {batch:?}");
        assert_eq!(plain.digest(), replaced.digest());
        assert_eq!(plain.digest(), walked.queue.digest());
        let chains = [replaced.running_digest(), walked.queue.running_digest()];
        assert_eq!(chains, [plain.running_digest(); 2]);
        assert_eq!(plain.counters(), replaced.counters());
        if walked.queue.are_bytes_known {
            assert!(plain.tube_bytes_behind(None).eq(walked.queue.tube_bytes_behind(None)));
        }
        assert!(plain.tube_names().eq(replaced.tube_names()));
        if world.random.one_in(50) {
            replaced = Queue::restore(replaced.records(), Box::new(ColdInMemory::default()))
                .expect("the state is sound");
        }
        walked.step(&mut world.random);
        returns += u64::from(is_returning(&plain));
        pooled += u64::from(!plain.shaped.pools.is_empty());
        timed += u64::from(plain.records().any(|it| matches!(it, Record::Account(..))));
        servings += u64::from(plain.serving);
    }
    plain.check_invariants();
    assert!(walked.evicted > ops / 10, "only {} cold jobs", walked.evicted);
    assert!(walked.pauses > ops / 20, "only {} pauses within entries", walked.pauses);
    walked.queue.check_invariants();
    let kept = walked.cold.reserved_bodies();
    assert!(kept > ops / 500, "only {kept} bodies of held jobs were cold");
    assert!(walked.restores > ops / 5_000, "only {} restores", walked.restores);
    assert!(walked.counts > 0, "the bytes of cold jobs were never counted");
    assert!(returns >= ops / 50_000, "only {returns} entries before all of a member were served");
    assert!(ledger.refused > ops / 100, "only {} ops were refused", ledger.refused);
    assert!(ledger.held_back > ops / 100, "room was scarce for {} ops only", ledger.held_back);
    let (resumed, repeated) = (ledger.resumed, ledger.repeated);
    let operated = ledger.operated;
    assert!(operated > ops / 100, "operators have changed only {operated} jobs and tubes");
    assert!(repeated > ops / 1_000, "only {repeated} puts came again");
    assert!(ledger.coalesced > ops / 1_000, "only {} puts were coalesced", ledger.coalesced);
    assert!(pooled > ops / 100, "only {pooled} entries with a pool");
    assert!(timed > ops / 100, "only {timed} entries with a pool that shares time");
    assert!(ledger.detached > 0, "no session of a silent member was detached");
    assert!(resumed > ops / 200, "only {resumed} leased sessions were resumed");
    assert!(servings >= ops / 50_000, "only {servings} entries before all had room");
}
