//! Salvages a damaged queue as the records of a new one.
//!
//! [`Remains`] gets the readable records, and the batches that follow a gap in the log. The log has
//! commands but not their outcomes, which cannot be computed after a gap. When in doubt, a job is
//! kept:
//!
//! - A put or a copy creates a job with a new id, although it may have been refused, or the job may
//!   have been finished.
//! - A delete buries its job. It may have been refused, so the job must survive. It probably
//!   succeeded, so the job must not run again unless an operator decides so.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::ops::credentials::CredentialBook;
use beanpole_protocol::TubeName;
use roaring::RoaringTreemap;

use super::backup::SKIPPED_JOBS;
use super::repeats::Repeats;
use crate::Level;
use crate::apply::commands::NewJob;
use crate::apply::keys::KEY_WINDOW;
use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::log::{Action, Batch, JobCommand, Op, OperatorAction, Part, PutKey, TokenHash};
use crate::ops::transfer::{TransferChange, TransferStep};
use crate::state::digest;
use crate::state::transfers::{Transfer, Transfers};
use crate::state::{
    Body, ColdShelves, Header, Job, JobState, KeyHash, PatternPauses, Pause, PersistedKey,
    PersistedSession, PersistedTube, Queue, Record, RuleBook, Tallies,
};

/// How the new queue may differ from the damaged one because outcomes are unknown.
#[derive(Clone, Debug, Default)]
pub struct Doubts {
    /// The ids of the jobs that were buried instead of deleted.
    pub buried: RoaringTreemap,
    /// Puts that were kept although `max_jobs` may have refused them.
    pub limited_puts: u64,
    /// Copies whose originals are unknown.
    pub missing_copies: u64,
    /// Scheduled runs for which no job was put.
    pub missing_scheduled: u64,
}

/// The state that has been salvaged so far.
#[derive(Clone, Debug)]
pub struct Remains {
    header: Header,
    /// True if a header was found. Otherwise, `header` has only what other records imply.
    has_header: bool,
    /// True if a record of the tube `default` was found. The tube exists either way.
    has_default: bool,
    /// The tubes of the new queue.
    tubes: BTreeMap<TubeName, (TubeId, PersistedTube)>,
    rule_book: RuleBook,
    /// Whether a batch has changed the rules.
    has_logged_rules: bool,
    credentials: CredentialBook,
    transfers: Transfers,
    pattern_pauses: PatternPauses,
    /// The highest level that was found.
    level: Level,
    /// Maps each id that a tube has had in the damaged queue to its id in the new one.
    tube_ids: BTreeMap<TubeId, TubeId>,
    /// The names of the new queue's tubes.
    names: BTreeMap<TubeId, TubeName>,
    /// The ids of the salvaged jobs.
    found: RoaringTreemap,
    /// The ids of the jobs that the batches try to delete.
    deleted: RoaringTreemap,
    /// The sequence numbers of the buried jobs.
    burials: RoaringTreemap,
    repeats: Repeats,
    doubts: Doubts,
    used: BTreeMap<Client, TubeId>,
    attached: BTreeMap<SessionId, TokenHash>,
    /// The time of the earliest batch. A job created since then may be both a record and a put.
    puts_since: LogicalTime,
    /// The salvaged jobs created since then, by their [`twin`] hash, so that their puts are not
    /// applied again.
    twins: BTreeSet<(u64, JobId)>,
    /// True once a batch has created a job, which means that [`SKIPPED_JOBS`] ids were skipped.
    has_puts: bool,
}

/// The owner of a used tube: a connection, or a leased session across its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Client {
    Connection(SessionId),
    Leased(TokenHash),
}

impl Default for Remains {
    /// Starts with only the tube `default`.
    fn default() -> Self {
        let mut remains = Self {
            header: Queue::new().header(),
            has_header: false,
            has_default: false,
            tubes: BTreeMap::new(),
            rule_book: RuleBook::default(),
            has_logged_rules: false,
            credentials: CredentialBook::default(),
            transfers: Transfers::default(),
            pattern_pauses: PatternPauses::default(),
            level: Level::FIRST,
            tube_ids: BTreeMap::new(),
            names: BTreeMap::new(),
            found: RoaringTreemap::new(),
            deleted: RoaringTreemap::new(),
            burials: RoaringTreemap::new(),
            repeats: Repeats::default(),
            doubts: Doubts::default(),
            used: BTreeMap::new(),
            attached: BTreeMap::new(),
            puts_since: LogicalTime(u64::MAX),
            twins: BTreeSet::new(),
            has_puts: false,
        };
        remains.add_tube(TubeId::DEFAULT, &PersistedTube::new(TubeName::default_tube(), 0));
        remains
    }
}

impl Remains {
    /// Collects what a record says about the queue, its tubes and its sessions. If several records
    /// describe the same tube or pattern, the first wins.
    pub fn look(&mut self, record: &Record) {
        match record {
            Record::Header(header) if !self.has_header => {
                let seen = std::mem::replace(&mut self.header, **header);
                self.has_header = true;
                let (next, clock) = (&mut self.header.next, &mut self.header.clock);
                next.job = next.job.max(seen.next.job);
                next.tube = next.tube.max(seen.next.tube);
                next.bury = next.bury.max(seen.next.bury);
                *clock = (*clock).max(seen.clock);
            }
            Record::Tube(TubeId::DEFAULT, persisted, _) if !self.has_default => {
                self.has_default = true;
                self.tubes.insert(persisted.name.clone(), (TubeId::DEFAULT, persisted.clone()));
            }
            Record::Tube(id, persisted, _) => self.add_tube(*id, persisted),
            Record::Session(id, persisted) => self.add_session(*id, persisted),
            Record::Credentials(book) if book.version > self.credentials.version => {
                self.credentials = CredentialBook::clone(book);
            }
            Record::Transfer(name, row)
                if self.transfers.get(name).is_none() && row.is_plausible() =>
            {
                // It may be newer than steps whose jobs were lost, so none of those counts as a repetition.
                self.transfers
                    .insert(name.clone(), Transfer { number: 0, ..Transfer::clone(row) }.into());
            }
            Record::Level(level) => {
                self.level = self.level.max(*level);
                if *level >= Level::INHERITED_RULES {
                    self.rule_book.resume_inheriting();
                }
            }
            Record::PatternPauses(pauses) => _ = self.pattern_pauses.restore(pauses.clone()),
            Record::LastRun(tube, minute) => {
                self.rule_book.last_runs.entry(tube.clone()).or_insert(*minute);
            }
            Record::Rules(pattern, persisted) if self.rule_book.get(pattern).is_none() => {
                self.rule_book.set(pattern, Some(persisted.clone()));
            }
            _ => {}
        }
    }

    /// Like [`look`](Self::look), for a record of a complete state that precedes all batches. Its
    /// op numbers and keys can be trusted to detect duplicates.
    pub fn look_at_certain(&mut self, record: &Record) {
        self.look(record);
        self.repeats.look(record);
        if let Record::Transfer(name, row) = record {
            self.transfers.insert(name.clone(), row.clone());
        }
    }

    /// Salvages a job, whose body must be in memory, and returns its record. `None` if the job was
    /// salvaged before.
    pub fn job(&mut self, id: JobId, mut job: Job) -> Option<Record> {
        if !self.found.insert(id.0) {
            return None;
        }
        if job.created >= self.puts_since
            && let Body::Here(body) = job.body()
        {
            self.twins.insert((twin(job.created, job.ttr, body), id));
        }
        // The checkpoint may be inconsistent, and the new one must not be.
        (job.tube, job.ttr) = (self.tube_of(job.tube), job.ttr.max(1));
        let header = &mut self.header;
        header.next.job = header.next.job.max(id.0.saturating_add(1));
        header.clock = header.clock.max(job.created);
        if self.deleted.contains(id.0) {
            self.doubts.buried.insert(id.0);
            job.state = self.buried(self.header.next.bury);
        } else if let JobState::Buried { sequence } = job.state {
            job.state = self.buried(sequence);
        }
        Some(Record::Job(id, job))
    }

    /// Notes the time and the deletes of a batch that will be passed to [`puts`](Self::puts). Must
    /// be called before [`job`](Self::job), which buries the deleted jobs.
    pub fn expect(&mut self, batch: &Batch) {
        self.puts_since = self.puts_since.min(batch.now);
        let deleted = |op: &Op| match op.action {
            Action::Delete { job } | Action::Scoped { command: JobCommand::Delete, job, .. } => {
                Some(job.0)
            }
            _ => None,
        };
        for part in &batch.parts {
            if let Part::Ops { ops, .. } = part {
                self.deleted.extend(ops.iter().filter_map(deleted));
            } else if let Some(action) = part.operator_action()
                && matches!(action, OperatorAction::Delete { .. } | OperatorAction::Put { .. })
            {
                self.deleted.extend(action.jobs().iter().map(|job| job.0));
            }
        }
    }

    /// True if the job has been salvaged.
    pub fn has(&self, id: JobId) -> bool {
        self.found.contains(id.0)
    }

    /// Applies the pauses, rules and limits of a batch, and returns the jobs that it creates,
    /// except those that were salvaged already. For copies, `originals` returns the known jobs
    /// among the given ids, with their bodies.
    pub fn puts(&mut self, batch: &Batch, originals: impl Fn(&[JobId]) -> Vec<Job>) -> Vec<Record> {
        self.header.clock = self.header.clock.max(batch.now);
        let mut jobs = Vec::new();
        for part in &batch.parts {
            match part {
                Part::Credentials(change) if change.version >= self.credentials.version => {
                    self.credentials.overwrite(change);
                }
                Part::Rules { pattern, rules, minute } => {
                    self.has_logged_rules = true;
                    self.rule_book.change(pattern, rules, *minute);
                }
                Part::Level { level } => self.raise_level(*level),
                Part::Limits { change } => self.header.limits = change.of(self.header.limits),
                Part::Scheduled { .. } | Part::ScheduledInZone { .. } => {
                    self.doubts.missing_scheduled += 1
                }
                Part::Operator { action, .. }
                | Part::OperatorIf { action, .. }
                | Part::OperatorBy { action, .. } => {
                    jobs.extend(self.operate(action, batch.now, &originals));
                }
                &Part::Ops { member, incarnation, first, ref ops } => {
                    jobs.extend((first.0..).zip(ops.iter()).filter_map(|(number, op)| {
                        let id = SessionId { member, incarnation, connection: op.connection };
                        let is_new = self.repeats.add_op((member, incarnation), number);
                        is_new.then(|| self.act(id, &op.action, batch.now))?
                    }));
                }
                _ => {}
            }
        }
        jobs
    }

    fn raise_level(&mut self, level: Level) {
        self.level = self.level.max(level);
        // A checkpoint may be from after the rise, but earlier entries have replaced its rules.
        if level >= Level::INHERITED_RULES && (!self.rule_book.inherits() || self.has_logged_rules)
        {
            self.rule_book.begin_inheriting();
        }
    }

    /// The idempotency keys of the new queue, after all batches.
    pub fn keys(&self) -> Vec<Record> {
        self.repeats.key_records()
    }

    /// What is uncertain about the records so far.
    pub fn doubts(&self) -> &Doubts {
        &self.doubts
    }

    /// The records that precede the jobs: the header, the tubes, the rules, the credentials, the
    /// level and the transfers.
    pub fn head(&self) -> impl Iterator<Item = Record> {
        let header = Record::Header(Box::new(self.header));
        let tubes = self.tubes.values();
        let tube = |(id, persisted): &(TubeId, PersistedTube)| {
            Record::Tube(*id, persisted.clone(), ColdShelves::default())
        };
        let rules = self.rule_book.iter().cloned();
        let rules = rules.map(|(pattern, persisted)| Record::Rules(pattern, persisted));
        let credentials = (self.credentials.version > 0).then(|| self.credentials.clone().into());
        let last_runs = self.rule_book.last_runs.iter();
        let last_runs = last_runs.map(|(tube, minute)| Record::LastRun(tube.clone(), *minute));
        let level = self.level.is_kept_by_recovery().then_some(Record::Level(self.level));
        let rules = rules.chain(last_runs).chain(credentials.map(Record::Credentials)).chain(level);
        let transfers =
            self.transfers.iter().map(|(name, row)| Record::Transfer(name.clone(), row.clone()));
        let rules = rules.chain(self.pattern_pauses.recorded().map(Record::PatternPauses));
        std::iter::once(header).chain(tubes.map(tube)).chain(rules).chain(transfers)
    }

    fn operate(
        &mut self,
        action: &OperatorAction,
        now: LogicalTime,
        originals: impl Fn(&[JobId]) -> Vec<Job>,
    ) -> Vec<Record> {
        match action {
            OperatorAction::Put { tube, priority, delay, ttr, body, .. } => {
                let new = NewJob { priority: *priority, delay: *delay, ttr: *ttr, body };
                let tube = self.tube_named(tube);
                let (id, job) = self.put(tube, &new, now);
                job.map(|job| Record::Job(id, job)).into_iter().collect()
            }
            OperatorAction::Copy { jobs, to } => {
                let (tube, found) = (self.tube_named(to), originals(jobs));
                self.doubts.missing_copies += (jobs.len() - found.len()) as u64;
                found.into_iter().map(|job| self.copy(job, tube, now)).collect()
            }
            OperatorAction::Transfer(step) => self.take_step(step, now),
            OperatorAction::Pause { tubes, seconds } => {
                let until = after(now, *seconds);
                let pause = Pause { until, length: *seconds, operator_until: Some(until) };
                for tube in tubes {
                    *self.pause_of(tube) = (*seconds > 0).then_some(pause);
                }
                Vec::new()
            }
            OperatorAction::PauseNew { pattern, seconds } => {
                self.pattern_pauses.set(pattern, *seconds, now);
                Vec::new()
            }
            OperatorAction::RaiseIds { next } => {
                self.header.next.job = self.header.next.job.max(next.0);
                Vec::new()
            }
            OperatorAction::Delete { .. }
            | OperatorAction::Kick { .. }
            | OperatorAction::Bury { .. }
            | OperatorAction::Release { .. }
            | OperatorAction::Retry { .. }
            | OperatorAction::Move { .. } => Vec::new(),
        }
    }

    /// The jobs that a step publishes. Its number may follow a gap. No limit applies, because the source may have deleted
    /// any job that was offered.
    fn take_step(&mut self, step: &TransferStep, now: LogicalTime) -> Vec<Record> {
        let is_later =
            self.transfers.get(&step.transfer).is_none_or(|row| step.number > row.number);
        let mut records = Vec::new();
        // After a gap, a piece may belong to another body.
        if is_later && !matches!(step.change, TransferChange::Append(_))
            || self.transfers.is_next(step)
        {
            for staged in self.transfers.apply(step, now, |_, _| Ok(())) {
                let (facts, delay, body) = (&staged.facts, staged.delay_at(now), &staged.body());
                let new = NewJob { priority: facts.priority, delay, ttr: facts.ttr, body };
                let tube = self.tube_named(&facts.tube);
                let (id, Some(mut job)) = self.put(tube, &new, now) else { continue };
                if facts.is_buried {
                    job.state = self.buried(self.header.next.bury);
                }
                records.push(Record::Job(id, job));
            }
        }
        records
    }

    fn act(&mut self, id: SessionId, action: &Action, now: LogicalTime) -> Option<Record> {
        let client = self.client(id);
        match action {
            Action::Put { priority, delay, ttr, body, key } => {
                let new = NewJob { priority: *priority, delay: *delay, ttr: *ttr, body };
                let tube = self.used.get(&client).copied().unwrap_or(TubeId::DEFAULT);
                return self.client_put(tube, &new, key.as_deref(), now);
            }
            Action::PauseTube { tube, delay } => {
                let pause = self.pause_of(tube);
                // A client cannot shorten an operator's pause.
                let operator_until = pause.and_then(|pause| pause.operator_until);
                let until = after(now, *delay);
                if operator_until.is_none_or(|end| end <= until) {
                    *pause = Some(Pause { until, length: *delay, operator_until });
                }
            }
            Action::Use { tube } => {
                let tube = self.tube_named(tube);
                self.used.insert(client, tube);
            }
            Action::Early(early) => return self.act(id, &early.into(), now),
            Action::Attach { token, .. } => _ = self.attached.insert(id, *token),
            Action::Detach | Action::Disconnect => _ = self.attached.remove(&id),
            Action::Close | Action::Leave | Action::End { .. } => _ = self.used.remove(&client),
            _ => {}
        }
        None
    }

    /// The job of a client's put, unless it was salvaged already or the put repeats an earlier one.
    fn client_put(
        &mut self,
        tube: TubeId,
        new: &NewJob<'_>,
        key: Option<&PutKey>,
        now: LogicalTime,
    ) -> Option<Record> {
        let name = self.names[&tube].clone();
        // Only an identical put is certainly a repeat. A different one may have succeeded, if the
        // original queue had already dropped the key.
        if let Some(key) = key
            && let Some(known) = self.repeats.key(KeyHash(key.key), now)
            && (known.body, known.tube) == (key.body, digest::of_text(name.as_str()))
        {
            return None;
        }
        let (id, job) = self.put(tube, new, now);
        if let Some(key) = key {
            let sequence = self.header.next.key;
            self.header.next.key += 1;
            let (tube, until) = (digest::of_text(name.as_str()), now.after(KEY_WINDOW));
            let persisted = PersistedKey { sequence, job: id, body: key.body, tube, until };
            self.repeats.add_key(KeyHash(key.key), persisted);
        }
        let record = Record::Job(id, job?);
        self.doubts.limited_puts += u64::from(self.rule_book.rules_of(&name).max_jobs().is_some());
        Some(record)
    }

    /// The id of a put's job, and the job itself unless it was salvaged already.
    fn put(&mut self, tube: TubeId, new: &NewJob<'_>, now: LogicalTime) -> (JobId, Option<Job>) {
        let (priority, delay, ttr, body) = (new.priority, new.delay, new.ttr.max(1), new.body);
        let digest = twin(now, ttr, body);
        let mut twins = self.twins.range((digest, JobId(0))..=(digest, JobId(u64::MAX)));
        if let Some(&(_, id)) = twins.next() {
            self.twins.remove(&(digest, id));
            return (id, None);
        }
        let state = match delay {
            0 => JobState::Ready { since: None },
            seconds => JobState::Delayed { until: after(now, seconds) },
        };
        let (tallies, body) = (Tallies::default(), Body::Here(body.clone()));
        let job =
            Job { tube, priority, delay, ttr, created: now, state, tallies, body, failure: None };
        (self.new_job(), Some(job))
    }

    fn copy(&mut self, job: Job, tube: TubeId, now: LogicalTime) -> Record {
        let state = match job.state {
            JobState::Buried { .. } => self.buried(self.header.next.bury),
            JobState::Delayed { .. } => job.state,
            _ => JobState::Ready { since: None },
        };
        let mut copy =
            Job { tube, created: now, state, tallies: Tallies::default(), failure: None, ..job };
        if matches!(state, JobState::Ready { .. }) {
            copy.set_ready(now);
        }
        Record::Job(self.new_job(), copy)
    }

    /// The state of a buried job with this sequence number, or with a new one if it is taken.
    fn buried(&mut self, wanted: u64) -> JobState {
        let next = &mut self.header.next.bury;
        let sequence = if self.burials.contains(wanted) { *next } else { wanted };
        self.burials.insert(sequence);
        *next = (*next).max(sequence.saturating_add(1));
        JobState::Buried { sequence }
    }

    fn pause_of(&mut self, name: &TubeName) -> &mut Option<Pause> {
        self.tube_named(name);
        &mut self.tubes.get_mut(name).expect("it was just added").1.pause
    }

    fn client(&self, id: SessionId) -> Client {
        self.attached.get(&id).map_or(Client::Connection(id), |token| Client::Leased(*token))
    }

    fn add_session(&mut self, id: SessionId, persisted: &PersistedSession) {
        let tube = self.tube_of(persisted.used);
        let client = match &persisted.lease {
            Some(lease) => Client::Leased(lease.token),
            None => Client::Connection(id),
        };
        self.used.insert(client, tube);
        if let Some((lease, connection)) = persisted.lease.as_ref().zip(persisted.connection_of(id))
        {
            self.attached.insert(connection, lease.token);
        }
    }

    fn add_tube(&mut self, id: TubeId, persisted: &PersistedTube) {
        let known =
            self.tubes.entry(persisted.name.clone()).or_insert_with(|| (id, persisted.clone()));
        self.tube_ids.insert(id, known.0);
        self.names.insert(known.0, persisted.name.clone());
        let next = &mut self.header.next.tube;
        *next = (*next).max(id.0.saturating_add(1));
    }

    /// A tube's id in the new queue. A tube whose name is lost is named `recovered-` and its id.
    fn tube_of(&mut self, id: TubeId) -> TubeId {
        if let Some(known) = self.tube_ids.get(&id) {
            return *known;
        }
        let name = TubeName::new(format!("recovered-{}", id.0).as_bytes()).expect("it is a name");
        self.add_tube(id, &PersistedTube::new(name, id.0));
        id
    }

    fn tube_named(&mut self, name: &TubeName) -> TubeId {
        if let Some((id, _)) = self.tubes.get(name) {
            return *id;
        }
        let id = TubeId(self.header.next.tube);
        self.add_tube(id, &PersistedTube::new(name.clone(), id.0));
        id
    }

    fn new_job(&mut self) -> JobId {
        let skipped = if self.has_puts { 0 } else { SKIPPED_JOBS };
        self.has_puts = true;
        let next = &mut self.header.next.job;
        let id = *next + skipped;
        *next = id + 1;
        JobId(id)
    }
}

fn after(now: LogicalTime, seconds: u32) -> LogicalTime {
    now.after(Duration::from_secs(seconds.into()))
}

/// A hash by which a salvaged job is matched with its put, which has no job id.
fn twin(created: LogicalTime, ttr: u32, body: &[u8]) -> u64 {
    let bytes = created.0.to_le_bytes().into_iter().chain(ttr.to_le_bytes());
    digest::of_bytes(bytes.chain(body.iter().copied()))
}
