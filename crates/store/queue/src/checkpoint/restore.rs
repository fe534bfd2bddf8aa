//! Restores the state from the records of a checkpoint, and derives its indexes.
//!
//! Records come from a disk or another member, so they are untrusted. Every invariant that the rest
//! of the crate relies on is checked here, and a violation is an error, never a panic.

use std::collections::BTreeSet;

use beanpole_protocol::TubeName;

use super::loading::{HotLimit, Loading};
use super::shaping::ShapingRecords;
use crate::apply::deadline::warning_time;
use crate::apply::keys::KEYS_MAX;
use crate::ids::{Incarnation, LogicalTime, MemberId, SessionId, TubeId};
use crate::index::jobs::Places;
use crate::level::Level;
use crate::state::validation::{
    Item, NUMBER_MAX, RestoreError, check_job, contradiction, is_plausible, require,
};
use crate::state::{
    BlockedBy, ColdJobs, Continuation, Deadlines, ExpiredSessions, FailureCounts, Header, JobState,
    KEPT_OUTCOMES_MAX, Kept, Lease, Leases, Member, MemberState, Order, PersistedMember,
    PersistedTube, Queue, Record, Responsiveness, Session, SessionState, Timer, Tube, Waiter,
};

impl Queue {
    /// Restores the state from a checkpoint. `cold` must have the jobs that were cold at that
    /// checkpoint.
    ///
    /// # Errors
    ///
    /// If the records are incomplete or inconsistent.
    pub fn restore(
        records: impl Iterator<Item = Record>,
        cold: Box<dyn ColdJobs>,
    ) -> Result<Self, RestoreError> {
        let unlimited =
            HotLimit { bytes_max: u64::MAX, evicted_bytes: 0, before_eviction: &mut || true };
        Self::restore_within(records, cold, unlimited)
    }

    /// Like [`restore`](Self::restore), but evicts jobs to stay within `limit`.
    ///
    /// # Errors
    ///
    /// If the records are incomplete or inconsistent.
    pub fn restore_within(
        mut records: impl Iterator<Item = Record>,
        cold: Box<dyn ColdJobs>,
        limit: HotLimit<'_>,
    ) -> Result<Self, RestoreError> {
        let Some(Record::Header(header)) = records.next() else {
            return Err(RestoreError::NoHeader);
        };
        let mut queue = Self::without_tubes();
        queue.clock = header.clock;
        queue.returned = header.returned;
        queue.next = header.next;
        queue.totals = header.totals;
        queue.running_digest = header.running_digest;
        queue.limits = header.limits;
        queue.expired_sessions = ExpiredSessions::beginning_at(header.clock).into();
        queue.cold = cold;
        let mut loading = Loading::new(limit);
        let mut counted = FailureCounts::default();
        let mut shaping = ShapingRecords::default();
        for record in records {
            if let Record::Job(_, job) = &record
                && let Some(group) = job.failure_group()
            {
                counted.add(group);
            }
            loading.look_at(&queue, &record)?;
            queue.add_record(record, &mut shaping)?;
            loading.evict(&mut queue)?;
        }
        let mut found = queue.lengths();
        found.jobs += loading.evicted_jobs();
        if found != header.lengths {
            return Err(RestoreError::Incomplete { announced: header.lengths, found });
        }
        check_numbers(&header)?;
        loading.end(&mut queue)?;
        queue.derive_tubes()?;
        let unfinished = queue.unfinished();
        queue.derive_members(&unfinished)?;
        queue.derive_sessions(&unfinished)?;
        queue.derive_cold();
        queue.derive_failures(counted)?;
        queue.derive_jobs()?;
        queue.derive_waits(&unfinished)?;
        queue.check_continuations()?;
        queue.derive_shaping(shaping)?;
        queue.derive_contended();
        queue.watch_heads();
        queue.derive_keys()?;
        queue.check_tubes()?;
        Ok(queue)
    }

    fn add_record(
        &mut self,
        record: Record,
        shaping: &mut ShapingRecords,
    ) -> Result<(), RestoreError> {
        let (item, new) = match record {
            Record::Header(_) => return Err(RestoreError::SecondHeader),
            Record::Member(id, persisted) => {
                (Item::Member(id), self.members.insert(id, Member::new(persisted)))
            }
            Record::Tube(id, persisted, cold) => {
                (Item::Tube(id), self.tubes.insert(id, Tube { cold, ..Tube::new(persisted) }))
            }
            Record::Session(id, persisted) => {
                (Item::Session(id), self.sessions.insert(id, Session::new(persisted)))
            }
            Record::Job(id, job) => (Item::Job(id), self.jobs.insert(id, job)),
            Record::Continuation(id, Kept(kept)) => {
                (Item::Continuation(id.0), self.continuations.insert(id, kept))
            }
            Record::Key(id, persisted) => (Item::Key(id), self.keys.insert(id, persisted)),
            Record::Level(level) => (Item::Level, self.add_level(level)?),
            Record::Peer(id, peer) => (Item::Session(id), self.peers.insert(id, peer)),
            Record::WaitScope(id, scope) => (Item::Session(id), self.wait_scopes.insert(id, scope)),
            Record::Pool(id, pool) => (Item::Tube(id), shaping.pools.insert(id, pool).is_none()),
            Record::Shaping(id, tube) => (Item::Tube(id), shaping.tubes.insert(id, tube).is_none()),
            Record::PoolClock(id, it) => (Item::Tube(id), shaping.clocks.insert(id, it).is_none()),
            Record::Account(id, it) => (Item::Tube(id), shaping.accounts.insert(id, it).is_none()),
            Record::ColdBytes(..) => return Ok(()),
            Record::ExpiredSessions(expired) => {
                self.expired_sessions = expired;
                let is_valid = self.expired_sessions.is_within_limit();
                return require(is_valid, Item::Header, "remembers too many sessions");
            }
            Record::SessionEpoch(epoch) => {
                require(epoch > 0 && is_plausible(&epoch), Item::Header, "has an invalid epoch")?;
                (Item::Header, std::mem::replace(&mut self.session_epoch, epoch) == 0)
            }
            Record::Failed(group, jobs) => {
                let (item, is_valid) = (Item::Tube(group.tube), jobs > 0 && is_plausible(&jobs));
                require(is_valid, item, "has an invalid count of failed jobs")?;
                (item, self.failure_counts.0.insert(group, jobs).is_none())
            }
            Record::LastLocalTurn(tube, minute) => {
                (Item::Rules, self.rule_book.last_local_turns.insert(tube, minute).is_none())
            }
            Record::LastRun(tube, minute) => {
                (Item::Rules, self.rule_book.last_runs.insert(tube, minute).is_none())
            }
            Record::Transfer(name, row) => {
                let is_valid = row.is_plausible() && is_plausible(&row.number);
                require(is_valid, Item::Header, "has an invalid transfer")?;
                (Item::Header, self.transfers.insert(name, row))
            }
            Record::OverrunCut(at) => (Item::Rules, self.overrun_cut.replace(at).is_none()),
            Record::PatternPauses(pauses) => (Item::Rules, self.pattern_pauses.restore(pauses)),
            Record::Rollout(rollout) => (Item::Rules, self.rollout.replace(rollout).is_none()),
            Record::Credentials(book) => {
                (Item::Credentials, std::mem::replace(&mut self.credentials, book).version == 0)
            }
            Record::Rules(pattern, persisted) => {
                let item = Item::Rules;
                require(!persisted.rules.is_empty(), item, "are empty")?;
                let new = self.rule_book.get(&pattern).is_none();
                require(self.rule_book.set(&pattern, Some(persisted)), item, "are too many")?;
                (item, new)
            }
        };
        require(new, item, "is recorded twice")
    }

    /// Returns false if there was a level already.
    fn add_level(&mut self, level: Level) -> Result<bool, RestoreError> {
        require(level <= Level::NEWEST, Item::Level, "is of a newer version")?;
        require(level > Level::FIRST, Item::Level, "has a redundant record")?;
        if level >= Level::INHERITED_RULES {
            self.rule_book.resume_inheriting();
        }
        Ok(std::mem::replace(&mut self.level, level) == Level::FIRST)
    }

    fn derive_tubes(&mut self) -> Result<(), RestoreError> {
        let mut order = vec![None; self.tubes.len()];
        for (id, tube) in self.tubes.iter() {
            let item = Item::Tube(*id);
            let PersistedTube { name, place, pause, total_jobs, deletes, pauses } = &tube.persisted;
            let is_sound = [total_jobs, deletes, pauses].into_iter().all(is_plausible);
            require(id.0 < self.next.tube, item, "has an id that was never allocated")?;
            require(is_sound, item, "has a counter that is too large")?;
            self.tables.add_name(tube);
            let new = self.tube_ids.insert(name.clone(), *id).is_none();
            require(new, item, "has a duplicate name")?;
            let place = usize::try_from(*place).ok().and_then(|place| order.get_mut(place));
            let earlier = place.map(|place| place.replace(*id));
            require(earlier == Some(None), item, "has an invalid or duplicate position")?;
            if let Some(pause) = pause {
                self.deadlines.add(pause.until, Timer::Pause(*id));
            }
            require(tube.cold.is_plausible(), item, "has an invalid count of jobs on disk")?;
        }
        // The tubes have distinct positions below their number, so every position is filled.
        self.tube_order = order.into_iter().flatten().collect();
        let default = self.tube_ids.get(&TubeName::default_tube());
        require(default == Some(&TubeId::DEFAULT), Item::Tube(TubeId::DEFAULT), "is not `default`")
    }

    fn derive_members(&mut self, unfinished: &Unfinished) -> Result<(), RestoreError> {
        for (id, member) in self.members.iter() {
            let item = Item::Member(*id);
            if let Some(until) = member.persisted.grace_until {
                self.deadlines.add(until, Timer::Grace(*id));
            }
            if let Responsiveness::Returning { from, before } = member.persisted.responsiveness {
                let plausible = from <= before && before <= self.next.wait;
                require(plausible, item, "refers to waiting clients that do not exist")?;
                let over = member.persisted.state != MemberState::Living;
                require(
                    over || unfinished.returning.contains(id),
                    item,
                    "has an unfinished release that cannot complete",
                )?;
            }
        }
        Ok(())
    }

    fn derive_sessions(&mut self, unfinished: &Unfinished) -> Result<(), RestoreError> {
        for (id, _) in self.peers.iter() {
            require(
                self.sessions.contains(id),
                Item::Session(*id),
                "has a worker but does not exist",
            )?;
        }
        for (id, session) in self.sessions.iter() {
            let item = Item::Session(*id);
            let persisted = &session.persisted;
            let mut home = Home::Nobody;
            if let Some(connection) = persisted.connection_of(*id) {
                let member = self.members.change(&connection.member);
                let member = member.ok_or(contradiction(item, "is of an unknown member"))?;
                home = Home::of(connection, member.persisted, id.is_leased(), unfinished);
                if home == Home::Living && !persisted.closing {
                    member.add(persisted);
                }
            }
            require(home != Home::LeftOver, item, "is orphaned")?;
            if persisted.closing {
                require(persisted.has_let_go(), item, "is closing but still holds resources")?;
                let ends = home == Home::Ending || unfinished.closing.contains(id);
                require(ends, item, "has an unfinished close that cannot complete")?;
                continue;
            }
            require(persisted.lease.is_some() == id.is_leased(), item, "has a mismatched lease")?;
            if let Some(lease) = &persisted.lease {
                self.leases.derive(*id, lease, &mut self.deadlines)?;
                require(
                    id.connection.0 < self.next.session,
                    item,
                    "has an id that was never allocated",
                )?;
                self.tables.kept_outcomes += lease.kept.len() as u64;
            }
            let distinct: BTreeSet<_> = persisted.watched.iter().collect();
            require(!distinct.is_empty(), item, "watches nothing")?;
            require(distinct.len() == persisted.watched.len(), item, "watches a tube twice")?;
            let used = self.tubes.change(&persisted.used);
            used.ok_or(contradiction(item, "uses a tube that does not exist"))?.using += 1;
            for tube in &persisted.watched {
                let tube = self.tubes.change(tube);
                tube.ok_or(contradiction(item, "watches a tube that does not exist"))?.watching +=
                    1;
            }
            let counted = persisted.watched.iter().filter(|tube| **tube != TubeId::DEFAULT);
            self.watches += counted.count() as u64;
        }
        Ok(())
    }

    /// Adds the cold jobs to the counts, and sets the timer of each tube's first cold delayed job.
    /// Cold ready jobs count as ready since the checkpoint.
    fn derive_cold(&mut self) {
        let ids: Vec<TubeId> = self.tubes.iter().map(|(id, _)| *id).collect();
        for id in ids {
            let places = self.places(id);
            let cold = places.tube.cold;
            places.tube.urgent += cold.urgent;
            places.tube.bytes += cold.bytes;
            places.counts.urgent += cold.urgent;
            places.counts.ready += cold[Order::Ready].count;
            places.counts.delayed += cold[Order::Delayed].count;
            places.counts.buried += cold[Order::Buried].count;
            if let Some((until, job)) = cold[Order::Delayed].first {
                places.deadlines.add(LogicalTime(until), Timer::Delay(job, id));
            }
            if cold[Order::Ready].first.is_some() {
                self.cold_heads.insert(id, self.clock);
            }
        }
    }

    /// Falls back on `counted`, the counts of the job records, if the checkpoint has no failure
    /// counts of its own. That is so in a backup, where all jobs are records.
    fn derive_failures(&mut self, counted: FailureCounts) -> Result<(), RestoreError> {
        if self.failure_counts.0.is_empty() {
            self.failure_counts = counted;
        }
        self.failure_counts.0.keys().try_for_each(|group| {
            require(
                self.tubes.contains(&group.tube),
                Item::Tube(group.tube),
                "has failed jobs but does not exist",
            )
        })
    }

    fn derive_jobs(&mut self) -> Result<(), RestoreError> {
        for (id, job) in self.jobs.iter() {
            let item = Item::Job(*id);
            check_job(&self.next, *id, job)?;
            let tube = self.tubes.change(&job.tube);
            let tube = tube.ok_or(contradiction(item, "is in a tube that does not exist"))?;
            match job.state {
                JobState::Ready { .. } | JobState::Delayed { .. } => {}
                JobState::Reserved { by, .. } => {
                    require(self.sessions.contains(&by), item, "is reserved by no session")?;
                }
                JobState::Buried { sequence } => {
                    let alone = !tube.buried.contains_key(&sequence);
                    require(alone, item, "has a duplicate burial sequence number")?;
                }
            }
            self.job_counts.add_bytes(job);
            tube.bytes += job.body.length();
            let mut places = Places {
                id: job.tube,
                tube,
                hot_tubes: &mut self.hot_tubes,
                sessions: &mut self.sessions,
                deadlines: &mut self.deadlines,
                counts: &mut self.job_counts,
            };
            places.enter(*id, job.priority, job.state);
        }
        Ok(())
    }

    fn derive_waits(&mut self, unfinished: &Unfinished) -> Result<(), RestoreError> {
        let mut sequences = BTreeSet::new();
        for (id, session) in self.sessions.iter() {
            let item = Item::Session(*id);
            let (sequence, until) = match session.persisted.blocked_by {
                BlockedBy::Nothing => continue,
                BlockedBy::Kick => {
                    let is_kicking = unfinished.kicking.contains(id);
                    require(is_kicking, item, "refers to a kick that does not exist")?;
                    continue;
                }
                BlockedBy::Reserve { sequence, until } => (sequence, until),
            };
            require(
                sequence < self.next.wait,
                item,
                "has a wait sequence number that was never allocated",
            )?;
            require(sequences.insert(sequence), item, "has a duplicate wait sequence number")?;
            let has_overdue = session.reserved.iter().any(|(_, job)| self.job(*job).is_overdue());
            require(!has_overdue, item, "waits although it has an overdue job")?;
            self.tables.waits += 1;
            if let Some(until) = until {
                self.deadlines.add(until, Timer::WaitOver(*id));
            }
            if let Some((deadline, _)) = session.reserved.first() {
                self.deadlines.add(warning_time(*deadline), Timer::DeadlineSoon(*id));
            }
            let Some(connection) = session.persisted.connection_of(*id) else { continue };
            for tube in &session.persisted.watched {
                let tube = self.tubes.change(tube).expect("watched tubes were checked");
                self.tables.add_waiter(tube, Waiter::new(connection, sequence));
            }
            let member = self.members.change(&connection.member).expect("it was checked");
            if member.persisted.is_alive(connection.incarnation) {
                member.waiters.insert(sequence, connection.connection);
            }
        }
        Ok(())
    }

    fn check_continuations(&mut self) -> Result<(), RestoreError> {
        for (id, continuation) in self.continuations.iter() {
            let item = Item::Continuation(id.0);
            require(id.0 < self.next.continuation, item, "has an id that was never allocated")?;
            match continuation {
                Continuation::EndIncarnations { member, last }
                | Continuation::DetachIncarnations { member, last } => {
                    let member = self.members.get(member);
                    let persisted =
                        member.ok_or(contradiction(item, "is of an unknown member"))?.persisted;
                    let over = *last < persisted.incarnation
                        || *last == persisted.incarnation && persisted.state != MemberState::Living;
                    require(over, item, "ends an incarnation that is not over")?;
                }
                Continuation::Return { member } => {
                    require(self.members.contains(member), item, "is of an unknown member")?;
                }
                // The session may have been removed already.
                Continuation::EndSession { session } | Continuation::LeaveSession { session } => {
                    let ended = self.sessions.get(session);
                    let ending = ended.is_none_or(|session| session.persisted.closing);
                    require(ending, item, "ends a session that has not closed")?;
                }
                Continuation::Abandon { .. } => {}
                Continuation::Serve => {
                    let first = !std::mem::replace(&mut self.serving, true);
                    require(first, item, "serves beside another")?;
                }
                Continuation::Kick { kick, .. } => {
                    let is_sound = [&kick.left, &kick.kicked].into_iter().all(is_plausible);
                    require(is_sound, item, "has a counter that is too large")?;
                }
            }
        }
        Ok(())
    }

    fn derive_keys(&mut self) -> Result<(), RestoreError> {
        for (hash, persisted) in self.keys.iter() {
            let item = Item::Key(*hash);
            let alone = self.key_order.insert(persisted.sequence, *hash).is_none();
            require(alone, item, "has a duplicate sequence number")?;
            require(
                persisted.sequence < self.next.key,
                item,
                "has a sequence number that was never allocated",
            )?;
            require(
                persisted.job.0 < self.next.job,
                item,
                "refers to a job id that was never allocated",
            )?;
        }
        require(self.keys.len() <= KEYS_MAX, Item::Header, "remembers too many keys")
    }

    fn derive_contended(&mut self) {
        let ids: Vec<TubeId> = self.tubes.iter().map(|(id, _)| *id).collect();
        for id in ids {
            self.take_rules(id);
        }
    }

    fn check_tubes(&self) -> Result<(), RestoreError> {
        for (id, tube) in self.tubes.iter() {
            let item = Item::Tube(*id);
            require(!tube.is_unused(*id), item, "is unreferenced")?;
            let idle = tube.first(Order::Ready).is_none() || self.first_waiter(*id).is_none();
            let excused = !tube.hands_out() || !self.has_room() || tube.shaping.is_some();
            require(excused || idle, item, "has ready jobs and waiters")?;
        }
        Ok(())
    }

    fn unfinished(&self) -> Unfinished {
        let mut found = Unfinished::default();
        for (_, continuation) in self.continuations.iter() {
            match *continuation {
                Continuation::EndSession { session } | Continuation::LeaveSession { session } => {
                    found.closing.insert(session);
                }
                Continuation::Kick { session, .. } => _ = found.kicking.insert(session),
                Continuation::Return { member } => _ = found.returning.insert(member),
                Continuation::EndIncarnations { member, last } => {
                    found.ending.insert((member, last));
                }
                Continuation::DetachIncarnations { member, last } => {
                    found.detaching.insert((member, last));
                }
                Continuation::Serve | Continuation::Abandon { .. } => {}
            }
        }
        found
    }
}

/// What the continuations have yet to finish.
#[derive(Default)]
struct Unfinished {
    closing: BTreeSet<SessionId>,
    kicking: BTreeSet<SessionId>,
    returning: BTreeSet<MemberId>,
    /// The sessions of a member are being ended, up to and including an incarnation.
    ending: BTreeSet<(MemberId, Incarnation)>,
    /// The same for leased sessions, which are being detached.
    detaching: BTreeSet<(MemberId, Incarnation)>,
}

/// The status of the incarnation that a session's connection belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Home {
    /// The session is detached, so it has no connection.
    Nobody,
    /// The incarnation is live.
    Living,
    /// The incarnation has ended, and a continuation or a grace timer will close or detach the
    /// session.
    Ending,
    /// The incarnation has ended or never started, and nothing will close the session.
    LeftOver,
}

impl Home {
    fn of(
        connection: SessionId,
        persisted: PersistedMember,
        is_leased: bool,
        unfinished: &Unfinished,
    ) -> Self {
        let SessionId { member, incarnation, .. } = connection;
        if persisted.is_alive(incarnation) {
            return Self::Living;
        }
        let ending = if is_leased { &unfinished.detaching } else { &unfinished.ending };
        let is_ending =
            ending.range((member, incarnation)..).next().is_some_and(|it| it.0 == member);
        let is_graced = !is_leased && persisted.grace_until.is_some();
        if incarnation <= persisted.incarnation
            && (is_ending || is_graced && incarnation < persisted.incarnation)
        {
            Self::Ending
        } else {
            Self::LeftOver
        }
    }
}

impl Leases {
    /// Validates a lease, adds it to the indexes, and sets its timer if it is detached.
    fn derive(
        &mut self,
        id: SessionId,
        lease: &Lease,
        deadlines: &mut Deadlines,
    ) -> Result<(), RestoreError> {
        let item = Item::Session(id);
        let first = self.by_token.insert(lease.token, id).is_none();
        require(first, item, "has a duplicate token")?;
        match lease.state {
            SessionState::Attached(connection) => {
                let alone = self.by_connection.insert(connection, id).is_none();
                require(alone, item, "shares a connection")?;
            }
            SessionState::Detached { until } => deadlines.add(until, Timer::Lease(id)),
        }
        let numbers = lease.kept.iter().map(|(number, _)| *number).chain(lease.waiting);
        let rising = numbers.clone().zip(numbers.clone().skip(1)).all(|(one, next)| one < next);
        require(rising, item, "has stored replies that are out of order")?;
        let greatest = numbers.last().unwrap_or_default();
        require(
            greatest <= lease.last && lease.last <= NUMBER_MAX,
            item,
            "has a stored reply to a future command",
        )?;
        require(lease.kept.len() <= KEPT_OUTCOMES_MAX, item, "has too many stored replies")
    }
}

fn check_numbers(header: &Header) -> Result<(), RestoreError> {
    let plausible = header.next.all().iter().chain(&header.totals.all()).all(is_plausible);
    require(plausible, Item::Header, "has a number out of range")
}
