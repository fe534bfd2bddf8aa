//! The two sides of a snapshot transfer. [`TestLink`] connects them: it can fail and change
//! messages, and it installs the snapshot in place of openraft.

use std::io;
use std::ops::Deref;

use beanpole_protocol::Reply;
use beanpole_wal::wal::Wal;
use bytes::Bytes;

use super::*;
use crate::SharedState;
use crate::checkpoint::snapshot::{
    Call, CallError, Receiver, Response, SendError, SnapshotSource, installed, send,
};
use crate::codec::Vote;

/// The receiver's answer when it has installed a snapshot.
pub(super) const INSTALLED: Vote = Vote { term: 90, member: 2, committed: true };

/// The receiver's answer when the snapshot had nothing new.
pub(super) const NOTHING_NEW: Vote = Vote { term: 91, member: 2, committed: true };

/// One side: an open store to which nothing is applied.
pub(super) struct Side(Member);

impl Deref for Side {
    type Target = Member;

    fn deref(&self) -> &Member {
        &self.0
    }
}

impl Side {
    pub(super) fn open(disk: &SimDisk) -> Self {
        Self::open_within(disk, None)
    }

    /// Opens a store with `hot_bytes_max` of memory for jobs.
    pub(super) fn open_within(disk: &SimDisk, hot_bytes_max: Option<u64>) -> Self {
        let (store, upkeep) = Store::open(options(disk, hot_bytes_max, NO_CHECKPOINTS)).unwrap();
        Self(Member { store, upkeep, last_op: 0 })
    }

    pub(super) fn checkpointer_mut(&mut self) -> (&mut Checkpointer, &Store) {
        let files = self.0.upkeep.files.as_mut().expect("there is a directory");
        (&mut files.checkpointer, &self.0.store)
    }

    /// The last entry that may be purged if the checkpoint at `index` is kept.
    pub(super) fn purge_limit(&self, index: u64) -> u64 {
        let files = self.upkeep.files.as_ref().expect("there is a directory");
        files.checkpointer.purge_limit(index, &files.space)
    }

    pub(super) fn link(&self) -> TestLink {
        TestLink {
            receiver: self.store.receiver().expect("there is a directory"),
            state: Arc::clone(&self.store.state),
            wal: self.store.log.wal.clone().expect("there is a directory"),
            calls: 0,
            sizes: Vec::new(),
            cut: Cut::Nowhere,
            tamper: Box::new(|_, _| {}),
            answers: VecDeque::new(),
            answers_max: 0,
        }
    }

    pub(super) fn source(&self) -> Arc<SnapshotSource> {
        self.store.state.lock().source.clone().expect("there is a checkpoint")
    }

    pub(super) fn applied(&self) -> Option<EntryId> {
        self.store.state.lock().applied
    }

    pub(super) fn digest(&self) -> u64 {
        let state = self.store.state.lock();
        state.queue.check_invariants();
        state.queue.digest()
    }

    pub(super) fn job_ids(&self) -> BTreeSet<u64> {
        let queue = &self.store.state.lock().queue;
        let ids = 1..=queue.counters().total_jobs;
        ids.filter(|id| queue.job_stats(JobId(*id), queue.now()).is_some()).collect()
    }
}

/// Checks that `future` is [`Send`], because openraft moves a transfer between threads.
pub(super) fn movable<F: Future + Send>(future: F) -> F {
    future
}

/// Where a link fails. Calls count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    Nowhere,
    /// The request is lost.
    Before(usize),
    /// The answer is lost.
    After(usize),
}

/// May change a request, given the number of the call.
pub(super) type Tamper = Box<dyn FnMut(usize, &mut Vec<u8>) + Send>;

/// A link to a receiver, which installs the snapshot at the end.
pub(super) struct TestLink {
    pub(super) receiver: Receiver,
    state: Arc<SharedState>,
    wal: Arc<Wal>,
    pub(super) calls: usize,
    /// The lengths of the requests that were delivered.
    pub(super) sizes: Vec<usize>,
    pub(super) cut: Cut,
    pub(super) tamper: Tamper,
    /// The answers that the sender has not read.
    answers: VecDeque<Vec<u8>>,
    /// The most answers that were in `answers`.
    pub(super) answers_max: usize,
}

impl TestLink {
    /// Sends `source`. Unread answers of the last transfer are lost, as over a new link.
    pub(super) async fn transfer(
        &mut self,
        source: &Arc<SnapshotSource>,
    ) -> Result<Vote, SendError> {
        self.answers.clear();
        let vote = Vote { term: 90, member: 2, committed: true };
        movable(send(source, vote, self, std::future::pending::<()>())).await
    }

    /// Does what openraft does with a snapshot: installs it, and then purges the log.
    fn install(&mut self, response: Response) -> Vec<u8> {
        let received = match response {
            Response::Answer(answer) => return answer,
            Response::Install(received) => received,
        };
        let Some(loaded) = received.loaded else { return installed(&NOTHING_NEW) };
        let applied = received.meta.applied;
        drop(self.state.lock().install(received.meta, *loaded));
        self.wal.purge(applied);
        installed(&INSTALLED)
    }
}

impl Call for TestLink {
    async fn send(&mut self, mut request: Vec<u8>) -> Result<(), CallError> {
        self.calls += 1;
        let lost = || CallError(io::ErrorKind::ConnectionReset.into());
        if self.cut == Cut::Before(self.calls) {
            return Err(lost());
        }
        self.sizes.push(request.len());
        (self.tamper)(self.calls, &mut request);
        let response = self.receiver.handle(request.into()).await;
        let answer = self.install(response);
        if self.cut == Cut::After(self.calls) {
            return Err(lost());
        }
        self.answers.push_back(answer);
        self.answers_max = self.answers_max.max(self.answers.len());
        Ok(())
    }

    async fn answer(&mut self, limit: Duration) -> Result<Bytes, CallError> {
        assert!(limit <= Duration::from_secs(10), "an answer may take {limit:?}");
        Ok(self.answers.pop_front().expect("something was asked").into())
    }
}

/// The disk of a member at two points.
pub(super) struct Pair {
    /// With a checkpoint of 20 jobs.
    pub(super) before: SimDisk,
    /// With more jobs, and a newer checkpoint of all of them.
    pub(super) after: SimDisk,
}

/// A pair in which the later disk has `jobs` more.
pub(super) async fn pair(jobs: usize) -> Pair {
    pair_within(jobs, None).await
}

/// As [`pair`], with `hot_bytes_max` of memory for jobs.
pub(super) async fn pair_within(jobs: usize, hot_bytes_max: Option<u64>) -> Pair {
    let before = disk_with(&SimDisk::new(), 20, hot_bytes_max).await;
    let after = disk_with(&before, jobs, hot_bytes_max).await;
    Pair { before, after }
}

/// A copy of `disk` with `jobs` more, and a checkpoint of all.
pub(super) async fn disk_with(disk: &SimDisk, jobs: usize, hot_bytes_max: Option<u64>) -> SimDisk {
    let disk = disk.kill();
    let mut member = Member::open(options(&disk, hot_bytes_max, ALWAYS));
    for _ in 0..jobs {
        assert!(matches!(member.act(put(vec![b'j'; 200])), Outcome::Reply(Reply::Inserted(_))));
    }
    member.checkpoint().await;
    disk.kill()
}

/// Checkpoints that were received in part.
pub(super) fn incoming(disk: &SimDisk) -> Vec<String> {
    let names = disk.list(&data().join("checkpoints")).unwrap();
    names.into_iter().filter(|name| name.starts_with("incoming-")).collect()
}

/// All run files, complete or received in part.
pub(super) fn runs(disk: &SimDisk) -> Vec<String> {
    disk.list(&data().join("runs")).unwrap_or_default()
}
