//! The jobs of a damaged directory, as the records of a new queue.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use beanpole_cold::{RunRemains, RunState, RunUid, Tombstones};
use beanpole_queue::{
    Backup, Body, ColdJobs, Doubts, Job, JobId, LogicalTime, OperatorAction, Part as BatchPart,
    Record, Remains,
};
use beanpole_system::memory::Memory;
use beanpole_wal::checkpoint::CheckpointRemains;
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::wal::EntryId;
use beanpole_wal::wal::remains::{Content, Remnant};
use bytes::Bytes;

use super::inspection::Salvage;
use super::replay::Replayed;
use crate::checkpoint::restore::CheckpointRecord;
use crate::codec;
use crate::cold;
use crate::error::OpenError;
use crate::rebuild::successor::{self, queue_records};

/// The jobs of a damaged directory.
pub struct Salvaged<'a> {
    salvage: &'a Salvage,
    /// The last state that is certain, if there is one.
    replayed: Option<Replayed>,
    /// The run files, if there is none.
    runs: RunRemains,
    /// What is known before the first job.
    remains: Remains,
    backup: Backup,
    /// The last note in the log.
    pub note: Option<Bytes>,
    /// The last entry that the member has received.
    pub last_entry: EntryId,
    /// The time up to which the outcomes of all commands are known.
    pub certain_to: Option<LogicalTime>,
    /// The jobs that are known to be lost.
    pub lost: Vec<JobId>,
    /// How many others may have been in run files that are missing.
    pub unnamed: u64,
    /// The number of jobs that may have been finished already, and that have new ids.
    pub uncertain: u64,
    /// What else is uncertain.
    pub doubts: Doubts,
}

/// What is learned while all jobs are read.
struct Progress {
    remains: Remains,
    jobs: u64,
    lost: Vec<JobId>,
    uncertain: u64,
}

type Records<'a> = Box<dyn Iterator<Item = Result<Record, OpenError>> + 'a>;

impl Salvage {
    /// Finds all jobs that can be read. If there is too little memory for them, some are written to the directory
    /// `changes`.
    ///
    /// # Errors
    ///
    /// An error of the disk, or an entry that this version cannot read.
    pub fn read(&self, changes: &Path, memory: &Arc<Memory>) -> Result<Salvaged<'_>, OpenError> {
        let replayed = self.replay(changes, memory)?;
        let certain_to = replayed.as_ref().map(|replayed| replayed.state.lock().queue.now());
        let certain = replayed.as_ref().map_or(0, |replayed| replayed.remnants);
        let mut remains = Remains::default();
        let mut note = None;
        let mut last_logged = None;
        for (position, remnant) in self.log.remnants().enumerate() {
            let content = remnant?.content;
            if let Content::Entry(id, _) = &content {
                last_logged = Some(*id);
            }
            match content {
                Content::Note(bytes) => note = Some(bytes),
                Content::Entry(id, bytes) if position >= certain && !self.is_excluded(id.index) => {
                    let batch = (self.decode)(id, &bytes).context(Part::Log, "read", &self.dir)?;
                    batch.iter().for_each(|batch| remains.expect(batch));
                }
                Content::Entry(..) => {}
            }
        }
        match &replayed {
            Some(replayed) => {
                queue_records(&replayed.state).for_each(|record| remains.look_at_certain(&record));
            }
            None => {
                for record in self.checkpoint_records() {
                    if let CheckpointRecord::Queue(record) = record? {
                        remains.look(&record);
                    }
                }
            }
        }
        let salvaged = Salvaged {
            salvage: self,
            replayed,
            runs: RunRemains::new(&self.run_options(None)),
            remains,
            backup: Backup::default(),
            note,
            last_entry: self.last_entry(last_logged),
            certain_to,
            lost: Vec::new(),
            unnamed: 0,
            uncertain: 0,
            doubts: Doubts::default(),
        };
        salvaged.look()
    }

    /// A checkpoint from another member can be ahead of the log.
    fn last_entry(&self, last_logged: Option<EntryId>) -> EntryId {
        let of_checkpoint = self.checkpoints.iter().find_map(|index| self.meta_of(*index));
        let known = last_logged.into_iter().chain(of_checkpoint.map(|meta| meta.applied));
        known.max_by_key(|id| (id.term, id.index)).unwrap_or_default()
    }

    /// The records in the intact parts of all checkpoints, newest first.
    fn checkpoint_records(&self) -> impl Iterator<Item = Result<CheckpointRecord, OpenError>> {
        let checkpoints = self.checkpoints(None);
        let files = self.checkpoints.iter().map(move |index| {
            let path = checkpoints.path(*index);
            CheckpointRemains::open(&*self.disk(None), &path, self.owner.cluster, *index)
        });
        files.flat_map(|file| -> Box<dyn Iterator<Item = Result<CheckpointRecord, OpenError>>> {
            match file {
                Ok(records) => {
                    Box::new(records.map(|bytes| Ok(codec::decode("checkpoint record", &bytes?)?)))
                }
                Err(error) => Box::new(std::iter::once(Err(error.into()))),
            }
        })
    }

    /// The run files that checkpoints list, with their taken records. If no list is whole, also the others in the
    /// directory.
    fn run_files(
        &self,
        runs: &RunRemains,
    ) -> Result<BTreeMap<RunUid, Option<Tombstones>>, OpenError> {
        let unlisted = if self.has_list { Vec::new() } else { runs.uids()? };
        let mut files: BTreeMap<_, _> = unlisted.into_iter().map(|uid| (uid, None)).collect();
        let mut listed = BTreeSet::new();
        for record in self.checkpoint_records() {
            let CheckpointRecord::Run(bytes) = record? else { continue };
            let RunState { uid, tombstones, .. } =
                RunState::decode(&bytes).ok_or(OpenError::RunState)?;
            // The newest checkpoint knows best which jobs were taken.
            if !listed.insert(uid) {
                continue;
            }
            match tombstones {
                Some(tombstones) => _ = files.insert(uid, Some(tombstones)),
                // Only bodies in it are needed.
                None => _ = files.remove(&uid),
            }
        }
        Ok(files)
    }

    /// The jobs in the intact parts of checkpoints and run files, without their bodies.
    fn scattered_jobs<'a>(&'a self, runs: &'a RunRemains) -> Result<Records<'a>, OpenError> {
        let hot = self.checkpoint_records().filter_map(|record| match record {
            Ok(CheckpointRecord::Queue(record @ Record::Job(..))) => Some(Ok(record)),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        });
        let files = self.run_files(runs)?.into_iter();
        let cold = files.flat_map(|(uid, taken)| -> Records<'a> {
            match runs.records(uid, taken) {
                Ok(found) => Box::new(found.map(|found| {
                    let (place, facts, body) = found?;
                    Ok(Record::Job(JobId(place.id), cold::job_of(&facts, body)))
                })),
                Err(error) if error.is_damage() => Box::new(std::iter::empty()),
                Err(error) => Box::new(std::iter::once(Err(error.into()))),
            }
        });
        Ok(Box::new(hot.chain(cold)))
    }
}

impl Salvaged<'_> {
    /// The number of jobs in the new queue.
    pub fn jobs(&self) -> u64 {
        self.backup.jobs()
    }

    /// The present time of the new queue.
    pub fn time(&self) -> LogicalTime {
        self.backup.time().unwrap_or_default()
    }

    /// The records of the new queue. Nothing can be read after an error.
    ///
    /// # Errors
    ///
    /// An error of the disk, or if it reads something else than before.
    pub fn records(&self) -> Result<impl Iterator<Item = Result<Record, OpenError>>, OpenError> {
        let head = self.backup.head();
        let head = head.map_err(|source| OpenError::Restore { index: 0, source })?;
        let progress = Progress::new(self.remains.clone());
        let records = self.all(&progress)?;
        let records = records.filter_map(|record| record.map(Record::for_new_queue).transpose());
        let check = std::iter::once_with(move || {
            let why = "repeated reads return different data";
            let is_same = progress.borrow().jobs == self.jobs();
            (!is_same).then(|| Err(Part::Directory.damaged(&self.salvage.dir, 0, why).into()))
        });
        Ok(head.into_iter().map(Ok).chain(records).chain(check.flatten()))
    }

    /// Reads all jobs, and counts them.
    fn look(mut self) -> Result<Self, OpenError> {
        let progress = Progress::new(self.remains.clone());
        let mut backup = Backup::default();
        for record in self.all(&progress)? {
            backup.look(&record?);
        }
        let progress = Rc::into_inner(progress).expect("all jobs were read");
        let Progress { remains, lost, uncertain, .. } = progress.into_inner();
        remains.head().for_each(|record| backup.look(&record));
        self.lost = lost.into_iter().filter(|id| !remains.has(*id)).collect();
        if self.replayed.is_none() {
            for (uid, taken) in self.salvage.run_files(&self.runs)? {
                match self.runs.ids(uid, taken.as_ref()) {
                    Ok(ids) => {
                        let ids = ids.into_iter().map(JobId);
                        self.lost.extend(ids.filter(|id| !remains.has(*id)));
                    }
                    Err(_) => self.unnamed += taken.map_or(0, |taken| taken.untaken().into()),
                }
            }
            self.lost.sort_unstable();
            self.lost.dedup();
        }
        self.doubts = remains.doubts().clone();
        (self.backup, self.uncertain) = (backup, uncertain);
        Ok(self)
    }

    /// All jobs with their bodies, and the keys of puts that may come again.
    fn all(&self, progress: &Rc<RefCell<Progress>>) -> Result<Records<'_>, OpenError> {
        let (records, certain): (Records<'_>, usize) = match &self.replayed {
            Some(Replayed { state, cold, remnants }) => {
                let is_kept = |record: &Record| matches!(record, Record::Job(..));
                let cold = successor::cold_records(cold);
                (Box::new(queue_records(state).filter(is_kept).map(Ok).chain(cold)), *remnants)
            }
            None => (self.salvage.scattered_jobs(&self.runs)?, 0),
        };
        let found = Rc::clone(progress);
        let records = records.filter_map(move |record| {
            record.and_then(|record| self.found(record, &mut found.borrow_mut())).transpose()
        });
        let put = Rc::clone(progress);
        let puts = self.salvage.log.remnants().skip(certain).flat_map(move |remnant| {
            match self.puts(remnant, &mut put.borrow_mut()) {
                Ok(records) => records.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            }
        });
        let progress = Rc::clone(progress);
        let keys = std::iter::once_with(move || progress.borrow().remains.keys());
        Ok(Box::new(records.chain(puts).chain(keys.flatten().map(Ok))))
    }

    /// The record for the new queue; `None` for a job that is lost, or was found before.
    fn found(&self, record: Record, progress: &mut Progress) -> Result<Option<Record>, OpenError> {
        let Record::Job(id, mut job) = record else { return Ok(Some(record)) };
        if let Body::Cold(at) = job.body() {
            let at = cold::pointer(*at);
            let body = match &self.replayed {
                Some(replayed) => replayed.cold.with(|set| set.body(&at)),
                None => self.runs.body(&at),
            };
            match body {
                Ok(body) => _ = job.replace_body(Body::Here(body)),
                Err(error) if error.is_damage() => {
                    progress.lost.push(id);
                    return Ok(None);
                }
                Err(error) => return Err(error.into()),
            }
        }
        let record = progress.remains.job(id, job);
        progress.jobs += u64::from(record.is_some());
        Ok(record)
    }

    /// The puts of an entry whose outcomes are uncertain.
    fn puts(
        &self,
        remnant: Result<Remnant, StorageError>,
        progress: &mut Progress,
    ) -> Result<Vec<Record>, OpenError> {
        let Content::Entry(id, bytes) = remnant?.content else { return Ok(Vec::new()) };
        let batch = (self.salvage.decode)(id, &bytes);
        let batch = batch.context(Part::Log, "read", &self.salvage.dir)?;
        let Some(mut batch) = batch else { return Ok(Vec::new()) };
        if self.salvage.is_excluded(id.index) {
            batch.parts.retain(is_kept_when_excluded);
        }
        let jobs = progress.remains.puts(&batch, |ids| self.originals(ids));
        progress.jobs += jobs.len() as u64;
        progress.uncertain += jobs.len() as u64;
        Ok(jobs)
    }

    /// Those of the jobs that the last certain state has, and whose bodies can be read.
    fn originals(&self, ids: &[JobId]) -> Vec<Job> {
        let Some(Replayed { state, cold, .. }) = &self.replayed else { return Vec::new() };
        cold.expect(ids);
        let original = |id: &JobId| {
            let mut job = state.lock().queue.find_job(*id)?.into_owned();
            if let Body::Cold(at) = job.body() {
                let body = cold.with(|set| set.body(&cold::pointer(*at))).ok()?;
                job.replace_body(Body::Here(body));
            }
            Some(job)
        };
        ids.iter().filter_map(original).collect()
    }
}

/// Whether a part of an entry that must not be applied has puts or pauses, or counts for the report.
/// Anything else, a new rule for example, might bring back the failure.
fn is_kept_when_excluded(part: &BatchPart) -> bool {
    matches!(
        part,
        BatchPart::Ops { .. }
            | BatchPart::Scheduled { .. }
            | BatchPart::ScheduledInZone { .. }
            | BatchPart::Operator {
                action: OperatorAction::Put { .. }
                    | OperatorAction::Transfer(_)
                    | OperatorAction::Pause { .. }
                    | OperatorAction::PauseNew { .. }
                    | OperatorAction::RaiseIds { .. },
                ..
            }
    )
}

impl Progress {
    fn new(remains: Remains) -> Rc<RefCell<Self>> {
        Rc::new(RefCell::new(Self { remains, jobs: 0, lost: Vec::new(), uncertain: 0 }))
    }
}
