//! The one thread that does all bulk writing.
//!
//! Unpaced bulk writes raise the latency of the log's syncs a hundredfold. So zero-filling, refills
//! and checkpoints all go through this thread, in pieces of at most [`PIECE_BYTES_MAX`], each
//! synced and dropped from the page cache, at a bounded rate. Work for the log, other work and
//! compactions take turns: while producers are fast, there is always more to zero-fill, and jobs
//! have to get out of memory; and a compaction is long.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::blocks::Blocks;
use beanpole_system::disk::{BLOCK_BYTES, Disk, DiskFile};
use beanpole_system::draft::DraftFile;
use beanpole_system::worker::{Signal, Worker, disk_time};

/// Monotonic time since some fixed moment. This crate reads no clock itself.
pub type Now = Arc<dyn Fn() -> Duration + Send + Sync>;

/// The most bytes that a job writes in one step, before other lanes have their turn.
pub const PIECE_BYTES_MAX: usize = 1 << 20;

/// The most jobs that may wait in a lane.
pub const JOBS_MAX: usize = 64;

/// How fast the background writer may write, bytes per second.
///
/// Measured beside a log that syncs 4 KiB at a time: 100 MB/s does not slow the log down, and at
/// 400 MB/s it keeps 70 to 80 percent of its speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// No client waits for it: 100 MB/s.
    Calm,
    /// The background writer falls behind the clients that put jobs: 400 MB/s.
    Brisk,
    /// Clients wait for it: 800 MB/s.
    Hurried,
}

/// How the background writer starts.
#[derive(Clone)]
pub struct BackgroundOptions {
    /// The rate until a [`Pace`] is set, at least 1. By default that of [`Pace::Calm`].
    pub rate_bytes_per_second: u64,
    /// The clock for the pace.
    pub now: Now,
}

impl BackgroundOptions {
    /// The defaults, with this clock.
    pub fn new(now: Now) -> Self {
        Self { rate_bytes_per_second: Pace::Calm.bytes_per_second(), now }
    }
}

/// Bulk work that is done in steps.
pub trait Job: Send {
    /// Writes at most [`PIECE_BYTES_MAX`] bytes, and leaves none of them in the page cache.
    fn step(&mut self) -> Step;
}

/// A job of one step that writes nothing.
pub fn once(work: impl FnOnce() + Send + 'static) -> Box<dyn Job> {
    Box::new(Once(Some(work)))
}

struct Once<F>(Option<F>);

impl<F: FnOnce() + Send> Job for Once<F> {
    fn step(&mut self) -> Step {
        self.0.take().expect("it has one step")();
        Step::Finished { bytes: 0 }
    }
}

/// The outcome of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// There is more to do.
    More {
        /// Bytes written by this step.
        bytes: u64,
    },
    /// The job is over.
    Finished {
        /// Bytes written by this step.
        bytes: u64,
    },
}

/// The queues of the background writer, which takes jobs from them in turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Work for the log.
    Log,
    /// Other urgent work: checkpoints, received files, runs of evicted jobs.
    Bulk,
    /// Compactions of runs, which are not urgent.
    Compaction,
}

/// Owns the thread. Dropping this ends the thread after its current step; waiting jobs are dropped.
pub struct Background {
    handle: BackgroundHandle,
    thread: Option<Worker>,
}

/// Submits jobs to the background writer. Clones share it.
#[derive(Clone)]
pub struct BackgroundHandle {
    shared: Arc<Shared>,
}

struct Shared {
    queue: Mutex<Queue>,
    changed: Signal,
    rate_bytes_per_second: AtomicU64,
}

#[derive(Default)]
struct Queue {
    log: VecDeque<Box<dyn Job>>,
    bulk: VecDeque<Box<dyn Job>>,
    compaction: VecDeque<Box<dyn Job>>,
    /// The lane that had the last turn.
    last: Option<Lane>,
    stopped: bool,
}

impl Background {
    /// Starts the thread.
    ///
    /// # Errors
    /// If the system cannot start a thread.
    pub fn start(options: BackgroundOptions) -> io::Result<Self> {
        assert!(options.rate_bytes_per_second > 0, "the rate is at least one byte per second");
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            changed: Signal::default(),
            rate_bytes_per_second: AtomicU64::new(options.rate_bytes_per_second),
        });
        let handle = BackgroundHandle { shared: shared.clone() };
        let thread = Worker::start("background", async move { run(&shared, &options.now).await })?;
        Ok(Self { handle, thread: Some(thread) })
    }

    /// A handle for submitting jobs.
    pub fn handle(&self) -> BackgroundHandle {
        self.handle.clone()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.handle.shared.queue.lock().stopped = true;
        self.handle.shared.changed.notify();
        if let Some(thread) = self.thread.take() {
            thread.join();
        }
    }
}

impl Pace {
    fn bytes_per_second(self) -> u64 {
        match self {
            Self::Calm => 100_000_000,
            Self::Brisk => 400_000_000,
            Self::Hurried => 800_000_000,
        }
    }
}

impl BackgroundHandle {
    /// Sets the speed of writing from the next step on.
    pub fn set_pace(&self, pace: Pace) {
        self.shared.rate_bytes_per_second.store(pace.bytes_per_second(), Ordering::Relaxed);
    }

    /// Puts a job at the end of its lane. Never waits.
    ///
    /// # Errors
    /// Gives the job back when the lane is full or the thread has ended.
    pub fn try_submit(&self, lane: Lane, job: Box<dyn Job>) -> Result<(), Box<dyn Job>> {
        let mut queue = self.shared.queue.lock();
        if queue.stopped {
            return Err(job);
        }
        let waiting = queue.lane(lane);
        if waiting.len() >= JOBS_MAX {
            return Err(job);
        }
        waiting.push_back(job);
        drop(queue);
        self.shared.changed.notify();
        Ok(())
    }

    /// True if the thread has ended or is about to, without doing the waiting jobs.
    pub fn has_ended(&self) -> bool {
        self.shared.queue.lock().stopped
    }
}

impl Queue {
    fn lane(&mut self, lane: Lane) -> &mut VecDeque<Box<dyn Job>> {
        match lane {
            Lane::Log => &mut self.log,
            Lane::Bulk => &mut self.bulk,
            Lane::Compaction => &mut self.compaction,
        }
    }

    fn take(&mut self) -> Option<(Lane, Box<dyn Job>)> {
        let lanes = match self.last {
            Some(Lane::Log) => [Lane::Bulk, Lane::Compaction, Lane::Log],
            Some(Lane::Bulk) => [Lane::Compaction, Lane::Log, Lane::Bulk],
            Some(Lane::Compaction) | None => [Lane::Log, Lane::Bulk, Lane::Compaction],
        };
        let lane = lanes.into_iter().find(|lane| !self.lane(*lane).is_empty())?;
        self.last = Some(lane);
        self.lane(lane).pop_front().map(|job| (lane, job))
    }
}

async fn run(shared: &Shared, now: &Now) {
    let mut not_before = Duration::ZERO;
    while let Some((lane, mut job)) = next_job(shared, now, not_before).await {
        disk_time().await;
        let (bytes, rest) = match job.step() {
            Step::More { bytes } => (bytes, Some(job)),
            Step::Finished { bytes } => (bytes, None),
        };
        not_before = not_before.max(now()) + shared.time_for(bytes);
        if let Some(job) = rest {
            // Back to the front: a lane's jobs are done in order.
            shared.queue.lock().lane(lane).push_front(job);
        }
    }
}

/// Waits until `not_before`, and for a job. `None` when the thread must end.
async fn next_job(
    shared: &Shared,
    now: &Now,
    not_before: Duration,
) -> Option<(Lane, Box<dyn Job>)> {
    let mut is_due = false;
    loop {
        let early = not_before.saturating_sub(now());
        is_due |= early.is_zero();
        {
            let mut queue = shared.queue.lock();
            if queue.stopped {
                for lane in [Lane::Log, Lane::Bulk, Lane::Compaction] {
                    queue.lane(lane).clear();
                }
                return None;
            }
            if is_due && let Some(job) = queue.take() {
                return Some(job);
            }
        }
        is_due |= !shared.changed.wait((!is_due).then_some(early)).await;
    }
}

impl Shared {
    fn time_for(&self, bytes: u64) -> Duration {
        let rate = self.rate_bytes_per_second.load(Ordering::Relaxed);
        let nanoseconds = u128::from(bytes) * 1_000_000_000 / u128::from(rate);
        Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX))
    }
}

/// Called with the draft when it is filled and durable, or with the error.
pub type Filled = Box<dyn FnOnce(io::Result<DraftFile>) + Send>;

/// Writes a draft full of zeros. Removes it if that fails.
pub struct ZeroFill {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    length: u64,
    draft: Option<DraftFile>,
    bypasses_cache: bool,
    /// The handle for direct writes, and how many bytes it has written.
    direct: Option<(Arc<dyn DiskFile>, u64)>,
    filled: Option<Filled>,
}

impl ZeroFill {
    /// A job that writes `length` zeros to a draft at `path`, and then calls `filled` on the
    /// background thread. If the thread ends before, `filled` is not called.
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, length: u64, filled: Filled) -> Self {
        Self {
            disk,
            path,
            length,
            draft: None,
            bypasses_cache: false,
            direct: None,
            filled: Some(filled),
        }
    }

    /// Whether to write with direct I/O where that is possible, and to sync only at the end. Each sync of new blocks
    /// commits the file system's journal, which stalls the log's overlapping writes.
    #[must_use]
    pub(crate) fn bypassing_cache(self, is_wanted: bool) -> Self {
        Self { bypasses_cache: is_wanted && self.length.is_multiple_of(BLOCK_BYTES as u64), ..self }
    }

    /// Does all steps at once, on this thread, without calling `filled`.
    ///
    /// # Errors
    /// An error of the disk; then the file is removed.
    pub fn run_now(disk: &Arc<dyn Disk>, path: PathBuf, length: u64) -> io::Result<DraftFile> {
        let mut job = Self::new(disk.clone(), path, length, Box::new(|_| {}));
        loop {
            job.write_piece()?;
            if let Some(draft) = job.take_filled() {
                return Ok(draft);
            }
        }
    }

    fn write_piece(&mut self) -> io::Result<u64> {
        let is_new = self.draft.is_none();
        let draft = DraftFile::get_or_create(&mut self.draft, &self.disk, &self.path)?;
        if is_new {
            // If the disk is too full, this fails before anything is written.
            draft.file().allocate(self.length)?;
            let direct = self.bypasses_cache.then(|| draft.file().open_direct(&self.path).ok());
            self.direct = direct.flatten().map(|file| (file, 0));
        }
        if let Some((file, offset)) = self.direct.take() {
            let bytes = (self.length - offset).min(PIECE_BYTES_MAX as u64);
            match Blocks::new(offset, &ZEROS[..bytes as usize]).write_to(&*file) {
                // The file system refuses direct writes after all, so the next step starts again without them.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                Err(error) => return Err(error),
                Ok(()) if offset + bytes < self.length => {
                    self.direct = Some((file, offset + bytes))
                }
                Ok(()) => file.sync_data().and_then(|()| draft.cut(self.length))?,
            }
            return Ok(bytes);
        }
        let bytes = (self.length - draft.length()).min(PIECE_BYTES_MAX as u64);
        draft.append(&ZEROS[..bytes as usize])?;
        Ok(bytes)
    }

    fn take_filled(&mut self) -> Option<DraftFile> {
        self.draft.take_if(|draft| draft.length() == self.length)
    }
}

impl Job for ZeroFill {
    fn step(&mut self) -> Step {
        let (result, bytes) = match self.write_piece() {
            Ok(bytes) => match self.take_filled() {
                Some(draft) => (Ok(draft), bytes),
                None => return Step::More { bytes },
            },
            Err(error) => (Err(error), 0),
        };
        // An unfinished file is removed before the caller is told.
        self.draft = None;
        if let Some(filled) = self.filled.take() {
            filled(result);
        }
        Step::Finished { bytes }
    }
}

static ZEROS: [u8; PIECE_BYTES_MAX] = [0; PIECE_BYTES_MAX];

/// Writes `bytes` zeros at `offset`, without a sync.
pub(super) fn write_zeros(file: &dyn DiskFile, mut offset: u64, mut bytes: u64) -> io::Result<()> {
    while bytes > 0 {
        let count = bytes.min(ZEROS.len() as u64);
        file.write_all_at(&ZEROS[..count as usize], offset)?;
        offset += count;
        bytes -= count;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::mpsc;

    use super::*;
    use beanpole_testing::sim::SimDisk;
    use beanpole_testing::test_now;

    struct Steps {
        name: &'static str,
        left: u32,
        told: mpsc::Sender<&'static str>,
    }

    impl Job for Steps {
        fn step(&mut self) -> Step {
            self.told.send(self.name).unwrap();
            self.left -= 1;
            if self.left == 0 { Step::Finished { bytes: 1 } } else { Step::More { bytes: 1 } }
        }
    }

    #[test]
    fn the_lanes_take_turns_and_each_keeps_its_order() {
        let background = Background::start(BackgroundOptions::new(test_now())).unwrap();
        let (told, heard) = mpsc::channel();
        let job = |name, left| Box::new(Steps { name, left, told: told.clone() });
        {
            // The thread cannot take a job while the queue is locked.
            let mut queue = background.handle.shared.queue.lock();
            queue.compaction.push_back(job("compaction", 3));
            queue.bulk.push_back(job("bulk one", 2));
            queue.bulk.push_back(job("bulk two", 1));
            queue.log.push_back(job("log", 2));
        }
        background.handle.shared.changed.notify();
        let order: Vec<_> = heard.iter().take(8).collect();
        let turns = [["log", "bulk one", "compaction"], ["log", "bulk one", "compaction"]].concat();
        assert_eq!(order, [&turns[..], &["bulk two", "compaction"]].concat());
    }

    #[test]
    fn a_full_lane_gives_the_job_back() {
        let background = Background::start(BackgroundOptions {
            rate_bytes_per_second: 1,
            ..BackgroundOptions::new(test_now())
        })
        .unwrap();
        let (told, heard) = mpsc::channel();
        let job = || Box::new(Steps { name: "job", left: 1, told: told.clone() });
        background.handle().try_submit(Lane::Bulk, job()).map_err(|_| "full").unwrap();
        heard.recv().unwrap();
        // At one byte per second, the next job waits, and the lane fills.
        for _ in 0..JOBS_MAX {
            background.handle().try_submit(Lane::Bulk, job()).map_err(|_| "full").unwrap();
        }
        assert!(background.handle().try_submit(Lane::Bulk, job()).is_err());
        assert!(background.handle().try_submit(Lane::Log, job()).is_ok());
    }

    #[test]
    fn zero_filled_file_is_durable_when_it_is_reported() {
        let disk = SimDisk::new();
        let path = Path::new("/spare").to_path_buf();
        let background = Background::start(BackgroundOptions::new(test_now())).unwrap();
        let (told, heard) = mpsc::channel();
        let target = path.clone();
        let filled: Filled = Box::new(move |draft| {
            told.send(draft.and_then(|mut draft| draft.publish(&target)).is_ok()).unwrap();
        });
        let length = PIECE_BYTES_MAX as u64 + 10;
        let job = ZeroFill::new(Arc::new(disk.clone()), "/blank".into(), length, filled);
        background.handle().try_submit(Lane::Log, Box::new(job)).map_err(|_| "full").unwrap();
        assert!(heard.recv().unwrap());
        let after = disk.crash(beanpole_testing::sim::Crash::LoseAll);
        assert_eq!(after.bytes(&path).unwrap().len() as u64, length);
    }

    #[test]
    fn a_direct_fill_is_durable_when_it_ends_even_if_direct_writes_are_refused() {
        for is_refused in [false, true] {
            let (disk, length) = (SimDisk::new(), 2 * PIECE_BYTES_MAX + BLOCK_BYTES);
            if is_refused {
                disk.refuse_direct_writes();
            }
            let filled: Filled =
                Box::new(|draft| draft.unwrap().publish(Path::new("/spare")).unwrap());
            let job = ZeroFill::new(Arc::new(disk.clone()), "/blank".into(), length as u64, filled);
            let mut job = job.bypassing_cache(true);
            while matches!(job.step(), Step::More { .. }) {
                assert_eq!(job.direct.is_none(), is_refused);
            }
            let after = disk.crash(beanpole_testing::sim::Crash::LoseAll);
            assert!(after.bytes(Path::new("/spare")) == Some(vec![0; length]));
        }
    }

    #[test]
    fn a_file_that_does_not_fit_is_removed() {
        let disk = SimDisk::new();
        disk.set_capacity(Some(PIECE_BYTES_MAX as u64 * 2));
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let length = PIECE_BYTES_MAX as u64 * 3;
        let error = ZeroFill::run_now(&shared, "/spare".into(), length).err().expect("no room");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(disk.used_bytes(), 0);
    }
}
