//! One run of a set, in memory or on the disk, and the job that writes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::excerpts::Advance;
use super::files::Files;
use super::reader::RunFile;
use super::sealed::{Sealed, SealedSource};
use super::writer::{Progress, RunWriter};
use super::{BodyPointer, OnChange, Place, RunUid, Stored};
use beanpole_wal::background::{BackgroundHandle, Job, Lane, Step};
use beanpole_wal::error::StorageError;

/// A run, sealed or durable. It is read in the same way in both states.
pub(super) struct Run {
    pub(super) uid: RunUid,
    pub(super) records: u32,
    pub(super) first: Place,
    pub(super) last: Place,
    data: RwLock<Data>,
    writing: Mutex<Writing>,
    /// Whether the run need not be written.
    is_canceled: AtomicBool,
}

#[derive(Clone)]
enum Data {
    Sealed(Arc<Sealed>),
    File(Arc<RunFile>),
}

/// The progress of writing a sealed run.
#[derive(Debug)]
enum Writing {
    /// The background writer does not have it yet, or has refused it.
    Waiting,
    UnderWay,
    Failed(StorageError),
    Done,
}

impl Run {
    pub(super) fn sealed(uid: RunUid, sealed: Sealed) -> Self {
        let records = sealed.records();
        let place = |record: Option<&Stored>| record.expect("a run has a record at least").place;
        Self {
            uid,
            records: u32::try_from(records.len()).expect("the number of records was checked"),
            first: place(records.first()),
            last: place(records.last()),
            data: RwLock::new(Data::Sealed(Arc::new(sealed))),
            writing: Mutex::new(Writing::Waiting),
            is_canceled: AtomicBool::new(false),
        }
    }

    /// A durable run. `first` and `last` are meaningless if only its bodies are needed.
    pub(super) fn durable(file: Arc<RunFile>) -> Self {
        Self {
            uid: file.uid(),
            records: file.footer.records,
            first: file.first().unwrap_or(file.footer.last),
            last: file.footer.last,
            data: RwLock::new(Data::File(file)),
            writing: Mutex::new(Writing::Done),
            is_canceled: AtomicBool::new(false),
        }
    }

    /// The file, if it is durable.
    pub(super) fn file(&self) -> Option<Arc<RunFile>> {
        match &*self.data.read() {
            Data::File(file) => Some(file.clone()),
            Data::Sealed(_) => None,
        }
    }

    /// The length of all bodies.
    pub(super) fn bodies_bytes(&self) -> u64 {
        match &*self.data.read() {
            Data::File(file) => file.bodies_bytes(),
            Data::Sealed(sealed) => sealed.bodies_bytes(),
        }
    }

    /// The number of records for which `is_before` is true. These must be the first ones.
    pub(super) fn partition(
        &self,
        is_before: impl Fn(&Place) -> bool,
    ) -> Result<u32, StorageError> {
        match self.data() {
            Data::Sealed(sealed) => Ok(sealed.partition(is_before)),
            Data::File(file) => file.partition(is_before),
        }
    }

    /// The record with this ordinal, which must exist.
    pub(super) fn record(&self, ordinal: u32) -> Result<Stored, StorageError> {
        match self.data() {
            Data::Sealed(sealed) => {
                let record = sealed.records()[ordinal as usize].clone();
                // All facts share one allocation, which a slice would keep in memory.
                Ok(Stored { facts: Bytes::copy_from_slice(&record.facts), ..record })
            }
            Data::File(file) => file.record(ordinal),
        }
    }

    /// The place of the record with this ordinal, which must exist.
    pub(super) fn place(&self, ordinal: u32) -> Result<Place, StorageError> {
        match self.data() {
            Data::Sealed(sealed) => Ok(sealed.records()[ordinal as usize].place),
            Data::File(file) => file.place(ordinal),
        }
    }

    /// The place of the record that a cursor moves to.
    pub(super) fn advance(&self, step: Advance) -> Result<Place, StorageError> {
        match self.data() {
            Data::Sealed(sealed) => Ok(sealed.records()[step.to as usize].place),
            Data::File(file) => file.advance(step),
        }
    }

    /// The ordinal of an id.
    pub(super) fn find(&self, id: u64) -> Result<Option<u32>, StorageError> {
        match self.data() {
            Data::Sealed(sealed) => Ok(sealed.find(id)),
            Data::File(file) => file.find(id),
        }
    }

    /// The lowest and the highest id.
    pub(super) fn ids(&self) -> (u64, u64) {
        match &*self.data.read() {
            Data::Sealed(sealed) => sealed.id_span(),
            Data::File(file) => file.id_span(),
        }
    }

    /// The ordinal of an id, if the run is still in memory.
    pub(super) fn find_sealed(&self, id: u64) -> Option<u32> {
        match self.data() {
            Data::Sealed(sealed) => sealed.find(id),
            Data::File(_) => None,
        }
    }

    pub(super) fn body(&self, files: &Files, at: &BodyPointer) -> Result<Bytes, StorageError> {
        match self.data() {
            Data::Sealed(sealed) => {
                let body = sealed.body(at).filter(|body| body.len() == at.length as usize);
                body.ok_or_else(|| files.damaged(self.uid, at.offset, "invalid job body"))
            }
            Data::File(file) => file.body(at),
        }
    }

    /// Its memory, bytes: for its indexes, and for its contents while it is sealed.
    pub(super) fn resident_bytes(&self) -> (usize, usize) {
        let own = size_of::<Self>();
        match &*self.data.read() {
            Data::File(file) => (own + size_of::<RunFile>() + file.heap_bytes(), 0),
            Data::Sealed(sealed) => (own, size_of::<Sealed>() + sealed.heap_bytes()),
        }
    }

    /// The error of the last attempt to write it. Returned only once.
    pub(super) fn take_failure(&self) -> Option<StorageError> {
        let mut writing = self.writing.lock();
        match std::mem::replace(&mut *writing, Writing::Waiting) {
            Writing::Failed(error) => Some(error),
            other => {
                *writing = other;
                None
            }
        }
    }

    /// Whether it is sealed, and the background writer does not have it.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(*self.writing.lock(), Writing::Waiting)
    }

    /// Cancels writing it, because it is no longer needed.
    pub(super) fn cancel_writing(&self) {
        self.is_canceled.store(true, Ordering::Relaxed);
    }

    /// Whether writing it was canceled.
    pub(super) fn is_canceled(&self) -> bool {
        self.is_canceled.load(Ordering::Relaxed)
    }

    fn data(&self) -> Data {
        self.data.read().clone()
    }
}

/// Passes a waiting sealed run to the background writer. Returns whether it was accepted.
pub(super) fn write(
    run: &Arc<Run>,
    files: &Arc<Files>,
    background: &BackgroundHandle,
    on_change: &OnChange,
) -> bool {
    let Data::Sealed(sealed) = run.data() else { return true };
    *run.writing.lock() = Writing::UnderWay;
    let source = SealedSource::new(sealed);
    let job = WriteSealed {
        writer: Some(RunWriter::new(files.clone(), run.uid, source)),
        run: run.clone(),
        on_change: on_change.clone(),
    };
    // A job that is refused is dropped, and its `Drop` reports that.
    background.try_submit(Lane::Bulk, Box::new(job)).is_ok()
}

/// Writes a sealed run.
struct WriteSealed {
    run: Arc<Run>,
    /// `None` when the job has ended.
    writer: Option<RunWriter<SealedSource>>,
    on_change: OnChange,
}

impl Job for WriteSealed {
    fn step(&mut self) -> Step {
        let writer = self.writer.as_mut().expect("a job that has ended is not stepped");
        let outcome = match self.run.is_canceled() {
            true => Writing::Waiting,
            false => match writer.step() {
                Ok(Progress::More(bytes)) => return Step::More { bytes },
                Ok(Progress::Done(file)) => {
                    *self.run.data.write() = Data::File(file);
                    Writing::Done
                }
                Err(error) => Writing::Failed(error),
            },
        };
        // The unfinished file is removed, and the memory freed, before the caller is told.
        self.writer = None;
        *self.run.writing.lock() = outcome;
        (self.on_change)();
        Step::Finished { bytes: 0 }
    }
}

impl Drop for WriteSealed {
    fn drop(&mut self) {
        if self.writer.take().is_some() {
            *self.run.writing.lock() = Writing::Waiting;
        }
    }
}
