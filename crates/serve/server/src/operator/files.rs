//! Serves the files of checkpoints to `beanpole backup` on another host.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use beanpole_datadir::{CheckpointFiles, OpenFile};
use beanpole_protocol::admin::{
    FILE_PIECE_BYTES_MAX, FilePiece, FilesReply, FilesRequest, JobBody, Reply,
};
use beanpole_system::chain::Chain;
use beanpole_system::disk::Disk;
use beanpole_system::{random, task};

/// The most checkpoints that are open at once. Each holds file descriptors, and the space of deleted files.
const OPEN_MAX: usize = 2;

/// A checkpoint is closed if nobody reads it for this long.
const IDLE_MAX: Duration = Duration::from_secs(60);

type Handles = Mutex<BTreeMap<u64, Arc<Open>>>;

/// The checkpoints that backups are reading.
pub(super) struct Checkpoints {
    disk: Arc<dyn Disk>,
    pub(super) dir: Option<PathBuf>,
    slots: Arc<Semaphore>,
    open: Arc<Handles>,
}

struct Open {
    files: Vec<OpenFile>,
    used: Arc<Notify>,
    _slot: OwnedSemaphorePermit,
}

impl Checkpoints {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: Option<PathBuf>) -> Self {
        Self { disk, dir, slots: Arc::new(Semaphore::new(OPEN_MAX)), open: Arc::default() }
    }

    pub(super) async fn answer(&self, request: FilesRequest) -> Reply {
        let answer = match request {
            FilesRequest::Open { cluster, index } => self.open(&cluster, index).await,
            FilesRequest::Read { handle, file, offset } => self.read(handle, file, offset).await,
            FilesRequest::Close { handle } => {
                let closed = self.open.lock().remove(&handle);
                close(closed).await;
                return Reply::Done { text: "closed".to_owned() };
            }
        };
        answer.map_or_else(Reply::refused, Reply::Files)
    }

    async fn open(&self, cluster: &str, index: u64) -> Result<FilesReply, String> {
        let dir = self.dir.clone().ok_or("a server without a data directory has no checkpoints")?;
        let cluster = u128::from_str_radix(cluster, 16).map_err(|_| "invalid cluster id")?;
        let slot = Arc::clone(&self.slots).try_acquire_owned().map_err(|_| {
            format!("{OPEN_MAX} remote backups are running, or were interrupted in the last {} s: retry later, or use another \
                 member", IDLE_MAX.as_secs())
        })?;
        let checkpoint = CheckpointFiles { disk: Arc::clone(&self.disk), dir, cluster, index };
        let opened = task::blocking(move || checkpoint.open()).await;
        let files = match opened.map_err(|error| error.to_string())? {
            Ok(files) => files,
            Err(error) if error.is_missing() => return Ok(FilesReply::Gone),
            Err(error) => return Err(Chain(&error).to_string()),
        };
        let (handle, used) = (random::number(), Arc::<Notify>::default());
        let reply = FilesReply::Opened { handle, files: files.len() };
        task::spawn(close_when_idle(Arc::downgrade(&self.open), handle, Arc::clone(&used)));
        self.open.lock().insert(handle, Arc::new(Open { files, used, _slot: slot }));
        Ok(reply)
    }

    async fn read(&self, handle: u64, file: usize, offset: u64) -> Result<FilesReply, String> {
        let open = self.open.lock().get(&handle).cloned().ok_or(
            "the checkpoint is no longer open, because the backup stalled or the member restarted: retry",
        )?;
        open.used.notify_one();
        let read = task::blocking(move || {
            let OpenFile { path, file, bytes } = open.files.get(file).ok_or("no such file")?;
            let left =
                bytes.checked_sub(offset).ok_or("the offset is beyond the end of the file")?;
            let mut data = vec![0; left.min(FILE_PIECE_BYTES_MAX as u64) as usize];
            let path = path.display().to_string();
            file.read_exact_at(&mut data, offset)
                .map_err(|it| format!("cannot read {path}: {it}"))?;
            file.forget_cached(offset..offset + data.len() as u64);
            Ok(FilesReply::Piece(FilePiece { path, bytes: *bytes, data: JobBody(data) }))
        });
        read.await.map_err(|error| error.to_string())?
    }
}

async fn close_when_idle(open: Weak<Handles>, handle: u64, used: Arc<Notify>) {
    while timeout(IDLE_MAX, used.notified()).await.is_ok() {}
    let closed = open.upgrade().and_then(|open| open.lock().remove(&handle));
    close(closed).await;
}

/// Closing a deleted file frees its blocks, which must not delay clients.
async fn close(open: Option<Arc<Open>>) {
    drop(task::blocking(move || drop(open)).await);
}
