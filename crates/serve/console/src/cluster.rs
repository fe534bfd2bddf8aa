//! Asks a remote cluster, through one member at a time. It moves on when that member fails or loses its quorum.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use beanpole_admin::{AskError, AtMember, Client, Remote, RequestError, Route};
use beanpole_protocol::admin::{MetricsSummary, Reply, Request};

/// How long the current member may take before the others are asked too.
const HEAD_START: Duration = Duration::from_millis(1500);

pub(super) struct Cluster {
    members: watch::Receiver<Arc<Remote>>,
    current: Mutex<Current>,
}

/// The member that gets the requests.
#[derive(Default)]
struct Current {
    address: String,
    /// Is replaced at each look, so that an idle console holds none of the member's few connections for operators.
    connection: Option<Arc<Remote>>,
    summary: Arc<MetricsSummary>,
}

impl Cluster {
    /// Nothing is known before the first [`Self::look`].
    pub(super) fn new(members: watch::Receiver<Arc<Remote>>) -> Self {
        Self { members, current: Mutex::default() }
    }

    /// What the current member has reported last.
    pub(super) fn summary(&self) -> Arc<MetricsSummary> {
        Arc::clone(&self.current.lock().summary)
    }

    /// Chooses a member, and fetches its summary. If none answers, the last numbers stay.
    pub(super) async fn look(&self) -> Result<(), RequestError> {
        let members = Arc::clone(&self.members.borrow());
        let chosen = self.choose(&members).await;
        let mut current = self.current.lock();
        match chosen {
            Ok((address, summary)) => {
                if current.address != address {
                    tracing::info!(target: "beanpole", "using the member at {address}");
                }
                let connection = members.only(&address).map(Arc::new);
                *current = Current { address, connection, summary: Arc::new(summary) };
                Ok(())
            }
            Err(error) => {
                let summary = Arc::make_mut(&mut current.summary);
                (summary.is_ready, summary.health) = (false, format!("unreachable: {error}"));
                current.connection = None;
                Err(error)
            }
        }
    }

    /// The current member if it is ready, then the first that is, then any that answers.
    async fn choose(&self, members: &Remote) -> Result<(String, MetricsSummary), RequestError> {
        let current = self.current.lock().address.clone();
        if let Ok(Ok(found)) = timeout(HEAD_START, summary_of(members, &current)).await
            && found.1.is_ready
        {
            return Ok(found);
        }
        let asked = members.addresses().iter().map(|address| summary_of(members, address));
        let (mut asked, mut answered, mut errors) =
            (FuturesUnordered::from_iter(asked), None, Vec::new());
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(found) if found.1.is_ready => return Ok(found),
                Ok(found) if answered.is_none() || found.0 == current => answered = Some(found),
                Ok(_) => {}
                Err(error) => errors.push(error),
            }
        }
        // A refusal says more than a member that is down.
        let error = errors.into_iter().min_by_key(|it| matches!(it, RequestError::Unanswered(_)));
        answered.ok_or_else(|| error.unwrap_or_else(no_member))
    }

    /// Sends a request. It goes to another member only if it has certainly not reached the first, or is a resumable step.
    pub(super) async fn ask(&self, request: &Request) -> Result<Reply, RequestError> {
        let mut is_repeated = false;
        if let Some(connection) = self.connection(request) {
            match connection.ask(request, None).await {
                Err(AskError::Nobody { .. }) => {}
                Err(AskError::Broken { .. }) if is_resumable(request) => is_repeated = true,
                answer => return Ok(answer?),
            }
        }
        self.look().await?;
        let mut reply = self.connection(request).ok_or_else(no_member)?.ask(request, None).await?;
        if let Reply::JobsChanged(changed) = &mut reply {
            changed.is_lower_bound |= is_repeated;
        }
        Ok(reply)
    }

    fn connection(&self, request: &Request) -> Option<Arc<Remote>> {
        let current = self.current.lock();
        let shared = current.connection.as_ref()?;
        match request {
            // A step of a bulk change may take long, and pages must not wait behind it.
            Request::ChangeJobs(_) => shared.only(&current.address).map(Arc::new),
            _ => Some(Arc::clone(shared)),
        }
    }
}

/// Whether this is a step of a bulk change whose cursor keeps a repetition from changing a job twice.
fn is_resumable(request: &Request) -> bool {
    let has_cursor = matches!(request, Request::ChangeJobs(step) if step.after.is_some());
    has_cursor && request.properties().is_repeatable
}

async fn summary_of(
    members: &Remote,
    address: &str,
) -> Result<(String, MetricsSummary), RequestError> {
    let route = Route::Remote(Box::new(members.only(address).ok_or_else(no_member)?));
    Ok((address.to_owned(), Client(AtMember { route, limit: None }).summary().await?))
}

fn no_member() -> RequestError {
    RequestError::Refused("no member is available".to_owned())
}
