//! Asks a member, page by page where an answer has pages.

use std::path::PathBuf;
use std::sync::Arc;

use beanpole_protocol::admin::{
    JobDetails, JobRequest, JobSelection, JobSort, JobsPage, JobsRequest, Reply, Request,
    TubesPage, TubesRequest,
};
use beanpole_system::clock::SystemClock;

use crate::admin::{AskError, ask_to_the_end};
use crate::progress::{Progress, say};

/// Why a command ends early.
pub(super) enum End {
    /// There is no answer.
    Silent(AskError),
    /// The member refuses it, or the command line does.
    Refused(String),
}

impl From<AskError> for End {
    fn from(error: AskError) -> Self {
        Self::Silent(error)
    }
}

/// The member that answers.
pub(super) struct Member {
    /// Its data directory.
    dir: PathBuf,
    pub(super) progress: Progress,
}

impl Member {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, progress: Progress::new(Arc::new(SystemClock::new(None))) }
    }

    /// The answer to a request, if `read` finds in it what is wanted.
    pub(super) async fn ask<T>(
        &self,
        request: &Request,
        read: impl FnOnce(Reply) -> Option<T>,
    ) -> Result<T, End> {
        let tell = |progress: &str| say(&format!("{progress}\n"));
        match ask_to_the_end(&self.dir, request, tell).await? {
            Reply::Refused { reason, .. } => Err(End::Refused(reason)),
            reply => read(reply)
                .ok_or_else(|| End::Refused("unexpected response from the member".to_owned())),
        }
    }

    /// The first tubes, up to a limit. `next` says that there are more.
    pub(super) async fn tubes(
        &self,
        mut request: TubesRequest,
        limit: usize,
    ) -> Result<TubesPage, End> {
        let mut all = TubesPage::default();
        loop {
            let read = |reply| match reply {
                Reply::Tubes(page) => Some(page),
                _ => None,
            };
            let page = self.ask(&Request::Tubes(request.clone()), read).await?;
            all.matching = all.matching.max(page.matching);
            all.tubes.extend(page.tubes);
            request.after.clone_from(&page.next);
            all.next = page.next;
            if all.next.is_none() || all.tubes.len() >= limit {
                break;
            }
        }
        if all.tubes.len() > limit {
            all.tubes.truncate(limit);
            all.next.get_or_insert_default();
        }
        Ok(all)
    }

    /// The first jobs, up to a limit. `next` says that there may be more.
    pub(super) async fn jobs(
        &self,
        selection: JobSelection,
        sort: JobSort,
        limit: usize,
    ) -> Result<JobsPage, End> {
        let mut request = JobsRequest { selection, sort, after: None };
        let mut all = JobsPage::default();
        loop {
            let read = |reply| match reply {
                Reply::Jobs(page) => Some(page),
                _ => None,
            };
            let page = self.ask(&Request::Jobs(request.clone()), read).await?;
            all.looked_at += page.looked_at;
            all.jobs.extend(page.jobs);
            request.after.clone_from(&page.next);
            all.next = page.next;
            if all.next.is_none() || all.jobs.len() >= limit {
                break;
            }
            self.progress.tell(|| format!("jobs looked at: {}", all.looked_at));
        }
        self.progress.end();
        if all.jobs.len() > limit {
            all.jobs.truncate(limit);
            all.next.get_or_insert_default();
        }
        Ok(all)
    }

    /// A job with its whole body.
    pub(super) async fn job(&self, id: u64) -> Result<JobDetails, End> {
        let read = |reply| match reply {
            Reply::Job(details) => Some(*details),
            _ => None,
        };
        let mut details = self.ask(&Request::Job(JobRequest { id, offset: 0 }), read).await?;
        while (details.body.0.len() as u64) < details.job.bytes {
            let request = Request::Job(JobRequest { id, offset: details.body.0.len() as u64 });
            let piece = self.ask(&request, read).await?.body.0;
            if piece.is_empty() {
                let reason = format!("the body of job {id} is truncated: retry");
                return Err(End::Refused(reason));
            }
            details.body.0.extend(piece);
        }
        Ok(details)
    }
}
