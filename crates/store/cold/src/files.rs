//! The directory of the runs, the open files, and a cache of pages.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use super::excerpts::{Excerpts, RecordKey};
use super::format;
use super::lru::Lru;
use super::pages::{Block, BlockEntry, Excerpt};
use super::read_ahead::ReadAhead;
use super::read_range::ReadRange;
use super::record::{BodyPointer, RunUid};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::disk::remove_if_there;
use beanpole_system::disk::{Disk, DiskFile};
use beanpole_wal::background::BackgroundHandle;
use beanpole_wal::error::{Context, Fault, Part, StorageError};
use beanpole_wal::flipped_bit::Sums;

/// The most run files that are open at once.
pub const OPEN_FILES_MAX: usize = 256;

/// Excerpts leave at least this part of the cache to pages.
const PAGES_PART: usize = 4;

/// Linux reads at least this much ahead for one announcement, and may ignore the rest.
const ANNOUNCED_BYTES_MAX: usize = 128 << 10;

/// Called on the background thread when a sealed run is durable or could not be written, and when a
/// compaction has ended.
pub type OnChange = Arc<dyn Fn() + Send + Sync>;

/// The options of a `RunSet`.
#[derive(Clone)]
pub struct RunOptions {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The directory of the run files. Created if it is missing.
    pub dir: PathBuf,
    /// The cluster. Files of another cluster are refused.
    pub cluster: u128,
    /// The member. It is a part of the names of its files.
    pub member: u64,
    /// A random number for this process. It makes the names of its files unique.
    pub life: u64,
    /// Whether new files get sums.
    pub sums: Sums,
    /// The background writer.
    pub background: BackgroundHandle,
    /// The most memory for the cache of pages and records, bytes.
    pub cache_bytes_max: usize,
    /// The most memory for the cursors of the groups, bytes.
    pub cursor_bytes_max: usize,
    /// Called after changes.
    pub on_change: OnChange,
}

/// The files of a set.
pub(super) struct Files {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) cluster: u128,
    pub(super) sums: Sums,
    /// Received files that do not have their final names yet.
    pub(super) arriving: Mutex<BTreeSet<RunUid>>,
    pub(super) removals: Removals,
    /// The number of pages and blocks that were read into the cache.
    pub(super) page_reads: AtomicU64,
    open: Mutex<Lru<RunUid, Arc<OpenFile>>>,
    pages: Mutex<Lru<PageKey, Page>>,
    /// Apart from the pages, because the blocks that they are copied from would displace them.
    pub(super) excerpts: Mutex<Excerpts>,
    /// The bound of pages and excerpts together.
    cache_bytes_max: usize,
}

/// An open run.
pub(super) struct OpenFile {
    pub(super) file: Arc<dyn DiskFile>,
    /// The bodies that were read lately, and are still in the system's cache.
    bodies_read: Mutex<ReadRange>,
    ahead: Mutex<ReadAhead>,
}

/// A page by its file and offset.
pub(super) type PageKey = (RunUid, u64);

/// A verified page.
#[derive(Clone)]
pub(super) enum Page {
    Records(Arc<Block>),
    Index(Arc<Vec<BlockEntry>>),
    Ids(Arc<Vec<(u64, u32)>>),
}

/// The files that are about to be removed.
#[derive(Default)]
pub(super) struct Removals {
    /// Not held while a file is removed, because the main thread takes it.
    pub(super) state: Mutex<Removing>,
    /// Notified when [`Removing::current`] has ended.
    pub(super) ended: Condvar,
}

#[derive(Default)]
pub(super) struct Removing {
    pub(super) pending: BTreeSet<RunUid>,
    /// The file that is being removed.
    pub(super) current: Option<RunUid>,
    pub(super) removed: Vec<RunUid>,
    /// Whether the background writer has a job that removes the pending files.
    pub(super) is_under_way: bool,
}

impl Removals {
    /// Keeps such files if they still exist. When this returns, none of them will be removed any more.
    ///
    /// Waits only if it is too late for such a file, so that the caller cannot find it just before it is gone.
    pub(super) fn keep_if(&self, is_kept: impl Fn(&RunUid) -> bool) {
        let mut state = self.state.lock();
        state.pending.retain(|uid| !is_kept(uid));
        self.ended.wait_while(&mut state, |state| state.current.as_ref().is_some_and(&is_kept));
    }

    /// The files that were removed since the last call.
    pub(super) fn take_removed(&self) -> Vec<RunUid> {
        std::mem::take(&mut self.state.lock().removed)
    }
}

impl Files {
    pub(super) fn new(options: &RunOptions) -> Self {
        let cache_bytes_max = options.cache_bytes_max;
        Self {
            disk: options.disk.clone(),
            dir: options.dir.clone(),
            cluster: options.cluster,
            sums: options.sums.clone(),
            arriving: Mutex::default(),
            removals: Removals::default(),
            page_reads: AtomicU64::new(0),
            open: Mutex::new(Lru::new(OPEN_FILES_MAX)),
            pages: Mutex::new(Lru::new(cache_bytes_max)),
            excerpts: Mutex::new(Excerpts::new(cache_bytes_max - cache_bytes_max / PAGES_PART)),
            cache_bytes_max,
        }
    }

    pub(super) fn path(&self, uid: RunUid) -> PathBuf {
        let name = match self.arriving.lock().contains(&uid) {
            true => format::arriving_name(uid),
            false => format::name(uid),
        };
        self.dir.join(name)
    }

    pub(super) fn damaged(&self, uid: RunUid, offset: u64, why: &str) -> StorageError {
        Part::Run.damaged(self.path(uid), offset, why)
    }

    /// The open file of a run.
    pub(super) fn open(&self, uid: RunUid) -> Result<Arc<OpenFile>, StorageError> {
        if let Some(open) = self.open.lock().get(&uid) {
            return Ok(open.clone());
        }
        let path = self.path(uid);
        let file = self.disk.open(&path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => Part::Run.fault(&path, Fault::Missing),
            _ => Part::Run.fault(&path, Fault::Io { action: "open", source: error }),
        })?;
        let open =
            Arc::new(OpenFile { file, bodies_read: Mutex::default(), ahead: Mutex::default() });
        self.open.lock().insert(uid, open.clone(), 1);
        Ok(open)
    }

    /// Reads a range that must exist.
    pub(super) fn read(
        &self,
        uid: RunUid,
        offset: u64,
        length: usize,
    ) -> Result<Vec<u8>, StorageError> {
        self.read_from(&*self.open(uid)?, uid, offset, length)
    }

    fn read_from(
        &self,
        open: &OpenFile,
        uid: RunUid,
        offset: u64,
        length: usize,
    ) -> Result<Vec<u8>, StorageError> {
        let mut bytes = vec![0; length];
        open.file.read_exact_at(&mut bytes, offset).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => self.damaged(uid, offset, "the file is truncated"),
            _ => Part::Run.fault(self.path(uid), Fault::Io { action: "read", source: error }),
        })?;
        Ok(bytes)
    }

    /// Reads a body. It is damaged if it reaches beyond `bodies_end`.
    pub(super) fn body(&self, at: &BodyPointer, bodies_end: u64) -> Result<Bytes, StorageError> {
        let damaged = || self.damaged(at.file, at.offset, "invalid job body");
        let end = at.offset.checked_add(u64::from(at.length));
        if end.is_none_or(|end| end > bodies_end) {
            return Err(damaged());
        }
        let open = self.open(at.file)?;
        if at.length as usize > ANNOUNCED_BYTES_MAX {
            self.expect_body(at);
        }
        // The lock is not held during a read, for which the main thread would have to wait.
        let mut ahead = std::mem::take(&mut *open.ahead.lock());
        let read = |offset, length| self.read_from(&open, at.file, offset, length);
        let bytes = ahead.body(at.offset, at.length as usize, bodies_end, read)?;
        if crc32fast::hash(&bytes) != at.crc && !planted::is(Bug::RunCrcIgnored) {
            return Err(damaged());
        }
        *open.ahead.lock() = ahead;
        let used_up = open.bodies_read.lock().add(at.offset, at.length);
        if let Some(range) = used_up {
            open.file.forget_cached(range);
        }
        Ok(bytes)
    }

    /// Reads a range within a body, without its checksum.
    pub(super) fn body_range(
        &self,
        at: &BodyPointer,
        range: Range<usize>,
    ) -> Result<Bytes, StorageError> {
        self.read(at.file, at.offset + range.start as u64, range.len()).map(Bytes::from)
    }

    /// Has the system begin to read a body, all parts of it in parallel.
    pub(super) fn expect_body(&self, at: &BodyPointer) {
        let Ok(open) = self.open(at.file) else { return };
        let end = at.offset.saturating_add(u64::from(at.length));
        for start in (at.offset..end).step_by(ANNOUNCED_BYTES_MAX) {
            open.file.will_read(start..end.min(start + ANNOUNCED_BYTES_MAX as u64));
        }
    }

    /// Has the system begin to read a page of this length, unless it is in the cache here.
    pub(super) fn expect(&self, key: PageKey, length: u64) {
        let (uid, offset) = key;
        if self.cached(key).is_none()
            && let Ok(open) = self.open(uid)
        {
            open.file.will_read(offset..offset + length);
        }
    }

    pub(super) fn cached(&self, key: PageKey) -> Option<Page> {
        self.pages.lock().get(&key).cloned()
    }

    pub(super) fn cache(&self, key: PageKey, page: Page) {
        self.page_reads.fetch_add(1, Ordering::Relaxed);
        let bytes = page.resident_bytes() + Lru::<PageKey, Page>::entry_bytes();
        self.pages.lock().insert(key, page, bytes);
        self.trim_pages();
    }

    pub(super) fn cache_excerpt(&self, key: RecordKey, excerpt: Excerpt) {
        self.excerpts.lock().insert(key, excerpt);
        self.trim_pages();
    }

    /// The memory of the cached pages and excerpts, bytes.
    pub(super) fn cached_bytes(&self) -> usize {
        let excerpts = self.excerpts.lock().resident_bytes();
        self.pages.lock().cost() + excerpts
    }

    /// Closes the file of a run; the next read opens it again.
    pub(super) fn close(&self, uid: RunUid) {
        self.open.lock().remove(&uid);
    }

    /// Removes the file of a run. Its pages stay in the cache until others replace them.
    pub(super) fn remove(&self, uid: RunUid) -> Result<(), StorageError> {
        self.close(uid);
        let path = self.path(uid);
        remove_if_there(&*self.disk, &path).context(Part::Run, "remove", &path)
    }

    fn trim_pages(&self) {
        let excerpts = self.excerpts.lock().resident_bytes();
        self.pages.lock().trim_to(self.cache_bytes_max.saturating_sub(excerpts));
    }
}

impl Page {
    fn resident_bytes(&self) -> usize {
        match self {
            Self::Records(block) => block.resident_bytes(),
            Self::Index(entries) => entries.capacity() * size_of::<BlockEntry>(),
            Self::Ids(entries) => entries.capacity() * size_of::<(u64, u32)>(),
        }
    }
}
