//! Asks the server, which runs in another thread and may be busy, stopped or without a majority.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use beanpole_protocol::admin::{
    Administrator, ClusterStatus, JobChangeRequest, JobDetails, JobRequest, JobsChanged, JobsPage,
    JobsRequest, PatternRules, PauseRequest, PutRequest, REQUEST_LIMIT, Reply, Request,
    RulesChange, TubeStatus, TubesPage, TubesRequest, WorkersPage,
};

/// How long a page waits for an answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// The most requests under way.
const REQUESTS_MAX: usize = 16;

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Trouble {
    /// It reads its log, waits to become a member, or ends.
    #[error("The server is starting or shutting down.")]
    Absent,
    #[error("The server did not respond in time. The request may still take effect.")]
    Late,
    #[error("The server is busy with earlier requests.")]
    Busy,
    /// The reason is the server's.
    #[error("{0}")]
    Refused(String),
}

/// The server of this process.
pub(super) struct Member {
    administrator: Mutex<Option<(Handle, Arc<dyn Administrator>)>>,
    /// A request has its place until it has ended there, not until nobody waits for it.
    places: Arc<Semaphore>,
}

/// Methods that ask one kind of question.
macro_rules! questions {
    ($($name:ident($request:ident: $argument:ty) -> $reply:ident($answer:ty);)*) => {
        $(pub(super) async fn $name(&self, request: $argument) -> Result<$answer, Trouble> {
            match self.ask(Request::$request(request), ANSWER_LIMIT).await? {
                Reply::$reply(answer) => Ok(answer),
                other => Err(unexpected(&other)),
            }
        })*
    };
}

impl Member {
    pub(super) fn new() -> Self {
        Self { administrator: Mutex::new(None), places: Arc::new(Semaphore::new(REQUESTS_MAX)) }
    }

    /// Sets who answers, in this runtime.
    pub(super) fn connect(&self, administrator: Arc<dyn Administrator>) {
        *self.administrator.lock() = Some((Handle::current(), administrator));
    }

    /// Asks in the runtime of the server, so that this thread only waits.
    pub(super) async fn ask(&self, request: Request, limit: Duration) -> Result<Reply, Trouble> {
        let connected = self.administrator.lock().clone();
        let (handle, administrator) = connected.ok_or(Trouble::Absent)?;
        let place = Arc::clone(&self.places).try_acquire_owned().map_err(|_| Trouble::Busy)?;
        let mut answering = handle.spawn(async move {
            let reply = administrator.execute(request).await;
            drop(place);
            reply
        });
        match timeout(limit, &mut answering).await {
            Ok(Ok(Reply::Refused { reason, .. })) => Err(Trouble::Refused(reason)),
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(_)) => Err(Trouble::Absent),
            Err(_) => {
                answering.abort();
                Err(Trouble::Late)
            }
        }
    }

    questions! {
        tubes(Tubes: TubesRequest) -> Tubes(TubesPage);
        jobs(Jobs: JobsRequest) -> Jobs(JobsPage);
        job(Job: JobRequest) -> Job(Box<JobDetails>);
    }

    /// One tube. It is empty if it does not exist, as when its last job has left it.
    pub(super) async fn tube(&self, name: &str) -> Result<TubeStatus, Trouble> {
        let request = TubesRequest { pattern: name.to_owned(), ..TubesRequest::default() };
        let found = self.tubes(request).await?.tubes.pop();
        Ok(found.unwrap_or_else(|| TubeStatus { name: name.to_owned(), ..TubeStatus::default() }))
    }

    pub(super) async fn status(&self) -> Result<ClusterStatus, Trouble> {
        match self.ask(Request::Status, ANSWER_LIMIT).await? {
            Reply::Status(status) => Ok(status),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn workers(&self) -> Result<WorkersPage, Trouble> {
        match self.ask(Request::Workers, ANSWER_LIMIT).await? {
            Reply::Workers(workers) => Ok(workers),
            other => Err(unexpected(&other)),
        }
    }

    /// One line for each cause of recent refusals at this member.
    pub(super) async fn refusals(&self) -> Result<Vec<String>, Trouble> {
        match self.ask(Request::Refusals, ANSWER_LIMIT).await? {
            Reply::Refusals { puts, recent } => {
                let puts = puts.iter().map(|it| {
                    format!("the {} is full: {} in {} s", it.reason, it.count, it.seconds)
                });
                Ok(puts.chain(recent.iter().map(ToString::to_string)).collect())
            }
            other => Err(unexpected(&other)),
        }
    }

    /// The tubes whose next jobs have waited longest, with these times, seconds.
    pub(super) async fn waits(&self) -> Result<Vec<(String, u64)>, Trouble> {
        match self.ask(Request::Waits, ANSWER_LIMIT).await? {
            Reply::Waits { tubes } => Ok(tubes.into_iter().collect()),
            other => Err(unexpected(&other)),
        }
    }

    /// One step of a change. No page waits for it, so it may take as long as the server allows.
    pub(super) async fn change(&self, step: JobChangeRequest) -> Result<JobsChanged, Trouble> {
        match self.ask(Request::ChangeJobs(step), REQUEST_LIMIT).await? {
            Reply::JobsChanged(changed) => Ok(changed),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the id of the new job.
    pub(super) async fn put(&self, request: PutRequest) -> Result<u64, Trouble> {
        match self.ask(Request::Put(request), ANSWER_LIMIT).await? {
            Reply::Inserted { id } => Ok(id),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn pause(&self, request: PauseRequest) -> Result<(), Trouble> {
        self.ask(Request::Pause(request), ANSWER_LIMIT).await.map(drop)
    }

    /// The rules of all patterns, in order of precedence.
    pub(super) async fn rules(&self) -> Result<Vec<PatternRules>, Trouble> {
        match self.ask(Request::Rules, ANSWER_LIMIT).await? {
            Reply::Rules { rules } => Ok(rules),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn change_rules(&self, change: RulesChange) -> Result<(), Trouble> {
        self.ask(Request::ChangeRules(change), ANSWER_LIMIT).await.map(drop)
    }
}

fn unexpected(reply: &Reply) -> Trouble {
    tracing::warn!(?reply, "console: unexpected reply");
    Trouble::Refused("Unexpected reply from the server: see its log.".to_owned())
}
