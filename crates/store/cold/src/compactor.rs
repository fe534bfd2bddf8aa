//! Compacts several runs into one on the background thread, while their records are taken.
//!
//! Only records are copied. Bodies stay in their files, unless these are mostly dead: then their
//! needed bodies move to the new run. Records that are taken during the compaction get their
//! tombstones before the new run replaces the old ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::compaction::{Compacted, Compaction, Outcome, Shared};
use super::files::Files;
use super::format::HEAD_BYTES;
use super::plan::CompactionPlan;
use super::reader::RunFile;
use super::run::Run;
use super::scan::Merger;
use super::set::RunSet;
use super::state::Live;
use super::writer::{NextBody, Progress, RunWriter, Source};
use super::{BodyPointer, OnChange, RunUid, Stored, Tombstones};
use beanpole_wal::background::{Job, Lane, Step};
use beanpole_wal::error::StorageError;

/// The most ids that are looked up in one step.
const CATCH_UP_IDS: usize = 4096;

/// The most ids that may be left to look up when the new run replaces the old ones.
const LEFT_IDS_MAX: usize = 256;

impl RunSet {
    /// Begins a compaction. Returns whether the background writer has accepted it.
    ///
    /// # Panics
    /// If there is one already, or if the plan is older than the last finished compaction.
    pub fn compact(&mut self, plan: CompactionPlan) -> bool {
        assert!(self.compaction.is_none(), "one compaction at a time");
        let (uid, needed_bytes) = (self.next_uid(), self.compaction_bytes(&plan));
        let mut scans = Vec::new();
        let mut inputs = BTreeMap::new();
        for serial in plan.inputs {
            let active = self.runs.get(&serial).expect("a plan is of runs that are there");
            let file = active.run.file().expect("a plan is of durable runs");
            scans.push((file, active.tombstones.clone()));
            inputs.insert(serial, active.run.uid);
        }
        let from = plan.rewrites.iter().map(|uid| (*uid, self.needed[uid].run.clone()));
        let source = CompactionSource {
            files: self.files.clone(),
            uid,
            bodies: (!plan.rewrites.is_empty()).then(|| Merger::new(&scans)),
            records: Merger::new(&scans),
            from: from.collect(),
            abandoned: self.abandoned.clone(),
            offset: HEAD_BYTES as u64,
            moved: BTreeMap::new(),
        };
        let shared = Arc::new(Shared::default());
        let job = CompactionJob {
            phase: Phase::Write(Box::new(RunWriter::new(self.files.clone(), uid, source))),
            shared: shared.clone(),
            on_change: self.options.on_change.clone(),
        };
        self.compaction =
            Some(Compaction { inputs, rewrites: plan.rewrites, uid, needed_bytes, shared });
        // A job that is refused is dropped, and its `Drop` reports that.
        self.options.background.try_submit(Lane::Compaction, Box::new(job)).is_ok()
    }

    /// True if a compaction is running, or waits for
    /// [`finish_compaction`](Self::finish_compaction).
    pub fn is_compacting(&self) -> bool {
        self.compaction.is_some()
    }

    /// If a compaction has ended, replaces the old runs by the new one, and returns true. To be
    /// called soon after [`OnChange`], but only between two changes of the set.
    ///
    /// # Errors
    /// The error of a failed compaction. The old runs stay.
    pub fn finish_compaction(&mut self) -> Result<bool, StorageError> {
        self.drop_aborted();
        let outcome = self.compaction.as_ref().and_then(|it| it.shared.lock().take_outcome());
        let Some(outcome) = outcome else { return Ok(false) };
        let compaction = self.compaction.take().expect("it has just told its outcome");
        let published = match outcome {
            Outcome::Aborted => Ok(false),
            Outcome::Failed(error) => Err(error),
            Outcome::Compacted(compacted) => self.replace(&compaction, *compacted).map(|()| true),
        };
        if !matches!(published, Ok(true)) {
            self.drop_file(compaction.uid);
        }
        published
    }

    /// Has the files of aborted compactions removed once these have ended.
    fn drop_aborted(&mut self) {
        let has_ended = |it: &mut Compaction| it.shared.lock().outcome.is_some();
        let ended = Vec::from_iter(self.aborted.extract_if(.., has_ended));
        ended.iter().for_each(|compaction| self.drop_file(compaction.uid));
    }

    fn replace(
        &mut self,
        compaction: &Compaction,
        compacted: Compacted,
    ) -> Result<(), StorageError> {
        let Compacted { run, mut tombstones, mut moved } = compacted;
        let taken = std::mem::take(&mut compaction.shared.lock().taken);
        // The new file is not cached, and the caller's thread must not wait for one page after the other.
        taken.ids.iter().for_each(|id| run.expect_id(*id));
        for id in &taken.ids {
            take_id(&run, &mut tombstones, *id)?;
        }
        for (uid, staying) in &taken.staying {
            moved.get_mut(uid).expect("it was an untaken body of that file").remove(*staying);
        }
        let mut live = Live::default();
        for (uid, moved) in moved.iter().filter(|(_, moved)| !moved.is_none()) {
            live = live.plus(*moved);
            let part = self.needed.get_mut(uid).expect("a body of it was needed until now");
            part.live.remove(*moved);
        }
        self.add(Arc::new(Run::durable(run)), live, Some(tombstones));
        for serial in compaction.inputs.keys() {
            if self.runs.contains_key(serial) {
                self.drop_run(*serial);
            }
        }
        moved.keys().for_each(|uid| self.drop_unneeded(*uid));
        self.files.excerpts.lock().retain(|uid| self.has_records_in(uid));
        Ok(())
    }

    fn has_records_in(&self, uid: RunUid) -> bool {
        self.needed.get(&uid).is_some_and(|file| file.serial.is_some())
    }
}

/// Runs a compaction.
struct CompactionJob {
    phase: Phase,
    shared: Arc<Shared>,
    on_change: OnChange,
}

enum Phase {
    Write(Box<RunWriter<CompactionSource>>),
    /// Adds the tombstones of records that were taken meanwhile.
    CatchUp {
        compacted: Box<Compacted>,
        ids: Vec<u64>,
    },
    Over,
}

impl Job for CompactionJob {
    fn step(&mut self) -> Step {
        if self.shared.lock().is_aborted {
            return self.finish(Outcome::Aborted);
        }
        match &mut self.phase {
            Phase::Over => Step::Finished { bytes: 0 },
            Phase::Write(writer) => match writer.step() {
                Ok(Progress::More(bytes)) => {
                    let mut state = self.shared.lock();
                    state.bytes = writer.heap_bytes() + writer.source().heap_bytes();
                    state.written += bytes;
                    Step::More { bytes }
                }
                Ok(Progress::Done(run)) => {
                    let moved = std::mem::take(&mut writer.source().moved);
                    let tombstones = Tombstones::new(run.footer.records);
                    let compacted = Box::new(Compacted { run, tombstones, moved });
                    self.phase = Phase::CatchUp { compacted, ids: Vec::new() };
                    Step::More { bytes: 0 }
                }
                Err(error) => self.finish(Outcome::Failed(error)),
            },
            Phase::CatchUp { compacted, ids } => {
                match catch_up(compacted, ids, &self.shared) {
                    Ok(false) => return Step::More { bytes: 0 },
                    Ok(true) => {}
                    Err(error) => return self.finish(Outcome::Failed(error)),
                }
                match std::mem::replace(&mut self.phase, Phase::Over) {
                    Phase::CatchUp { compacted, .. } => self.finish(Outcome::Compacted(compacted)),
                    Phase::Write(_) | Phase::Over => unreachable!("it was just catching up"),
                }
            }
        }
    }
}

/// Adds some tombstones of records that were taken meanwhile. Returns true if so few are left that
/// [`RunSet::finish_compaction`] can add them.
fn catch_up(
    compacted: &mut Compacted,
    ids: &mut Vec<u64>,
    shared: &Shared,
) -> Result<bool, StorageError> {
    if ids.is_empty() {
        let taken = &mut shared.lock().taken.ids;
        if taken.len() < LEFT_IDS_MAX {
            return Ok(true);
        }
        *ids = std::mem::take(taken);
        ids.sort_unstable();
    }
    let rest = ids.len().saturating_sub(CATCH_UP_IDS);
    for id in ids.drain(rest..) {
        take_id(&compacted.run, &mut compacted.tombstones, id)?;
    }
    Ok(false)
}

fn take_id(run: &RunFile, tombstones: &mut Tombstones, id: u64) -> Result<(), StorageError> {
    let ordinal = run.find(id)?;
    tombstones.take(
        ordinal.unwrap_or_else(|| panic!("id {id} was taken and is not in the compacted run")),
    );
    Ok(())
}

impl CompactionJob {
    fn finish(&mut self, outcome: Outcome) -> Step {
        // The unfinished file is removed before the caller is told.
        self.phase = Phase::Over;
        let mut state = self.shared.lock();
        state.bytes = 0;
        state.outcome = Some(outcome);
        drop(state);
        (self.on_change)();
        Step::Finished { bytes: 0 }
    }
}

impl Drop for CompactionJob {
    fn drop(&mut self) {
        if !matches!(self.phase, Phase::Over) {
            self.shared.lock().outcome.get_or_insert(Outcome::Aborted);
        }
    }
}

/// The untaken records of several runs in sort order, for the writer.
struct CompactionSource {
    files: Arc<Files>,
    uid: RunUid,
    /// The first pass over the records, for the bodies to be moved; `None` if there are none left.
    bodies: Option<Merger>,
    records: Merger,
    /// The files whose bodies are moved.
    from: BTreeMap<RunUid, Arc<Run>>,
    /// The files whose unreadable bodies move too.
    abandoned: BTreeSet<RunUid>,
    /// The offset of the next moved body in the new file.
    offset: u64,
    moved: BTreeMap<RunUid, Live>,
}

impl CompactionSource {
    fn heap_bytes(&self) -> usize {
        self.records.heap_bytes() + self.bodies.as_ref().map_or(0, Merger::heap_bytes)
    }
}

impl Source for CompactionSource {
    fn next_body(&mut self) -> Result<NextBody, StorageError> {
        let Some(merger) = &mut self.bodies else { return Ok(NextBody::End) };
        let Some(record) = merger.next()? else {
            self.bodies = None;
            return Ok(NextBody::End);
        };
        let at = record.body;
        let Some(run) = self.from.get(&at.file) else { return Ok(NextBody::Later) };
        match run.body(&self.files, &at) {
            // The record keeps its checksum, so the body stays unreadable. A person may still make sense of it.
            Err(error) if error.is_loss() && self.abandoned.contains(&at.file) => {
                let length = at.length as usize;
                let remains = self.files.read(at.file, at.offset, length);
                Ok(NextBody::Body(remains.unwrap_or_else(|_| vec![0; length]).into()))
            }
            body => body.map(NextBody::Body),
        }
    }

    fn next_record(&mut self) -> Result<Option<Stored>, StorageError> {
        let Some(mut record) = self.records.next()? else { return Ok(None) };
        if self.from.contains_key(&record.body.file) {
            let length = record.body.length;
            self.moved.entry(record.body.file).or_default().add(length);
            record.body = BodyPointer { file: self.uid, offset: self.offset, ..record.body };
            self.offset += u64::from(length);
        }
        Ok(Some(record))
    }
}
