//! The member that a command asks.

use std::sync::Arc;

use super::arguments::JobList;
use crate::progress::{Progress, say};
use beanpole_admin::{AtMember, Client, RequestError};
use beanpole_protocol::admin::{JobSelection, JobSort, JobsPage, JobsRequest, Reply};
use beanpole_system::clock::SystemClock;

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

    /// The jobs for a listing.
    pub(super) async fn list(
        &self,
        selection: JobSelection,
        list: JobList,
    ) -> Result<Reply, RequestError> {
        let page = self.jobs(selection, list.sort, list.limit).await?;
        tell_of_more(page.next.is_some(), list.limit);
        Ok(Reply::Jobs(page))
    }

    /// The first jobs, up to a limit. `next` says that there may be more.
    pub(super) async fn jobs(
        &self,
        selection: JobSelection,
        sort: JobSort,
        limit: usize,
    ) -> Result<JobsPage, RequestError> {
        let request = JobsRequest { selection, sort, after: None };
        let progress = |jobs| self.progress.tell(|| format!("jobs scanned: {jobs}"));
        let jobs = self.client.first_jobs(request, limit, progress).await?;
        self.progress.end();
        Ok(jobs)
    }
}

/// Says that a listing is incomplete, if it is.
pub(super) fn tell_of_more(is_more: bool, limit: usize) {
    if is_more {
        say(&format!("only the first {limit} are shown: see --limit\n"));
    }
}
