//! Exports the state at one moment as records, while entries continue to be applied.
//!
//! Only the persisted state is exported, and [`Queue::restore`] derives the rest. The copy-on-write
//! is in `state::table`.

use std::collections::BTreeMap;

use beanpole_planted::{self as planted, Bug};

use crate::ids::{JobId, TubeId};
use crate::level::Level;
use crate::planted::is_left_out;
use crate::state::{
    Body, Checkpoint, ColdShelves, Header, Job, Kept, Lengths, Queue, Record, Recorded, Tube,
    VirtualClock,
};

/// An estimate for the record of a session, a tube or a key, in bytes. Only a long name exceeds it.
const RECORD_BYTES: u64 = 128;

impl Queue {
    /// Estimates the size of a checkpoint of the current state, in bytes.
    pub fn checkpoint_bytes(&self) -> u64 {
        let records = self.sessions.len()
            + self.peers.len()
            + self.wait_scopes.len()
            + self.tubes.len()
            + self.keys.len()
            + self.failure_counts.0.len();
        self.job_counts.hot_bytes
            + records as u64 * RECORD_BYTES
            + self.transfers.bytes()
            + self.tables.scope_bytes as u64
    }

    /// Starts a checkpoint of the current state. [`Self::checkpoint_slice`] fetches its records.
    ///
    /// # Panics
    ///
    /// If a checkpoint is in progress.
    pub fn begin_checkpoint(&mut self) {
        assert!(self.checkpoint.is_none(), "a checkpoint is under way already");
        let mut header = self.header();
        if planted::is(Bug::CheckpointLacksHeld) {
            header.lengths.jobs -= self.job_counts.reserved;
        }
        let failed =
            self.failure_counts.0.iter().map(|(group, jobs)| Record::Failed(group.clone(), *jobs));
        let head = self.head_records(header).chain(failed).collect();
        let has_cold_bytes = self.are_bytes_known && self.level >= Level::COLD_BYTES;
        self.checkpoint = Some(Checkpoint { head, has_cold_bytes });
        self.members.freeze();
        self.tubes.freeze();
        self.sessions.freeze();
        self.peers.freeze();
        self.wait_scopes.freeze();
        self.jobs.freeze();
        self.continuations.freeze();
        self.keys.freeze();
    }

    /// Appends at most `records_max` records of the frozen state to `out`, at a cost proportional
    /// to that number. The records of a tube count as one. Returns true when the checkpoint is complete.
    ///
    /// # Panics
    ///
    /// If no checkpoint is in progress.
    pub fn checkpoint_slice(&mut self, records_max: usize, out: &mut Vec<Record>) -> bool {
        let checkpoint = self.checkpoint.as_mut().expect("a checkpoint is under way");
        let mut budget = records_max;
        while budget > 0
            && let Some(record) = checkpoint.head.pop_front()
        {
            out.push(record);
            budget -= 1;
        }
        let (left, has_cold_bytes) = (&mut budget, checkpoint.has_cold_bytes);
        let over = self
            .members
            .slice(left, |id, persisted| out.push(Record::Member(id, persisted)))
            && self
                .tubes
                .slice(left, |id, tube| out.extend(tube_records(id, tube, has_cold_bytes)))
            && self.wait_scopes.slice(left, |id, scope| out.push(Record::WaitScope(id, scope)))
            && self.sessions.slice(left, |id, persisted| out.push(Record::Session(id, persisted)))
            && self.peers.slice(left, |id, peer| out.push(Record::Peer(id, peer)))
            && self.continuations.slice(left, |id, continuation| {
                out.push(Record::Continuation(id, Kept(continuation)));
            })
            && self.keys.slice(left, |id, persisted| out.push(Record::Key(id, persisted)))
            && self.jobs.slice(left, |id, job| {
                if !is_left_out(&job) {
                    out.push(Record::Job(id, job));
                }
            });
        if over {
            self.checkpoint = None;
        }
        over
    }

    /// Abandons the checkpoint in progress, if there is one.
    pub fn abandon_checkpoint(&mut self) {
        self.checkpoint = None;
        self.members.thaw();
        self.tubes.thaw();
        self.sessions.thaw();
        self.peers.thaw();
        self.wait_scopes.thaw();
        self.jobs.thaw();
        self.continuations.thaw();
        self.keys.thaw();
    }

    /// The number of records that have been copied but not fetched, which can grow to the whole
    /// frozen state. The caller abandons the checkpoint if a slow disk lets too many accumulate.
    pub fn checkpoint_copies(&self) -> usize {
        self.members.copies_waiting()
            + self.tubes.copies_waiting()
            + self.sessions.copies_waiting()
            + self.peers.copies_waiting()
            + self.wait_scopes.copies_waiting()
            + self.jobs.copies_waiting()
            + self.continuations.copies_waiting()
            + self.keys.copies_waiting()
    }

    /// All records of the current state, in a canonical order and as if all jobs were hot.
    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        let mut jobs: BTreeMap<JobId, Job> = self.cold.all().into_iter().collect();
        jobs.extend(self.jobs.iter().map(|(id, job)| (*id, job.clone())));
        for (id, job) in &mut jobs {
            job.body = self.body_of(*id, &job.body).map_or(job.body.clone(), Body::Here);
        }
        let mut header = self.header();
        header.lengths.jobs = jobs.len() as u64;
        let members = self.members.iter().map(|(id, member)| Record::Member(*id, member.persisted));
        let tubes = self.tubes.iter().flat_map(|(id, tube)| {
            let (persisted, _, shaping, account) = tube.persisted();
            tube_records(*id, (persisted, ColdShelves::default(), shaping, account), false)
        });
        let sessions = self
            .sessions
            .iter()
            .map(|(id, session)| Record::Session(*id, session.persisted.clone()));
        let continuations =
            self.continuations.iter().map(|(id, kept)| Record::Continuation(*id, Kept(*kept)));
        let jobs = jobs.into_iter().map(|(id, job)| Record::Job(id, job));
        self.head_records(header)
            .chain(members)
            .chain(tubes)
            .chain(sessions)
            .chain(self.peers.iter().map(|(id, peer)| Record::Peer(*id, peer.clone())))
            .chain(self.wait_scopes.iter().map(|(id, scope)| Record::WaitScope(*id, scope.clone())))
            .chain(continuations)
            .chain(self.keys.iter().map(|(id, persisted)| Record::Key(*id, *persisted)))
            .chain(jobs)
    }

    /// The header, and the records that are not in a table.
    fn head_records(&self, header: Header) -> impl Iterator<Item = Record> {
        // Level 1 has no record, to match the checkpoints of older versions.
        let level = (self.level > Level::FIRST).then_some(Record::Level(self.level));
        let is_recorded = self.level >= Level::EXPIRED_SESSIONS;
        let expired = is_recorded.then(|| Record::ExpiredSessions(self.expired_sessions.clone()));
        let epoch = (self.session_epoch > 0).then_some(Record::SessionEpoch(self.session_epoch));
        let transfers =
            self.transfers.iter().map(|(name, row)| Record::Transfer(name.clone(), row.clone()));
        let head = std::iter::once(Record::Header(Box::new(header))).chain(level);
        head.chain(expired).chain(epoch).chain(self.rule_records()).chain(transfers)
    }

    fn rule_records(&self) -> impl Iterator<Item = Record> {
        let persisted = self.rule_book.iter().cloned();
        let rules = persisted.map(|(pattern, persisted)| Record::Rules(pattern, persisted));
        let runs = self
            .rule_book
            .last_runs
            .iter()
            .map(|(tube, minute)| Record::LastRun(tube.clone(), *minute));
        let local = self.rule_book.last_local_turns.iter();
        let runs =
            runs.chain(local.map(|(tube, minute)| Record::LastLocalTurn(tube.clone(), *minute)));
        let credentials = Some(self.credentials.clone()).filter(|book| book.version > 0);
        let rules = rules.chain(self.rollout.clone().map(Record::Rollout)).chain(runs);
        let pools = self.shaped.pools.iter().map(|(id, pool)| Record::Pool(*id, pool.persisted));
        let clocks = self.shaped.pools.iter().filter(|(_, it)| it.clock != VirtualClock::default());
        let pools = pools.chain(clocks.map(|(id, pool)| Record::PoolClock(*id, pool.clock)));
        let cut = self.overrun_cut.map(Record::OverrunCut);
        let pauses = self.pattern_pauses.recorded().map(Record::PatternPauses);
        rules.chain(pools).chain(cut).chain(pauses).chain(credentials.map(Record::Credentials))
    }

    pub(crate) fn header(&self) -> Header {
        Header {
            clock: self.clock,
            returned: self.returned,
            next: self.next,
            totals: self.totals,
            running_digest: self.running_digest,
            limits: self.limits,
            lengths: self.lengths(),
        }
    }

    pub(super) fn lengths(&self) -> Lengths {
        Lengths {
            members: self.members.len() as u64,
            tubes: self.tubes.len() as u64,
            sessions: self.sessions.len() as u64,
            jobs: self.jobs.len() as u64,
            continuations: self.continuations.len() as u64,
            keys: self.keys.len() as u64,
        }
    }
}

fn tube_records(
    id: TubeId,
    (persisted, cold, shaping, account): <Tube as Recorded>::Persisted,
    has_cold_bytes: bool,
) -> impl Iterator<Item = Record> {
    let shaping = shaping.map(|shaping| Record::Shaping(id, shaping));
    let account = account.map(|account| Record::Account(id, account));
    let bytes = (has_cold_bytes && cold.jobs() > 0).then_some(Record::ColdBytes(id, cold.bytes.0));
    let tube = Record::Tube(id, persisted, cold.without_bytes());
    std::iter::once(tube).chain(shaping).chain(account).chain(bytes)
}
