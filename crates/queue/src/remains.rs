//! What is left of a damaged queue, as the records of a new one.
//!
//! [`Remains`] is told of the records that could be read, and of batches whose outcomes are not certain: from those
//! it takes the puts, whose jobs may have been finished already, and get new ids. It also takes the deletes: whoever
//! deletes a job has finished it, or does not want it, whatever the outcome was.

use std::collections::BTreeMap;

use beanpole_protocol::TubeName;

use crate::backup::SKIPPED_JOBS;
use crate::commands::NewJob;
use crate::digest;
use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::log::{Action, Batch, Op, OperatorAction, Part, TokenHash};
use crate::state::{
    Body, ColdShelves, Header, Job, JobState, Queue, Record, RuleBook, SessionFacts, Tallies,
    TubeFacts,
};

/// What was found so far.
#[derive(Clone, Debug)]
pub struct Remains {
    header: Header,
    /// Whether a record of it was found. It only has what others tell otherwise.
    has_header: bool,
    /// The tubes of the new queue.
    tubes: BTreeMap<TubeName, (TubeId, TubeFacts)>,
    rule_book: RuleBook,
    /// Their ids, by those that the tubes had at some time.
    tube_ids: BTreeMap<TubeId, TubeId>,
    found: JobIds,
    deleted: JobIds,
    used: BTreeMap<Client, TubeId>,
    attached: BTreeMap<SessionId, TokenHash>,
    /// Jobs that were put from then on may be in the batches too.
    puts_since: LogicalTime,
    /// How many such jobs were found, by a digest of what a put tells of them.
    twins: BTreeMap<u64, u32>,
    /// Whether a put was taken from a batch.
    has_puts: bool,
}

/// A set of ids, 64 in each word.
#[derive(Clone, Debug, Default)]
struct JobIds(BTreeMap<u64, u64>);

/// Who uses a tube.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Client {
    Connection(SessionId),
    Leased(TokenHash),
}

impl Default for Remains {
    /// Nothing was found yet.
    fn default() -> Self {
        let mut remains = Self {
            header: Queue::new().header(),
            has_header: false,
            tubes: BTreeMap::new(),
            rule_book: RuleBook::default(),
            tube_ids: BTreeMap::new(),
            found: JobIds::default(),
            deleted: JobIds::default(),
            used: BTreeMap::new(),
            attached: BTreeMap::new(),
            puts_since: LogicalTime(u64::MAX),
            twins: BTreeMap::new(),
            has_puts: false,
        };
        remains.add_tube(TubeId::DEFAULT, &TubeFacts::new(TubeName::default_tube(), 0));
        remains
    }
}

impl Remains {
    /// Takes in what a record says of the queue and its tubes. Of several, the first counts.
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
            Record::Tube(id, facts, _) => self.add_tube(*id, facts),
            Record::Session(id, facts) => self.add_session(*id, facts),
            Record::Rules(pattern, facts) if self.rule_book.get(pattern).is_none() => {
                self.rule_book.set(pattern, Some(facts.clone()));
            }
            _ => {}
        }
    }

    /// The record of a job, whose body must be in memory; `None` if the job was found before, or deleted.
    pub fn job(&mut self, id: JobId, mut job: Job) -> Option<Record> {
        if !self.found.insert(id) {
            return None;
        }
        if job.created >= self.puts_since
            && let Body::Here(body) = job.body()
        {
            *self.twins.entry(twin(job.created, job.ttr, body)).or_default() += 1;
        }
        if self.deleted.has(id) {
            return None;
        }
        job.tube = self.tube_of(job.tube);
        let header = &mut self.header;
        header.next.job = header.next.job.max(id.0.saturating_add(1));
        header.clock = header.clock.max(job.created);
        if let JobState::Buried { sequence } = job.state {
            header.next.bury = header.next.bury.max(sequence.saturating_add(1));
        }
        Some(Record::Job(id, job))
    }

    /// Announces a batch for [`puts`](Self::puts). To be called before [`job`](Self::job), which leaves out what the
    /// batch deletes.
    pub fn expect(&mut self, batch: &Batch) {
        self.puts_since = self.puts_since.min(batch.now);
        let deleted =
            |op: &Op| if let Action::Delete { job } = op.action { Some(job) } else { None };
        for part in &batch.parts {
            let jobs = match part {
                Part::Ops { ops, .. } => ops.iter().filter_map(deleted).collect(),
                Part::Operator { action: OperatorAction::Delete { jobs }, .. } => jobs.clone(),
                Part::Operator {
                    action: OperatorAction::Put { replaces: Some(job), .. }, ..
                } => vec![*job],
                _ => continue,
            };
            jobs.into_iter().for_each(|job| _ = self.deleted.insert(job));
        }
    }

    /// Whether the job was found or deleted.
    pub fn has(&self, id: JobId) -> bool {
        self.found.has(id) || self.deleted.has(id)
    }

    /// The puts of a batch, as new jobs. Without those that were found as jobs.
    pub fn puts(&mut self, batch: &Batch) -> Vec<Record> {
        self.header.clock = self.header.clock.max(batch.now);
        let mut jobs = Vec::new();
        for part in &batch.parts {
            if let Part::Rules { pattern, rules, minute } = part {
                self.rule_book.change(pattern, rules, *minute);
            }
            if let Part::Operator { action, .. } = part
                && let OperatorAction::Put { tube, priority, delay, ttr, body, .. } = action
            {
                let new = NewJob { priority: *priority, delay: *delay, ttr: *ttr, body };
                let tube = self.tube_named(tube);
                jobs.extend(self.put(tube, &new, batch.now));
            }
            let Part::Ops { member, incarnation, ops, .. } = part else { continue };
            for op in ops.iter() {
                let (member, incarnation) = (*member, *incarnation);
                let id = SessionId { member, incarnation, connection: op.connection };
                jobs.extend(self.act(id, &op.action, batch.now));
            }
        }
        jobs
    }

    /// The header and the tubes of what was found so far.
    pub fn head(&self) -> impl Iterator<Item = Record> {
        let header = Record::Header(Box::new(self.header));
        let tubes = self.tubes.values();
        let tube = |(id, facts): &(TubeId, TubeFacts)| {
            Record::Tube(*id, facts.clone(), ColdShelves::default())
        };
        let rules = self.rule_book.iter().cloned();
        let rules = rules.map(|(pattern, facts)| Record::Rules(pattern, facts));
        std::iter::once(header).chain(tubes.map(tube)).chain(rules)
    }

    fn act(&mut self, id: SessionId, action: &Action, now: LogicalTime) -> Option<Record> {
        let client = self.client(id);
        match action {
            Action::Put { priority, delay, ttr, body, .. } => {
                let new = NewJob { priority: *priority, delay: *delay, ttr: *ttr, body };
                let tube = self.used.get(&client).copied().unwrap_or(TubeId::DEFAULT);
                return self.put(tube, &new, now);
            }
            Action::Use { tube } => {
                let tube = self.tube_named(tube);
                self.used.insert(client, tube);
            }
            Action::Attach { token, .. } => _ = self.attached.insert(id, *token),
            Action::Detach => _ = self.attached.remove(&id),
            Action::Close | Action::Leave => _ = self.used.remove(&client),
            _ => {}
        }
        None
    }

    /// The job of a put, unless it was found.
    fn put(&mut self, tube: TubeId, new: &NewJob<'_>, now: LogicalTime) -> Option<Record> {
        let (priority, delay, ttr, body) = (new.priority, new.delay, new.ttr.max(1), new.body);
        if let Some(count) = self.twins.get_mut(&twin(now, ttr, body))
            && *count > 0
        {
            *count -= 1;
            return None;
        }
        let state = match delay {
            0 => JobState::Ready { since: None },
            seconds => JobState::Delayed {
                until: now.after(std::time::Duration::from_secs(seconds.into())),
            },
        };
        let (tallies, body) = (Tallies::default(), Body::Here(body.clone()));
        let job = Job { tube, priority, delay, ttr, created: now, state, tallies, body };
        Some(Record::Job(self.new_job(), job))
    }

    fn client(&self, id: SessionId) -> Client {
        self.attached.get(&id).map_or(Client::Connection(id), |token| Client::Leased(*token))
    }

    fn add_session(&mut self, id: SessionId, facts: &SessionFacts) {
        let tube = self.tube_of(facts.used);
        let client = match &facts.lease {
            Some(lease) => Client::Leased(lease.token),
            None => Client::Connection(id),
        };
        self.used.insert(client, tube);
        if let Some((lease, connection)) = facts.lease.as_ref().zip(facts.connection_of(id)) {
            self.attached.insert(connection, lease.token);
        }
    }

    fn add_tube(&mut self, id: TubeId, facts: &TubeFacts) {
        let known = self.tubes.entry(facts.name.clone()).or_insert_with(|| (id, facts.clone()));
        self.tube_ids.insert(id, known.0);
        let next = &mut self.header.next.tube;
        *next = (*next).max(id.0.saturating_add(1));
    }

    /// The id that a tube has in the new queue. A tube whose name is lost gets a new one.
    fn tube_of(&mut self, id: TubeId) -> TubeId {
        if let Some(known) = self.tube_ids.get(&id) {
            return *known;
        }
        let name = TubeName::new(format!("recovered-{}", id.0).as_bytes()).expect("it is a name");
        self.add_tube(id, &TubeFacts::new(name, id.0));
        id
    }

    fn tube_named(&mut self, name: &TubeName) -> TubeId {
        if let Some((id, _)) = self.tubes.get(name) {
            return *id;
        }
        let id = TubeId(self.header.next.tube);
        self.add_tube(id, &TubeFacts::new(name.clone(), id.0));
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

impl JobIds {
    /// Returns false if the id was there.
    fn insert(&mut self, id: JobId) -> bool {
        let word = self.0.entry(id.0 / 64).or_default();
        let before = *word;
        *word |= 1 << (id.0 % 64);
        *word != before
    }

    fn has(&self, id: JobId) -> bool {
        self.0.get(&(id.0 / 64)).is_some_and(|word| word >> (id.0 % 64) & 1 == 1)
    }
}

/// A digest of what the put of a job tells of it, and of its time.
fn twin(created: LogicalTime, ttr: u32, body: &[u8]) -> u64 {
    let bytes = created.0.to_le_bytes().into_iter().chain(ttr.to_le_bytes());
    digest::of_bytes(bytes.chain(body.iter().copied()))
}
