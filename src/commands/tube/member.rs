//! The member that a command asks.

use std::sync::Arc;

use super::arguments::JobList;
use beanpole_admin::{AtMember, Client, RequestError};
use beanpole_config::shell_word;
use beanpole_protocol::admin::{JobSelection, JobSort, JobsPage, JobsRequest, Reply};
use beanpole_system::clock::SystemClock;
use beanpole_tools::progress::{Progress, say};

/// The flags that came after 0.2.0, and that several commands have.
#[derive(Clone, Debug, Default)]
pub(super) struct Flags {
    pub(super) ids: Vec<u64>,
    pub(super) contains: Option<String>,
    /// The cursor of a listing.
    pub(super) after: Option<String>,
    pub(super) is_dry_run: bool,
}

/// The member that answers, and the progress line of long commands.
pub(super) struct Member {
    pub(super) client: Client<AtMember>,
    pub(super) progress: Progress,
    pub(super) flags: Flags,
}

impl Member {
    pub(super) fn new(member: AtMember, flags: Flags) -> Self {
        let progress = Progress::new(Arc::new(SystemClock::new(None)));
        Self { client: Client(member), progress, flags }
    }

    /// The jobs for a listing.
    pub(super) async fn list(
        &self,
        selection: JobSelection,
        list: JobList,
    ) -> Result<Reply, RequestError> {
        let contains = selection.contains.or_else(|| self.flags.contains.clone());
        let selection = JobSelection { ids: self.flags.ids.clone(), contains, ..selection };
        let page = self.jobs(selection, list.sort, list.limit).await?;
        tell_of_more(page.next.as_deref(), list.limit);
        Ok(Reply::Jobs(page))
    }

    /// The first jobs, up to a limit. `next` says that there may be more.
    pub(super) async fn jobs(
        &self,
        selection: JobSelection,
        sort: JobSort,
        limit: usize,
    ) -> Result<JobsPage, RequestError> {
        let request = JobsRequest { selection, sort, after: self.flags.after.clone(), limit: None };
        let progress = |jobs| self.progress.tell(|| format!("jobs scanned: {jobs}"));
        let jobs = self.client.first_jobs(request, limit, progress).await?;
        self.progress.end();
        Ok(jobs)
    }
}

/// Says that a listing is incomplete, if it is.
pub(super) fn tell_of_more(next: Option<&str>, limit: usize) {
    let Some(next) = next else { return };
    // A member before 0.3.0 has no cursor for a part of a page.
    let cursor = match next {
        "" => String::new(),
        next => format!(", or continue with --after {}", shell_word(next.as_ref())),
    };
    say(&format!("only the first {limit} are shown: see --limit{cursor}\n"));
}
