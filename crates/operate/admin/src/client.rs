//! Typed requests, and paging, for the command line and the console.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use super::ask::{AskError, ask_within, limit_of};
use super::finished::stories;
use super::remote::Remote;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, CHANGE_START, ClientKey, ClientsPage, ClusterStatus,
    FailedSelection, FailedSummary, FinishedPage, FinishedRequest, JobChangeRequest, JobDetails,
    JobRequest, JobStatus, JobsChanged, JobsPage, JobsRequest, MemberAddresses, MemberUsage,
    MetricsReply, MetricsRequest, MetricsSummary, PatternRules, PauseRequest, PoolView, Problem,
    PutRequest, REPEATED_MAX, RecentRefusals, RefusalKind, RefusedPuts, Reply, Request,
    RulesChange, ScheduleStatus, Series, Span, TRASH_PREFIX, TubeStatus, TubesPage, TubesRequest,
    WorkersPage,
};

/// The member has refused a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Refused {
    /// Why, for people.
    pub reason: String,
    /// Why, for programs.
    pub kind: RefusalKind,
}

impl Refused {
    /// A refusal of no particular kind.
    pub fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), kind: RefusalKind::Other }
    }
}

/// Takes a request to a member, and brings its reply.
pub trait Transport {
    /// Why there is no reply, or only a refusal.
    type Error: From<Refused>;

    /// Sends one request. A refusal is a reply.
    fn send(&self, request: Request) -> impl Future<Output = Result<Reply, Self::Error>> + Send;
}

/// How a member is reached.
#[derive(Debug)]
pub enum Route {
    /// Through the admin socket in this data directory.
    Socket(PathBuf),
    /// Over TLS.
    Remote(Box<Remote>),
}

/// A member, locally or remotely.
#[derive(Debug)]
pub struct AtMember {
    /// The way to it.
    pub route: Route,
    /// The timeout of each request. `None`: as long as the member may take.
    pub limit: Option<Duration>,
}

/// Why a request has failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// There is no reply. The request may have been carried out.
    #[error(transparent)]
    Unanswered(#[from] AskError),
    /// The request is refused, for this reason.
    #[error("{0}")]
    Refused(String),
}

impl From<Refused> for RequestError {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused.reason)
    }
}

impl AtMember {
    /// Sends one request. A refusal is a reply.
    ///
    /// # Errors
    ///
    /// [`AskError`]. Unless nobody listens, the request may have been carried out.
    pub async fn ask(&self, request: &Request) -> Result<Reply, AskError> {
        let limit = self.limit.unwrap_or_else(|| limit_of(request));
        match &self.route {
            Route::Socket(dir) => ask_within(dir, request, limit).await,
            Route::Remote(remote) => remote.ask(request, Some(limit)).await,
        }
    }

    /// Repeats a request for as long as it is under way: a new member may need longer to fetch the state than one
    /// request may take. `progress` gets the answers until then.
    ///
    /// # Errors
    ///
    /// As [`Self::ask`].
    pub async fn ask_to_the_end(
        &self,
        request: &Request,
        progress: impl Fn(&str),
    ) -> Result<Reply, AskError> {
        let mut reply = self.ask(request).await?;
        for _ in 0..REPEATED_MAX {
            let Reply::Refused { reason, is_under_way: true, .. } = &reply else { break };
            progress(reason);
            reply = self.ask(request).await?;
        }
        Ok(reply)
    }
}

impl Transport for AtMember {
    type Error = RequestError;

    async fn send(&self, request: Request) -> Result<Reply, RequestError> {
        Ok(self.ask(&request).await?)
    }
}

impl Transport for &AtMember {
    type Error = RequestError;

    async fn send(&self, request: Request) -> Result<Reply, RequestError> {
        Ok(self.ask(&request).await?)
    }
}

/// Sends requests to one member. Each method fails with the transport's error, also for a refusal.
#[derive(Debug)]
pub struct Client<T>(pub T);

fn unexpected() -> Refused {
    Refused::because("unexpected response from the member")
}

/// Methods that send one request, and accept one kind of reply.
macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident($($argument:ident: $kind:ty)?) -> $answer:ty:
        $request:expr, $reply:pat => $value:expr;)*) => {
        $($(#[$doc])*
        pub async fn $name(&self $(, $argument: $kind)?) -> Result<$answer, T::Error> {
            match self.ask($request).await? {
                $reply => Ok($value),
                _ => Err(unexpected().into()),
            }
        })*
    };
}

impl<T: Transport> Client<T> {
    /// Any reply but a refusal.
    pub async fn ask(&self, request: Request) -> Result<Reply, T::Error> {
        match self.0.send(request).await? {
            Reply::Refused { reason, kind, .. } => Err(Refused { reason, kind }.into()),
            reply => Ok(reply),
        }
    }

    /// Whether a put into this tube may return an earlier job. False if the rules cannot be read.
    pub async fn coalesces(&self, tube: &str) -> bool {
        let rules = self.rules().await.unwrap_or_default();
        crate::inheritance::in_force(&rules, tube)
            .get("coalesce")
            .is_some_and(|value| value == "true")
    }

    requests! {
        /// The cluster as the member sees it.
        status() -> ClusterStatus: Request::Status, Reply::Status(status) => status;
        /// One page of tubes.
        tubes(request: TubesRequest) -> TubesPage: Request::Tubes(request), Reply::Tubes(page) => page;
        /// One page of jobs.
        jobs(request: JobsRequest) -> JobsPage: Request::Jobs(request), Reply::Jobs(page) => page;
        /// A job with one piece of its body.
        job_piece(request: JobRequest) -> JobDetails: Request::Job(request), Reply::Job(job) => *job;
        /// The workers that have held a job for the longest time.
        workers() -> WorkersPage: Request::Workers, Reply::Workers(page) => page;
        /// Why puts are refused now, and why clients were refused recently.
        refusals() -> (Vec<RefusedPuts>, Vec<RecentRefusals>):
            Request::Refusals, Reply::Refusals { puts, recent } => (puts, recent);
        /// The tubes whose next jobs have waited longest, with these times in seconds.
        waits() -> BTreeMap<String, u64>: Request::Waits, Reply::Waits { tubes } => tubes;
        /// The YAML of `stats`, and of `stats-tube` for those of the tubes that exist.
        stats(tubes: Vec<String>) -> (String, Vec<String>):
            Request::Stats { tubes }, Reply::Stats { server, tubes } => (server, tubes);
        /// The series of the console's graphs.
        series(span: Span) -> Series: Request::Series { span }, Reply::Series(series) => series;
        /// One page of agents, operators and monitors.
        clients_after(after: Option<ClientKey>) -> ClientsPage: Request::Clients { after }, Reply::Clients(page) => page;
        /// The numbers of failed jobs.
        failed(selection: FailedSelection) -> FailedSummary:
            Request::Failed(selection), Reply::Failed(summary) => summary;
        /// The schedules with their last and next runs.
        schedules() -> Vec<ScheduleStatus>: Request::Schedules, Reply::Schedules { schedules } => schedules;
        /// The memory and disk usage of the members that answer.
        usage() -> Vec<MemberUsage>: Request::Usage, Reply::Usage { members } => members;
        /// The problems that the members find.
        problems() -> Vec<Problem>: Request::Problems, Reply::Problems { problems } => problems;
        /// Where the member accepts clients without TLS.
        client_address() -> String: Request::ClientAddress, Reply::ClientAddress { address } => address;
        /// The URL at which one of these users can log in to the server's console.
        console_link(users: Vec<u32>) -> String: Request::ConsoleLink { users }, Reply::Done { text } => text;
        /// The addresses of all members.
        members() -> Vec<MemberAddresses>:
            Request::Access(AccessRequest::Members), Reply::Access(AccessReply::Members { members, .. }) => members;
        /// A page of the member's metrics, in the text format of Prometheus.
        metrics(request: MetricsRequest) -> String:
            Request::Metrics(request), Reply::Metrics(MetricsReply::Page { text }) => text;
        /// The member's health and main metrics.
        summary() -> MetricsSummary:
            Request::Metrics(MetricsRequest::Summary), Reply::Metrics(MetricsReply::Summary(summary)) => summary;
        /// One step of a bulk command.
        change(step: JobChangeRequest) -> JobsChanged:
            Request::ChangeJobs(step), Reply::JobsChanged(changed) => changed;
        /// Puts a job, and returns its id.
        put(request: PutRequest) -> u64: Request::Put(request), Reply::Inserted { id } => id;
        /// Pauses or resumes tubes, and returns a summary.
        pause(request: PauseRequest) -> String: Request::Pause(request), Reply::Done { text } => text;
        /// The rules of all patterns, in order of precedence.
        rules() -> Vec<PatternRules>: Request::Rules, Reply::Rules { rules } => rules;
        /// Changes the rules of one pattern, and returns those of all.
        change_rules(change: RulesChange) -> Vec<PatternRules>:
            Request::ChangeRules(change), Reply::Rules { rules } => rules;
    }

    /// The cursor with which a change is limited to the jobs that its selection has now. Ask for it before you count
    /// them. `None` if there are certainly none.
    pub async fn change_start(&self, step: &JobChangeRequest) -> Result<Option<String>, T::Error> {
        let start = JobChangeRequest { after: Some(CHANGE_START.to_owned()), ..step.clone() };
        Ok(self.change(start).await?.next)
    }

    /// Whether the member's next answers may lack acknowledged changes. Ask this first: a member that has just been cut
    /// off still calls itself serving, and one that is current afterwards may not have been before.
    pub async fn may_be_stale(&self) -> bool {
        match self.0.send(Request::Confirm).await {
            Ok(Reply::Confirmation { is_current }) => !is_current,
            // Any other refusal also meets the next request, which then has no answer to doubt.
            Ok(refusal) => refusal.refusal_kind() == Some(RefusalKind::Unsupported),
            Err(_) => true,
        }
    }

    /// The status with its problems, for a view that is refreshed often. A member that repairs its files at its start
    /// reports them only on request.
    pub async fn status_with_problems(&self) -> Result<ClusterStatus, T::Error> {
        let mut status = self.status().await?;
        if status.problems.is_none() {
            status.problems = self.problems().await.ok();
        }
        Ok(status)
    }

    /// One page of the records of deleted jobs.
    pub async fn finished(&self, request: FinishedRequest) -> Result<FinishedPage, T::Error> {
        let attempts_min = request.attempts_min;
        let Reply::Finished(mut page) = self.ask(Request::Finished(request)).await? else {
            return Err(unexpected().into());
        };
        // Some records may come from a member that ignores this condition.
        page.jobs.retain(|job| job.attempts >= attempts_min);
        Ok(page)
    }

    /// One tube. It is empty if it does not exist, as when its last job has left it.
    pub async fn tube(&self, name: &str) -> Result<TubeStatus, T::Error> {
        self.tube_in(name, None).await
    }

    /// The same, but a pool has the sums of its tubes.
    pub async fn tube_or_pool(&self, name: &str) -> Result<TubeStatus, T::Error> {
        self.tube_in(name, Some(PoolView::Folded)).await
    }

    async fn tube_in(&self, name: &str, pools: Option<PoolView>) -> Result<TubeStatus, T::Error> {
        let request = TubesRequest { pattern: name.to_owned(), pools, ..TubesRequest::default() };
        let found = self.tubes(request).await?.tubes.pop();
        Ok(found.unwrap_or_else(|| TubeStatus::empty(name.to_owned())))
    }

    /// The first tubes, up to a limit. `next` says that there are more.
    pub async fn first_tubes(
        &self,
        mut request: TubesRequest,
        limit: usize,
    ) -> Result<TubesPage, T::Error> {
        let mut all = TubesPage::default();
        loop {
            request.limit = NonZeroUsize::new(limit - all.tubes.len());
            let page = self.tubes(request.clone()).await?;
            all.matching = all.matching.max(page.matching);
            all.tubes.extend(page.tubes);
            all.paused.extend(page.paused);
            request.after.clone_from(&page.next);
            all.next = page.next;
            if all.next.is_none() || all.tubes.len() >= limit {
                return Ok(all);
            }
        }
    }

    /// The first jobs, up to a limit. `next` says that there may be more. Between pages, `progress` gets the number
    /// of jobs scanned.
    pub async fn first_jobs(
        &self,
        mut request: JobsRequest,
        limit: usize,
        progress: impl Fn(u64),
    ) -> Result<JobsPage, T::Error> {
        let mut all = JobsPage::default();
        loop {
            request.limit = NonZeroUsize::new(limit - all.jobs.len());
            let page = self.jobs(request.clone()).await?;
            all.looked_at += page.looked_at;
            all.jobs.extend(page.jobs);
            request.after.clone_from(&page.next);
            all.next = page.next;
            if all.next.is_none() || all.jobs.len() >= limit {
                return Ok(all);
            }
            progress(all.looked_at);
        }
    }

    /// Who has moved a job to the trash, if it is there and that is recorded.
    pub async fn how_trashed(&self, job: &JobStatus) -> Option<String> {
        let page = job.tube.starts_with(TRASH_PREFIX).then(|| self.record_of(job.id))?.await?;
        Some(stories(&page).join(" ")).filter(|text| !text.is_empty())
    }

    /// What is known about a job that has left the queue. `None` if the member has no answer.
    pub async fn record_of(&self, id: u64) -> Option<FinishedPage> {
        self.finished(FinishedRequest { id: Some(id), ..FinishedRequest::default() }).await.ok()
    }

    /// A job with its body, or with about the first `bytes_max` of it.
    pub async fn job(&self, id: u64, bytes_max: u64) -> Result<JobDetails, T::Error> {
        Ok(self.find_job(id, bytes_max).await??)
    }

    /// Like [`Self::job`]. The inner error says that the job is not in the queue.
    pub async fn find_job(
        &self,
        id: u64,
        bytes_max: u64,
    ) -> Result<Result<JobDetails, Refused>, T::Error> {
        match self.0.send(Request::Job(JobRequest { id, offset: 0 })).await? {
            Reply::Job(details) => self.with_body(*details, bytes_max).await.map(Ok),
            Reply::Refused { reason, kind: kind @ RefusalKind::NoJob, .. } => {
                Ok(Err(Refused { reason, kind }))
            }
            Reply::Refused { reason, kind, .. } => Err(Refused { reason, kind }.into()),
            _ => Err(unexpected().into()),
        }
    }

    /// Adds the other pieces of a job's body.
    async fn with_body(
        &self,
        mut details: JobDetails,
        bytes_max: u64,
    ) -> Result<JobDetails, T::Error> {
        let id = details.job.id;
        loop {
            let offset = details.body.0.len() as u64;
            if offset >= details.job.bytes.min(bytes_max) {
                return Ok(details);
            }
            let piece = self.job_piece(JobRequest { id, offset }).await?.body.0;
            if piece.is_empty() {
                return Err(
                    Refused::because(format!("the body of job {id} is truncated: retry")).into()
                );
            }
            details.body.0.extend(piece);
        }
    }
}
