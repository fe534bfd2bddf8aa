//! The member that a command asks.

use std::sync::Arc;

use super::selection::JobList;
use beanpole_admin::{AtMember, Client, RequestError};
use beanpole_config::shell_word;
use beanpole_protocol::admin::{JobSelection, JobsPage, JobsRequest, Reply};
use beanpole_system::clock::SystemClock;
use beanpole_system::progress::{Progress, say};

/// The member that answers, and the progress line of long commands.
pub(super) struct Member {
    pub(super) client: Client<AtMember>,
    pub(super) progress: Progress,
}

impl Member {
    pub(super) fn new(member: AtMember) -> Self {
        let progress = Progress::new(Arc::new(SystemClock::new(None)));
        Self { client: Client(member), progress }
    }

    /// The jobs for a listing, from the cursor `after`.
    pub(super) async fn list(
        &self,
        selection: JobSelection,
        list: &JobList,
        after: Option<String>,
    ) -> Result<Reply, RequestError> {
        let request = JobsRequest { selection, sort: list.sort, after, ..JobsRequest::default() };
        let page = self.jobs(request, list.limit).await?;
        tell_of_more(page.next.as_deref(), list.limit);
        Ok(Reply::Jobs(page))
    }

    /// The first jobs, up to a limit. `next` says that there may be more.
    pub(super) async fn jobs(
        &self,
        request: JobsRequest,
        limit: usize,
    ) -> Result<JobsPage, RequestError> {
        let progress = |jobs| self.progress.tell(|| format!("jobs scanned: {jobs}"));
        let jobs = self.client.first_jobs(request, limit, progress).await?;
        self.progress.end();
        Ok(jobs)
    }
}

/// Says that a listing is incomplete, if it is.
pub(super) fn tell_of_more(next: Option<&str>, limit: usize) {
    let Some(next) = next else { return };
    let cursor = shell_word(next.as_ref());
    say(&format!(
        "only the first {limit} are shown: see --limit, or continue with --after {cursor}\n"
    ));
}
