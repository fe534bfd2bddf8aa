//! Asks the other members for a copy, one after the other. It needs neither openraft nor a quorum.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::cluster::repair_state::Obstacle;
use crate::cluster::rpc::messages::{self, RepairAnswer, RepairRequest, kind};
use beanpole_datadir::DataFile;
use beanpole_datadir::repair::{CopyError, Donor, Download};
use beanpole_link::{Caller, LocalIdentity, Purpose};
use beanpole_system::chain::Chain;

/// How long a member may take to accept a link, to answer, and to verify one of its files.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const VERIFY_TIMEOUT: Duration = Duration::from_mins(5);

/// The pause between two attempts, and that after an attempt which this member's disk has ended.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);
const DISK_PAUSE: Duration = Duration::from_secs(45);

/// A link for [`RepairRequest`]s.
pub(super) struct RepairLink(Caller);

/// The search for a member that can help.
pub(super) struct Search<'a> {
    us: &'a LocalIdentity,
    /// Why each member has not helped.
    answers: Mutex<BTreeMap<u64, CopyError>>,
}

impl<'a> Search<'a> {
    pub(super) fn new(us: &'a LocalIdentity) -> Self {
        Self { us, answers: Mutex::default() }
    }

    /// Asks each of `peers` once, until the copy is complete.
    pub(super) async fn fetch(
        &self,
        peers: &[(u64, String)],
        download: &Download,
    ) -> Result<(), Obstacle> {
        for (member, address) in peers {
            match self.fetch_from(*member, address, download).await {
                Ok(()) => return Ok(()),
                Err(error @ (CopyError::NoSpace(_) | CopyError::Disk(_))) => {
                    download.abandon().await;
                    return Err(Obstacle::Disk(Chain(&error).to_string()));
                }
                Err(CopyError::RolledBack) => return Err(Obstacle::RolledBack),
                Err(error) => self.note(*member, error),
            }
        }
        let obstacle = self.obstacle();
        if matches!(obstacle, Obstacle::NoCopy(_)) {
            download.abandon().await;
        }
        Err(obstacle)
    }

    /// Records why `member` has not helped. One that is unable may exit, so its answer outlasts it.
    pub(super) fn note(&self, member: u64, error: CopyError) {
        let mut answers = self.answers.lock();
        let was_unable = matches!(answers.get(&member), Some(CopyError::Unable(_)));
        if !(was_unable && matches!(error, CopyError::Unreachable(_))) {
            answers.insert(member, error);
        }
    }

    fn obstacle(&self) -> Obstacle {
        let answers = self.answers.lock();
        let texts: Vec<String> =
            answers.iter().map(|(member, why)| format!("member {member}: {why}")).collect();
        match answers.values().all(|it| matches!(it, CopyError::Unable(_))) {
            true => Obstacle::NoCopy(texts.join("; ")),
            false => Obstacle::NoAnswer(texts.join("; ")),
        }
    }

    async fn fetch_from(
        &self,
        member: u64,
        address: &str,
        download: &Download,
    ) -> Result<(), CopyError> {
        let mut link = RepairLink::open(self.us, member, address).await?;
        let request =
            RepairRequest::Borrow { index_min: download.index_min(), log_end: download.log_end() };
        let answer = link.ask(request).await;
        if let (Err(CopyError::NotYet), Some(purged)) = (&answer, download.purged()) {
            link.ask(RepairRequest::Replay(purged)).await?;
        }
        let RepairAnswer::Offer(offer) = answer? else { return Err(unexpected()) };
        self.answers.lock().remove(&member);
        tracing::info!(target: "beanpole", "downloading the data files of member {member}");
        let result = download.run(offer, &mut link).await;
        // If this fails, the loan expires.
        drop(link.ask(RepairRequest::Return).await);
        result
    }
}

impl Obstacle {
    /// The pause before the next attempt.
    pub(super) fn pause(&self) -> Duration {
        match self {
            Self::Disk(_) => DISK_PAUSE,
            _ => RETRY_PAUSE,
        }
    }
}

impl RepairLink {
    pub(super) async fn open(
        us: &LocalIdentity,
        member: u64,
        address: &str,
    ) -> Result<Self, CopyError> {
        let link = beanpole_link::dial(us, member, address, Purpose::Control, DIAL_TIMEOUT).await;
        link.map(Caller::new).map(Self).map_err(|error| CopyError::Unreachable(error.to_string()))
    }

    /// Says that this member has no clients. The caller repeats that, so a failure does not matter.
    pub(super) async fn say_goodbye(mut self) {
        drop(self.0.call(kind::GOODBYE, &[], ANSWER_TIMEOUT).await);
    }

    /// A negative answer is an error.
    pub(super) async fn ask(&mut self, request: RepairRequest) -> Result<RepairAnswer, CopyError> {
        let limit = match request {
            RepairRequest::Verify { .. } => VERIFY_TIMEOUT,
            _ => ANSWER_TIMEOUT,
        };
        let frame = self.0.call(kind::REPAIR, &messages::bytes(&request), limit).await;
        let frame = frame.map_err(|error| CopyError::Unreachable(error.to_string()))?;
        if frame.kind != kind::REPAIR {
            return Err(CopyError::Unable(String::from_utf8_lossy(&frame.body).into_owned()));
        }
        match messages::read(&frame.body).map_err(|_| unexpected())? {
            RepairAnswer::Unable(why) => Err(CopyError::Unable(why)),
            RepairAnswer::NotYet => Err(CopyError::NotYet),
            RepairAnswer::RolledBack => Err(CopyError::RolledBack),
            answer => Ok(answer),
        }
    }
}

impl Donor for RepairLink {
    async fn read(
        &mut self,
        file: DataFile,
        offset: u64,
        file_bytes: u64,
    ) -> Result<Bytes, CopyError> {
        match self.ask(RepairRequest::Read { file, offset, file_bytes }).await? {
            RepairAnswer::Piece(piece) => Ok(piece),
            _ => Err(unexpected()),
        }
    }

    async fn verify(&mut self, file: DataFile) -> Result<(), CopyError> {
        self.ask(RepairRequest::Verify { file }).await.map(drop)
    }
}

fn unexpected() -> CopyError {
    CopyError::Unable("it has sent an unexpected response".to_owned())
}
