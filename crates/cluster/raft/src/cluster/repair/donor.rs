//! Answers the requests of a member that repairs itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::cluster::repair_state::Loan;
use crate::cluster::rpc::messages::{RepairAnswer, RepairRequest};
use beanpole_coordination::lease::ticks;
use beanpole_datadir::repair::Offer;
use beanpole_datadir::snapshot::SnapshotSource;
use beanpole_datadir::{DataFile, Remedy};
use beanpole_queue::JobId;
use beanpole_system::chain::Chain;
use beanpole_system::offload;
use beanpole_wal::background::PIECE_BYTES_MAX;
use beanpole_wal::wal::EntryId;

pub(super) const DAMAGED_TOO: &str = "its files are damaged too";

/// The pause before each piece of 1 MiB, which leaves the disk and the network to the log.
const PIECE_PAUSE: Duration = Duration::from_millis(10);

/// A checkpoint is released if its borrower has not asked for this long.
const LOAN_IDLE_MAX: Duration = Duration::from_mins(5);

/// How long a request waits for an entry to be committed or applied.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    pub(in crate::cluster) async fn answer_repair(
        &self,
        member: u64,
        request: RepairRequest,
    ) -> RepairAnswer {
        match request {
            _ if self.is_removed(member) => {
                RepairAnswer::Unable(format!("it says that member {member} was removed"))
            }
            RepairRequest::Health => RepairAnswer::Health {
                is_damaged: self.store.remedy().is_some(),
                claims_restart: self.repair.claims_restart.load(Ordering::Relaxed),
            },
            RepairRequest::Entry => {
                self.write_empty_entry().await;
                RepairAnswer::Done
            }
            RepairRequest::Borrow { log_end: Some(end), .. }
                if self.rollbacks.highest(member) > Some(end) =>
            {
                RepairAnswer::RolledBack
            }
            RepairRequest::Borrow { index_min, .. } => self.lend(member, index_min),
            RepairRequest::Read { file, offset, file_bytes } => {
                self.read_lent(member, file, offset, file_bytes).await
            }
            RepairRequest::Verify { file } => match self.is_intact(file).await {
                true => RepairAnswer::Done,
                // Its next checkpoint may do without that file.
                false => RepairAnswer::NotYet,
            },
            RepairRequest::Return => {
                self.repair.loans.lock().remove(&member);
                RepairAnswer::Done
            }
            RepairRequest::Body { job, offset, index_min } => {
                self.read_body(JobId(job), offset, index_min).await
            }
            RepairRequest::Replay(committed) => self.replay_without_leader(committed).await,
        }
    }

    /// Does nothing unless this member leads. The caller retries.
    pub(super) async fn write_empty_entry(&self) {
        if self.leads_a_majority() {
            drop(timeout(ENTRY_TIMEOUT, self.raft.write_blank()).await);
        }
    }

    pub(super) fn end_idle_loans(&self) {
        let now = self.lease.tick();
        self.repair.loans.lock().retain(|_, loan| now - loan.used_at < ticks(LOAN_IDLE_MAX));
    }

    fn lend(&self, member: u64, index_min: u64) -> RepairAnswer {
        let (source, level) = self.replica.with_state(|it| (it.source.clone(), it.queue.level()));
        let is_damaged = |source: &SnapshotSource| {
            self.store.damage().is_some_and(|it| it.affects(&source.files()))
        };
        let usable =
            source.filter(|it| it.info().head.applied_index >= index_min && !is_damaged(it));
        if let Some(source) = usable {
            source.note_demand();
            let offer = Offer::of(&source, level);
            self.repair.loans.lock().insert(member, Loan { source, used_at: self.lease.tick() });
            return RepairAnswer::Offer(offer);
        }
        // A new checkpoint would list the damaged file.
        if self.store.remedy().is_some_and(|it| it != Remedy::Checkpoint) {
            return match self.repair.is_beyond_mending.load(Ordering::Relaxed) {
                true => RepairAnswer::Unable(DAMAGED_TOO.to_owned()),
                false => RepairAnswer::NotYet,
            };
        }
        if self.replica.applied_index() >= index_min {
            self.store.state.want_checkpoint(index_min.max(1));
        }
        RepairAnswer::NotYet
    }

    /// After its start, a member applies nothing until there is a leader, and the election may need the borrower's vote.
    async fn replay_without_leader(&self, committed: EntryId) -> RepairAnswer {
        if self.leadership.has_leader() {
            return RepairAnswer::Done;
        }
        match self.raft.with_state_machine(move |it| Box::pin(it.replay(committed))).await {
            Ok(Ok(())) => RepairAnswer::Done,
            Ok(Err(error)) => RepairAnswer::Unable(format!("it cannot replay its log: {error}")),
            // This member is stopping.
            Err(_) => RepairAnswer::NotYet,
        }
    }

    /// The receiver verifies the body, so a damaged file can still provide its other ones.
    async fn read_body(&self, job: JobId, offset: u64, index_min: u64) -> RepairAnswer {
        if timeout(ENTRY_TIMEOUT, self.replica.applied_to(index_min)).await.is_err() {
            return RepairAnswer::NotYet;
        }
        self.store.state.repair_turn().await;
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let piece = self.replica.with_state(|state| {
            let job = state.queue.find_job(job)?;
            state.queue.inspect_body(job.body(), start..start.saturating_add(PIECE_BYTES_MAX))
        });
        piece.map_or(RepairAnswer::Lacks, RepairAnswer::Piece)
    }

    async fn read_lent(
        &self,
        member: u64,
        file: DataFile,
        offset: u64,
        file_bytes: u64,
    ) -> RepairAnswer {
        let source = self.repair.loans.lock().get_mut(&member).map(|loan| {
            loan.used_at = self.lease.tick();
            Arc::clone(&loan.source)
        });
        let Some(source) = source else { return RepairAnswer::NotYet };
        sleep(PIECE_PAUSE).await;
        match offload::blocking(move || source.read_piece(file, offset, file_bytes)).await {
            Ok(piece) => RepairAnswer::Piece(piece),
            Err(error) => {
                tracing::warn!(member, "cannot send a file for a repair: {}", Chain(&error));
                self.is_intact(file).await;
                RepairAnswer::NotYet
            }
        }
    }

    async fn is_intact(&self, file: DataFile) -> bool {
        let Some(damage) = self.store.damage() else { return false };
        damage.reread(file).await
    }
}
