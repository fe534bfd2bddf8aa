//! A second opinion on outcomes, which knows nothing of how the queue is made: what was promised to
//! clients, kept from the ops and their outcomes alone.
//!
//! - Each op is answered once, at once, and first; a wait ends with one more outcome.
//! - Ids are given in order and without gaps; a deleted job never comes back (P2).
//! - A job has one holder until its time to run is over (P3).
//! - A delayed job is not handed out before its time (P5), nor one that a grace keeps.
//! - No op of an incarnation that is over is applied, and no wait of a silent member ends with a job.
//! - A leased session keeps what it has from connection to connection, as long as its lease lasts, and
//!   applies each number once.
//! - A put with a key that is known makes no job.
//! - A put is coalesced only with a job that nobody holds, and that is due no later.
//! - At a limit nothing more of its kind begins, and nothing is refused below one.

mod leases;
mod operators;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use beanpole_protocol::Reply;

use self::leases::KnownLease;
use crate::state::{Contended, Continuation};
use crate::*;

/// What clients know.
#[derive(Default)]
pub(super) struct Ledger {
    now: LogicalTime,
    /// Ops as they were sent, to know which one is applied.
    sent: BTreeMap<(MemberId, Incarnation, OpNumber), Op>,
    /// The op that is being applied, until it is answered.
    asked: Option<(SessionId, Op)>,
    blocked_by: BTreeSet<SessionId>,
    /// Sessions that this batch ends, unless they are answered before.
    ended: BTreeSet<SessionId>,
    members: BTreeMap<MemberId, KnownMember>,
    /// Members that are silent from the end of this batch on, if they are not heard before.
    falling_silent: BTreeSet<MemberId>,
    /// Whose connection is that of which leased session.
    attached: BTreeMap<SessionId, SessionId>,
    leased: BTreeMap<SessionId, KnownLease>,
    has_holding_rule: bool,
    /// The members whose leased sessions this batch may detach, and how many were detached so.
    detaching: BTreeSet<MemberId>,
    pub(super) detached: u64,
    /// How many were resumed.
    pub(super) resumed: u64,
    /// Which job a key has made, with which body.
    keys: BTreeMap<[u8; 32], (JobId, [u8; 16])>,
    /// How many puts came again.
    pub(super) repeated: u64,
    /// Whether any tube has `coalesce`, and how many puts were coalesced.
    may_coalesce: bool,
    pub(super) coalesced: u64,
    /// What operators want, and whether with a precondition, until it is done.
    operators: BTreeMap<u64, (OperatorAction, bool)>,
    /// How many jobs and tubes they have changed.
    pub(super) operated: u64,
    jobs: BTreeMap<JobId, Known>,
    last_job: u64,
    /// How many ops were applied.
    pub(super) applied: u64,
    /// The limits and what there was of them, before the op that is being applied.
    limits: Limits,
    used: Limits,
    /// The last batch ended with a rule that names a pool, whose tube is created even at the limit.
    has_named_pool: bool,
    /// Whether the session of that op was open, or is opened by it.
    is_admitted: bool,
    /// Whether a rule may refuse puts, or keep jobs from workers. `rules_model` knows it exactly.
    has_full_tubes: bool,
    has_rates: bool,
    /// How many ops were refused, and how many were applied while ready jobs waited for room.
    pub(super) refused: u64,
    pub(super) held_back: u64,
    /// How many invariant checks the size of the state still excuses.
    unchecked: usize,
    /// All outcomes of the batch, in order.
    outcomes: Vec<(SessionId, Outcome)>,
}

struct Known {
    ttr: Duration,
    not_before: LogicalTime,
    holder: Option<Holder>,
    /// An operator may have deleted it: its holder's time was over, and it is not told when it is ready again.
    may_be_gone: bool,
}

struct Holder {
    session: SessionId,
    /// When its time to run is over.
    until: LogicalTime,
    /// When its incarnation is over and its grace too.
    free_at: Option<LogicalTime>,
}

impl Holder {
    fn holds_at(&self, now: LogicalTime) -> bool {
        self.until > now && self.free_at.is_none_or(|free_at| free_at > now)
    }
}

struct KnownMember {
    life: Incarnation,
    is_over: bool,
    is_removed: bool,
    is_silent: bool,
}

impl Ledger {
    /// Remembers an op that is sent under its right number.
    pub(super) fn send(&mut self, member: MemberId, life: Incarnation, number: u64, op: Op) {
        self.sent.insert((member, life, OpNumber(number)), op);
    }

    fn learn(&mut self, part: &Part) {
        match *part {
            Part::Credentials(_) => {}
            Part::DetachSessions { member } => drop(self.detaching.insert(member)),
            Part::Enrol { member } => {
                self.members.entry(member).or_insert(KnownMember {
                    life: Incarnation(0),
                    is_over: true,
                    is_removed: false,
                    is_silent: false,
                });
            }
            Part::Open { member, incarnation, grace_millis } => {
                self.open(member, incarnation, u64::from(grace_millis));
            }
            Part::EndIncarnation { member, incarnation } => {
                if let Some(known) = self.living(member, incarnation) {
                    known.is_over = true;
                    self.end_incarnations(member, incarnation, 0);
                }
            }
            Part::Remove { member } => {
                self.learn(&Part::Enrol { member });
                let known = self.members.get_mut(&member).expect("it was just enrolled");
                (known.is_over, known.is_removed) = (true, true);
                let life = known.life;
                self.end_incarnations(member, life, 0);
            }
            Part::Hearing { member, incarnation, is_heard } => {
                self.falling_silent.remove(&member);
                if let Some(known) = self.living(member, incarnation) {
                    known.is_silent &= !is_heard;
                    if !is_heard {
                        self.falling_silent.insert(member);
                    }
                }
            }
            Part::Ops { .. }
            | Part::Limits { .. }
            | Part::Returned
            | Part::LockedOut
            | Part::HoldTimers { .. }
            | Part::EndOverruns { .. }
            | Part::Level { .. }
            | Part::Rules { .. }
            | Part::ScheduledInZone { .. }
            | Part::Scheduled { .. } => {}
            Part::Operator { number, ref action }
            | Part::OperatorIf { number, ref action, .. }
            | Part::OperatorBy { number, ref action, .. } => {
                let is_conditional = !matches!(part, Part::Operator { .. });
                self.operators.insert(number, (action.clone(), is_conditional));
            }
        }
    }

    fn open(&mut self, member: MemberId, life: Incarnation, grace_millis: u64) {
        let opened = KnownMember { life, is_over: false, is_removed: false, is_silent: false };
        let Some(known) = self.members.get_mut(&member) else {
            self.members.insert(member, opened);
            return;
        };
        if !known.is_removed && known.life < life {
            let ended = known.life;
            *known = opened;
            self.falling_silent.remove(&member);
            self.end_incarnations(member, ended, grace_millis);
        }
    }

    fn living(&mut self, member: MemberId, life: Incarnation) -> Option<&mut KnownMember> {
        self.members.get_mut(&member).filter(|known| known.life == life && !known.is_over)
    }

    /// Lives up to `last` ended, and with them all that their sessions had, at least after a grace.
    fn end_incarnations(&mut self, member: MemberId, last: Incarnation, grace_millis: u64) {
        let is_ended =
            |session: &SessionId| session.member == member && session.incarnation <= last;
        self.ended.extend(self.blocked_by.extract_if(.., |session| is_ended(session)));
        let (now, free_at) = (self.now, self.now.after(Duration::from_millis(grace_millis)));
        for known in self.jobs.values_mut() {
            if let Some(holder) = known.holder.as_mut().filter(|holder| is_ended(&holder.session)) {
                holder.free_at = match holder.free_at {
                    // What was free stays so; only a grace makes a grace longer.
                    Some(earlier) if earlier <= now => Some(earlier),
                    Some(earlier) if grace_millis > 0 => Some(earlier.max(free_at)),
                    _ => Some(free_at),
                };
            }
        }
        self.sent.retain(|(sender, life, _), _| *sender != member || *life > last);
        let connections: Vec<SessionId> = self.attached.keys().copied().filter(is_ended).collect();
        for connection in connections {
            self.ended.insert(connection);
            self.detach(connection);
        }
    }

    fn close(&mut self, session: SessionId) {
        self.blocked_by.remove(&session);
        for known in self.jobs.values_mut() {
            known.holder.take_if(|holder| holder.session == session);
        }
    }

    /// A batch is about to be applied.
    pub(super) fn begin(&mut self, queue: &Queue, batch: &Batch) {
        self.may_coalesce = queue.has_rule(|rules| rules.coalesce().is_some());
        self.has_holding_rule = queue.level() >= Level::HOLDING_RULE;
        let left = std::mem::replace(&mut self.now, queue.now().max(batch.now));
        if batch.parts.contains(&Part::Returned) || batch.parts.contains(&Part::LockedOut) {
            self.come_back(left);
        }
        for part in &batch.parts {
            self.learn(part);
        }
        if queue.continuations.iter().any(|(_, kept)| matches!(kept, Continuation::Kick { .. })) {
            self.forget_delays();
        }
        if self.has_named_pool {
            self.used.tubes = self.used.tubes.max(self.limits.tubes).max(queue.limits().tubes) + 1;
        }
        self.look_at_limits(queue);
        let names = |it: &Part| matches!(it, Part::Rules { rules, .. } if rules.pool().is_some());
        self.has_named_pool = batch.parts.iter().any(names);
    }

    /// A batch was applied; returns its outcomes.
    pub(super) fn end(&mut self) -> Vec<(SessionId, Outcome)> {
        self.finish_op();
        self.ended.clear();
        self.detaching.clear();
        for member in std::mem::take(&mut self.falling_silent) {
            self.members.get_mut(&member).expect("its member is known").is_silent = true;
        }
        std::mem::take(&mut self.outcomes)
    }

    /// Every op must have been answered by now.
    fn finish_op(&self) {
        assert!(self.asked.is_none(), "not answered: {:?}", self.asked);
    }

    fn answer(&mut self, connection: SessionId, op: &Op, outcome: &Outcome) {
        let (session, action) = (self.who(connection), &op.action);
        if let (Some(numbered), false) = (op.numbered, *outcome == Outcome::Deferred) {
            self.leased.get_mut(&session).expect("it is leased").last = numbered.number;
        }
        match (action, outcome) {
            (_, Outcome::Deferred) => {}
            (_, Outcome::Reply(Reply::OutOfMemory)) => self.refuse(action),
            _ if !self.is_admitted => panic!("{outcome:?} for a session that has no room"),
            (_, Outcome::Waiting) => {
                assert!(self.blocked_by.insert(session), "{session:?} waits twice");
            }
            (Action::Put { key: Some(key), .. }, Outcome::Reply(Reply::KeyInUse)) => {
                assert!(self.keys.contains_key(&key.key), "nobody has used this key");
            }
            (Action::Put { key: Some(key), .. }, Outcome::Reply(Reply::Inserted(id)))
                if self.is_repeated(key, JobId(*id)) => {}
            (Action::Put { delay, ttr, .. }, Outcome::Reply(Reply::Inserted(id))) => {
                self.put(JobId(*id), *delay, *ttr);
            }
            (
                Action::Reserve { .. } | Action::ReserveWithin { .. },
                Outcome::Reserved { job, .. },
            ) => self.take(session, *job),
            (Action::ReserveJob { job }, Outcome::Reserved { .. }) => {
                self.known(*job).not_before = LogicalTime(0);
                self.take(session, *job);
            }
            (Action::Delete { job }, Outcome::Reply(Reply::Deleted)) => {
                let known = self.jobs.remove(job).expect("what is deleted was there");
                let other = known.holder.filter(|holder| holder.session != session);
                let held = other.filter(|holder| holder.holds_at(self.now));
                let by = held.map(|holder| holder.session);
                assert_eq!(by, None, "{session:?} deleted {job:?}, which another holds");
            }
            (Action::Release { job, delay, .. }, Outcome::Reply(Reply::Released)) => {
                let now = self.now;
                let known = self.give_back(session, *job);
                known.not_before = now.after(Duration::from_secs(u64::from(*delay)));
            }
            (Action::Bury { job, .. }, Outcome::Reply(Reply::Buried)) => {
                self.give_back(session, *job);
            }
            (Action::Touch { job }, Outcome::Reply(Reply::Touched)) => {
                self.give_back(session, *job);
                self.hold(session, *job);
            }
            (Action::Kick { .. }, Outcome::Reply(Reply::Kicked(_)))
            | (Action::KickJob { .. }, Outcome::Reply(Reply::JobKicked)) => {}
            (
                Action::Reserve { .. } | Action::ReserveWithin { .. },
                Outcome::Reply(Reply::TimedOut | Reply::DeadlineSoon),
            )
            | (Action::Use { .. }, Outcome::Reply(Reply::Using(_)))
            | (Action::Watch { .. } | Action::Ignore { .. }, Outcome::Reply(Reply::Watching(_)))
            | (Action::Ignore { .. }, Outcome::Reply(Reply::NotIgnored))
            | (Action::PauseTube { .. }, Outcome::Reply(Reply::Paused | Reply::NotFound))
            | (
                Action::ReserveJob { .. }
                | Action::Delete { .. }
                | Action::Release { .. }
                | Action::Bury { .. }
                | Action::Touch { .. }
                | Action::KickJob { .. },
                Outcome::Reply(Reply::NotFound),
            ) => {}
            _ => panic!("{outcome:?} is no answer to {action:?}"),
        }
    }

    /// Whether a put with a key has come again, and brought that job. Else it is the job of this put.
    fn is_repeated(&mut self, key: &PutKey, job: JobId) -> bool {
        let is_coalesced = self.may_coalesce && self.keys.get(&key.key) != Some(&(job, key.body));
        if job.0 > self.last_job || is_coalesced {
            self.keys.insert(key.key, (job, key.body));
            return false;
        }
        assert_eq!(self.keys[&key.key], (job, key.body), "that is the job of another put");
        self.repeated += 1;
        true
    }

    fn put(&mut self, job: JobId, delay: u32, ttr: u32) {
        let (now, due) = (self.now, self.now.after(Duration::from_secs(delay.into())));
        if !self.may_coalesce || job.0 > self.last_job {
            self.add_job(Duration::from_secs(u64::from(ttr).max(1)), due);
            return assert_eq!(job.0, self.last_job, "ids have a gap");
        }
        self.coalesced += 1;
        let known = self.known(job);
        assert!(known.not_before <= due, "{job:?} is due later than the put");
        assert!(!known.holder.as_ref().is_some_and(|it| it.holds_at(now)), "{job:?} is held");
    }

    fn refuse(&mut self, action: &Action) {
        let (limits, used) = (self.limits, self.used);
        let is_full = match action {
            _ if !self.is_admitted => true,
            Action::Use { .. } => used.tubes >= limits.tubes,
            Action::Watch { .. } => used.tubes >= limits.tubes || used.watches >= limits.watches,
            Action::ReserveJob { .. } => {
                self.has_full_tubes || self.has_rates || used.reserved_jobs >= limits.reserved_jobs
            }
            Action::Put { .. } => self.has_full_tubes,
            _ => false,
        };
        assert!(is_full, "{action:?} is refused: {used:?} of {limits:?}");
        self.refused += 1;
    }

    /// Nothing that is at its limit has become more since the last look.
    fn look_at_limits(&mut self, queue: &Queue) {
        let (limits, used) = (queue.limits(), queue.limits_used());
        // It may have been reached just before the limit was lowered.
        for (place, used) in used.all().into_iter().enumerate() {
            let allowed = [limits, self.limits, self.used].map(|it| it.all()[place]);
            assert!(allowed.iter().any(|allowed| used <= *allowed), "{used}, not {allowed:?}");
        }
        (self.limits, self.used) = (limits, used);
        let is_full = used.reserved_jobs >= limits.reserved_jobs;
        self.held_back += u64::from(is_full && queue.contended != Contended::default());
    }

    fn end_wait(&mut self, connection: SessionId, outcome: &Outcome) {
        let session = self.who(connection);
        if *outcome == Outcome::Detached {
            if session != connection && self.detaching.contains(&connection.member) {
                self.detached += 1;
                return self.detach(connection);
            }
            assert_eq!(session, connection, "a session of a connection of its own is not detached");
            return;
        }
        if self.ended.remove(&connection) {
            return;
        }
        assert!(self.blocked_by.remove(&session), "{session:?} got {outcome:?} and did not wait");
        match outcome {
            Outcome::Reserved { job, .. } => {
                let member = &self.members[&connection.member];
                assert!(!member.is_silent, "{session:?} is not heard and got {job:?}");
                self.take(session, *job);
            }
            Outcome::Reply(Reply::TimedOut | Reply::DeadlineSoon | Reply::Kicked(_)) => {}
            _ => panic!("{outcome:?} does not end a wait"),
        }
    }

    fn take(&mut self, session: SessionId, job: JobId) {
        let now = self.now;
        let known = self.known(job);
        known.may_be_gone = false;
        assert!(known.not_before <= now, "{job:?} is handed out too early");
        let held = known.holder.as_ref().filter(|holder| holder.holds_at(now));
        let by = held.map(|holder| holder.session);
        assert_eq!(by, None, "{job:?} goes to {session:?} and another holds it");
        self.hold(session, job);
    }

    fn hold(&mut self, session: SessionId, job: JobId) {
        let now = self.now;
        let known = self.known(job);
        let until = now.after(known.ttr);
        known.holder = Some(Holder { session, until, free_at: None });
    }

    fn give_back(&mut self, session: SessionId, job: JobId) -> &mut Known {
        let known = self.known(job);
        let holder = known.holder.take().map(|holder| holder.session);
        assert_eq!(holder, Some(session), "{job:?} is given back by another");
        known
    }

    fn known(&mut self, job: JobId) -> &mut Known {
        self.jobs.get_mut(&job).expect("a job that is handed out was put and not deleted")
    }

    fn add_job(&mut self, ttr: Duration, not_before: LogicalTime) {
        self.last_job += 1;
        self.jobs.insert(
            JobId(self.last_job),
            Known { ttr, not_before, holder: None, may_be_gone: false },
        );
    }

    /// Kicks make delayed jobs ready before their time; which ones is not told.
    fn forget_delays(&mut self) {
        for known in self.jobs.values_mut() {
            known.not_before = LogicalTime(0);
        }
    }
}

impl Observer for Ledger {
    fn before_op(&mut self, queue: &Queue, session: SessionId) {
        self.finish_op();
        self.look_at_limits(queue);
        self.is_admitted = queue.admits(session);
        self.has_full_tubes =
            queue.has_rule(|rules| rules.max_jobs().or(rules.max_reserved()).is_some());
        self.has_rates = queue.has_rule(|rules| rules.rate().is_some());
        self.applied += 1;
        // Each op is checked while the state is small; else as often as the time allows.
        self.unchecked += 1;
        if self.unchecked * 64 >= queue.jobs.len() + queue.sessions.len() + queue.tubes.len() {
            queue.check_invariants();
            self.unchecked = 0;
        }
        let MemberStatus { incarnation: life, last, .. } =
            queue.member(session.member).expect("the member is known");
        assert!(self.living(session.member, life).is_some(), "an op of {session:?}, which is over");
        let op = self.sent.remove(&(session.member, life, last)).expect("the op was sent");
        assert_eq!(op.connection, session.connection);
        match op.action {
            Action::StopWaiting => {}
            Action::Close | Action::Leave | Action::End { .. } => {
                self.close(self.who(session));
                if self.attached.contains_key(&session) {
                    self.asked = Some((session, op));
                }
            }
            Action::Detach => self.detach(session),
            Action::Disconnect => self.disconnect(session),
            Action::Attach { .. } => self.asked = Some((session, op)),
            _ if !self.is_in_place(session, &op) => {}
            _ => {
                if matches!(op.action, Action::Kick { .. } | Action::KickJob { .. }) {
                    self.forget_delays();
                }
                self.asked = Some((session, op));
            }
        }
    }

    fn operated(&mut self, number: u64, outcome: OperatorOutcome) {
        self.finish_op();
        self.operated += outcome.changed;
        let (action, is_conditional) =
            self.operators.remove(&number).expect("an operator wanted it");
        self.learn_of_operator(&action, is_conditional, outcome);
    }

    fn outcome(&mut self, session: SessionId, outcome: Outcome) {
        match self.asked.take() {
            Some((asker, op)) => {
                assert_eq!(asker, session, "{outcome:?} comes before the answer");
                match op.action {
                    Action::Attach { .. } => self.attach(session, &op, &outcome),
                    Action::Close | Action::Leave | Action::End { .. } => {
                        assert_eq!(outcome, Outcome::Closed);
                        self.attached.remove(&session);
                    }
                    _ => self.answer(session, &op, &outcome),
                }
            }
            None => self.end_wait(session, &outcome),
        }
        self.outcomes.push((session, outcome));
    }
}
