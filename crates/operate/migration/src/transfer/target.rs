//! Stages and publishes jobs through an operator's requests. Each request is repeated until the cluster answers it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;

use super::error::TransferError;
use super::patience::{Control, Patience};
use beanpole_admin::{AtMember, Route};
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{
    ClusterStatus, JobBody, MESSAGE_BYTES_MAX, PauseRequest, RAISED_ID_MAX, RefusalKind, Reply,
    Request, STAGING_ITEMS_MAX, STAGING_PIECE_BYTES_MAX, STAGING_RANGES_MAX, StagingChange,
    StagingJob, StagingRefusal, StagingReply, StagingRequest, TransferStatus, TubesPage,
    TubesRequest,
};
use beanpole_system::{random, task};

/// A batch ends when its bodies have this many bytes.
pub(crate) const BATCH_BYTES_MAX: u64 = 1 << 20;

/// After this time without an answer, a request goes to another member.
const ANSWER_LIMIT: Duration = Duration::from_secs(15);

/// The most JSON of a request beside its jobs, and of a job beside its tube and its body, bytes.
const REQUEST_BYTES: usize = 1024;
const JOB_BYTES: usize = 224;

/// The target's ids begin at a multiple of this, and at least this far above the source's, whose clients may go on putting.
const ID_GAP: u64 = 100_000_000;

const UNEXPECTED: &str = "unexpected response";

/// A cluster that can stage jobs.
pub(crate) struct Target<'a> {
    member: &'a AtMember,
    /// Replaces `member` after a failure, because the members or the certificate may have changed.
    rerouted: RefCell<Option<Arc<AtMember>>>,
    runtime: Runtime,
    control: &'a Control<'a>,
    /// The ids of the source up to which the target issues none any more.
    raised_above: Cell<u64>,
}

/// A transfer that this command has opened.
pub(crate) struct Transfer<'a> {
    target: &'a Target<'a>,
    pub(crate) name: String,
    command: u64,
    number: u64,
    /// The jobs that the target has refused since the last batch. They are discarded all the same, because `recover` reads
    /// the log without its outcomes, and takes them for staged.
    unstaged: Vec<u64>,
    /// The ids that [`Self::publish_and_record`] has published, as ranges without their ends.
    pub(crate) done: Vec<(u64, u64)>,
}

impl<'a> Target<'a> {
    /// `None` if there is no member to ask, or the caller is no administrator.
    pub(crate) fn find(
        member: Option<&'a AtMember>,
        control: &'a Control<'a>,
    ) -> Result<Option<Self>, TransferError> {
        let Some(member) = member else { return Ok(None) };
        let runtime =
            task::runtime().map_err(|error| TransferError::Unreachable(error.to_string()))?;
        let target = Self {
            member,
            rerouted: RefCell::default(),
            runtime,
            control,
            raised_above: Cell::default(),
        };
        let reply = target.ask_patiently(&Request::Staging(StagingRequest::List))?;
        Ok((!matches!(reply, Reply::Refused { .. })).then_some(target))
    }

    /// The id of the cluster. A restore or a recovery changes it.
    pub(crate) fn cluster_id(&self) -> Result<String, TransferError> {
        Ok(self.status()?.cluster)
    }

    fn status(&self) -> Result<ClusterStatus, TransferError> {
        match self.ask_patiently(&Request::Status)? {
            Reply::Status(status) => Ok(status),
            Reply::Refused { reason, .. } => Err(TransferError::Refused(reason)),
            _ => Err(TransferError::Refused(UNEXPECTED.to_owned())),
        }
    }

    /// Keeps the target from issuing `id` or a lower one, so that an id which an application has saved names no other job.
    pub(crate) fn raise_ids_above(&self, id: u64) -> Result<(), TransferError> {
        if id > self.raised_above.get() {
            let above = id.min(RAISED_ID_MAX).next_multiple_of(ID_GAP);
            self.ask(StagingRequest::RaiseIds { next: above + ID_GAP })?;
            self.raised_above.set(above.max(id));
        }
        Ok(())
    }

    /// Pauses a tube, unless it is paused for longer already.
    pub(crate) fn pause(&self, tube: &TubeName, seconds: u32) -> Result<(), TransferError> {
        let look =
            Request::Tubes(TubesRequest { pattern: tube.to_string(), ..TubesRequest::default() });
        let is_paused = |page: &TubesPage| page.tubes.iter().any(|it| it.pause >= seconds.into());
        if matches!(self.ask_patiently(&look)?, Reply::Tubes(page) if is_paused(&page)) {
            return Ok(());
        }
        match self
            .ask_patiently(&Request::Pause(PauseRequest { tubes: tube.to_string(), seconds }))?
        {
            Reply::Refused { reason, .. } => Err(TransferError::Refused(reason)),
            _ => Ok(()),
        }
    }

    /// The samples of the last imports.
    pub(crate) fn imports(&self) -> Result<Vec<Vec<u64>>, TransferError> {
        match self.ask_patiently(&Request::Staging(StagingRequest::Imports))? {
            Reply::Staging(StagingReply::Imports { samples }) => Ok(samples),
            Reply::Refused { reason, .. } => Err(TransferError::Refused(reason)),
            _ => Err(TransferError::Refused(UNEXPECTED.to_owned())),
        }
    }

    /// The transfers that have staged jobs.
    pub(crate) fn transfers(&self) -> Result<Vec<TransferStatus>, TransferError> {
        match self.ask(StagingRequest::List)? {
            StagingReply::List { transfers } => Ok(transfers),
            reply => Err(unexpected(&reply)),
        }
    }

    /// Returns when the target has answered a read, for which it needs a majority.
    pub(crate) fn wait_until_available(&self) -> Result<(), TransferError> {
        self.transfers().map(drop)
    }

    /// One of [`Self::transfers`].
    pub(crate) fn transfer_named(&self, name: &str) -> Result<TransferStatus, TransferError> {
        self.transfers()?
            .into_iter()
            .find(|it| it.name == name)
            .ok_or_else(|| TransferError::Unknown(name.to_owned()))
    }

    /// The staged jobs of a transfer, without their bodies.
    pub(crate) fn staged_jobs(&self, transfer: &str) -> Result<Vec<StagingJob>, TransferError> {
        let mut all = Vec::new();
        loop {
            match self
                .ask(StagingRequest::Jobs { transfer: transfer.to_owned(), from: all.len() })?
            {
                StagingReply::Jobs { jobs } if jobs.len() == STAGING_ITEMS_MAX => all.extend(jobs),
                StagingReply::Jobs { jobs } => return Ok([all, jobs].concat()),
                reply => return Err(unexpected(&reply)),
            }
        }
    }

    /// Those of `tubes` that no application may work on.
    pub(crate) fn uncovered(&self, tubes: &[&TubeName]) -> Result<Vec<String>, TransferError> {
        let mut all = Vec::new();
        for tubes in tubes.chunks(STAGING_ITEMS_MAX) {
            match self.ask(StagingRequest::Uncovered {
                tubes: tubes.iter().map(ToString::to_string).collect(),
            })? {
                StagingReply::Uncovered { tubes } => all.extend(tubes),
                reply => return Err(unexpected(&reply)),
            }
        }
        Ok(all)
    }

    /// The imports that have brought jobs of this sample.
    pub(crate) fn related(&self, sample: &[u64]) -> Result<Vec<String>, TransferError> {
        match self.ask(StagingRequest::Related { sample: sample.to_vec() })? {
            StagingReply::Related { transfers } => Ok(transfers),
            reply => Err(unexpected(&reply)),
        }
    }

    /// Opens a transfer, which fences the command that had it.
    pub(crate) fn open(
        &self,
        name: &str,
        source: &str,
        host: &str,
        sample: &[u64],
    ) -> Result<Transfer<'_>, TransferError> {
        let mut transfer = Transfer {
            target: self,
            name: name.to_owned(),
            command: random::number(),
            number: 0,
            unstaged: Vec::new(),
            done: Vec::new(),
        };
        transfer.step(StagingChange::Open {
            source: source.to_owned(),
            host: host.to_owned(),
            sample: sample.to_vec(),
        })?;
        Ok(transfer)
    }

    fn ask(&self, request: StagingRequest) -> Result<StagingReply, TransferError> {
        match self.ask_patiently(&Request::Staging(request))? {
            Reply::Staging(reply) => Ok(reply),
            Reply::Refused { .. } => Err(TransferError::Refused(
                "this operator no longer has the permission admin".to_owned(),
            )),
            _ => Err(TransferError::Refused(UNEXPECTED.to_owned())),
        }
    }

    /// The reply is a refusal only if the caller may not send the request, or the member does not know it.
    fn ask_patiently(&self, request: &Request) -> Result<Reply, TransferError> {
        let mut patience = Patience::new(self.control);
        loop {
            let rerouted = self.rerouted.borrow().clone();
            let member = rerouted.as_deref().unwrap_or(self.member);
            let asking = async { tokio::time::timeout(ANSWER_LIMIT, member.ask(request)).await };
            let answer = self
                .control
                .watchdog
                .wait_for("the target", || task::block_on(&self.runtime, asking));
            let (why, error): (_, fn(_) -> _) = match answer {
                Ok(Ok(
                    reply @ Reply::Refused {
                        kind: RefusalKind::Denied | RefusalKind::Unsupported,
                        ..
                    },
                )) => return Ok(reply),
                Ok(Ok(Reply::Refused { reason, .. })) => (reason, TransferError::Refused),
                Ok(Ok(reply)) => return Ok(reply),
                Ok(Err(error)) => (error.to_string(), TransferError::Unreachable),
                Err(_) => ("the target does not answer".to_owned(), TransferError::Unreachable),
            };
            if !patience.waits(&why) {
                return Err(error(why));
            }
            if let Route::Remote(remote) = &member.route {
                task::block_on(&self.runtime, remote.disconnect());
            }
            self.rerouted.replace(self.control.route(|routes| &routes.member));
        }
    }
}

impl Transfer<'_> {
    /// Stages jobs, and returns those that the target has refused. One that is staged already must come without its body.
    pub(crate) fn stage(
        &mut self,
        jobs: Vec<StagingJob>,
    ) -> Result<BTreeMap<u64, StagingRefusal>, TransferError> {
        let (mut refused, mut full) = (BTreeMap::new(), BTreeMap::new());
        let mut jobs = jobs.into_iter().peekable();
        while jobs.peek().is_some() {
            let (mut sent, mut rest) = (Vec::new(), Vec::new());
            let mut room = MESSAGE_BYTES_MAX as usize - REQUEST_BYTES;
            while rest.is_empty()
                && let Some(mut job) = jobs.next_if(|job| json_bytes(job) <= room)
            {
                // Workers may have made room since, but this job must not overtake the refused one.
                if let Some(why) = full.get(&job.tube) {
                    refused.insert(job.id, *why);
                    continue;
                }
                room -= json_bytes(&job);
                rest = job.body.0.split_off(job.body.0.len().min(STAGING_PIECE_BYTES_MAX));
                sent.push(job);
            }
            let Some(last) = sent.last().map(|job| job.id) else { continue };
            let mut tubes: BTreeMap<_, _> =
                sent.iter().map(|job| (job.id, job.tube.clone())).collect();
            for (id, why) in self.step(StagingChange::Stage(sent))? {
                refused.insert(id, why);
                self.unstaged.push(id);
                full.extend(
                    tubes.remove(&id).filter(|_| why != StagingRefusal::TooBig).zip(Some(why)),
                );
            }
            for piece in
                rest.chunks(STAGING_PIECE_BYTES_MAX).filter(|_| !refused.contains_key(&last))
            {
                self.step(StagingChange::Append(JobBody(piece.to_vec())))?;
            }
        }
        Ok(refused)
    }

    /// Publishes some staged jobs, in this order, and discards others. Up to [`STAGING_ITEMS_MAX`] are one step.
    pub(crate) fn publish(
        &mut self,
        publish: &[u64],
        discard: &[u64],
    ) -> Result<(), TransferError> {
        let discard = [discard, &std::mem::take(&mut self.unstaged)].concat();
        let (mut publishing, mut discarding) = (publish.iter().copied(), discard.iter().copied());
        while publishing.len() + discarding.len() > 0 {
            let publish: Vec<_> = publishing.by_ref().take(STAGING_ITEMS_MAX).collect();
            let discard = discarding.by_ref().take(STAGING_ITEMS_MAX - publish.len()).collect();
            self.step(StagingChange::Publish { publish, discard, done: self.done.clone() })?;
        }
        Ok(())
    }

    /// Publishes one batch, and adds its ids to `done` in the same step.
    pub(crate) fn publish_and_record(&mut self, ids: &[u64]) -> Result<(), TransferError> {
        let done = merged(&self.done, ids);
        if done.len() > STAGING_RANGES_MAX {
            return self.discard_all().and(Err(TransferError::TooManyGaps));
        }
        let discard = std::mem::take(&mut self.unstaged);
        self.step(StagingChange::Publish { publish: ids.to_vec(), discard, done }).map(drop)
    }

    /// Fails if another command has opened the transfer. The request has the number of the last step, so the target takes
    /// it for a repetition, and writes nothing.
    pub(crate) fn require_unfenced(&mut self) -> Result<(), TransferError> {
        let done = self.done.clone();
        let change = StagingChange::Publish { publish: Vec::new(), discard: Vec::new(), done };
        self.numbered_step(self.number, change).map(drop)
    }

    /// Only for a source that keeps its jobs.
    pub(crate) fn discard_all(&mut self) -> Result<(), TransferError> {
        self.publish(&[], &Vec::from_iter(self.staged_jobs()?.iter().map(|job| job.id)))
    }

    /// Takes the staged jobs of another transfer.
    pub(crate) fn adopt(&mut self, other: Self) -> Result<(), TransferError> {
        self.step(StagingChange::Adopt { transfer: other.name, number: other.number }).map(drop)
    }

    /// Its staged jobs, without their bodies.
    pub(crate) fn staged_jobs(&self) -> Result<Vec<StagingJob>, TransferError> {
        self.target.staged_jobs(&self.name)
    }

    fn step(&mut self, change: StagingChange) -> Result<Vec<(u64, StagingRefusal)>, TransferError> {
        self.numbered_step(self.number + 1, change)
    }

    fn numbered_step(
        &mut self,
        number: u64,
        change: StagingChange,
    ) -> Result<Vec<(u64, StagingRefusal)>, TransferError> {
        let (transfer, command) = (self.name.clone(), self.command);
        match self.target.ask(StagingRequest::Step { transfer, command, number, change })? {
            StagingReply::Applied { number, refused, done } => {
                (self.number, self.done) = (number, done);
                Ok(refused)
            }
            reply => Err(unexpected(&reply)),
        }
    }
}

fn json_bytes(job: &StagingJob) -> usize {
    JOB_BYTES + job.tube.len() + job.body.0.len().min(STAGING_PIECE_BYTES_MAX).div_ceil(3) * 4
}

fn unexpected(reply: &StagingReply) -> TransferError {
    match reply {
        StagingReply::Fenced => TransferError::Fenced,
        _ => TransferError::Refused(UNEXPECTED.to_owned()),
    }
}

/// The fewest ranges that cover `ranges` and `numbers`, which must not overlap.
fn merged(ranges: &[(u64, u64)], numbers: &[u64]) -> Vec<(u64, u64)> {
    let mut all = Vec::from_iter(
        ranges.iter().copied().chain(numbers.iter().map(|number| (*number, number + 1))),
    );
    all.sort_unstable();
    all.chunk_by(|one, next| one.1 == next.0).map(|run| (run[0].0, run[run.len() - 1].1)).collect()
}
