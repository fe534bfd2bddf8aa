//! Tells operators about jobs, from this member's own copy, in slices, so that clients are served meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use crate::operator::state::{Operator, SLICE_PAUSE, page_length};
use crate::operator::visible::Visible;
use beanpole_admin::{JobArguments, PARSED_BODY_BYTES_MAX, job_class};
use beanpole_protocol::admin::{
    BodyMatch, JOB_BODY_PIECE_BYTES_MAX, JOB_START_BYTES_MAX, JobBody, JobDetails, JobRequest,
    JobSelection, JobSort, JobStatus, JobsPage, JobsRequest, MESSAGE_BYTES_MAX, RefusalKind, Reply,
};
use beanpole_queue::{BodySearch, Job, JobId, JobStats, JobWalk, LogicalTime, Place, Queue, Take};
use beanpole_raft::Refusal;

/// How long one request looks at jobs. The next one goes on from there.
pub(in crate::operator) const WALK_LIMIT: Duration = Duration::from_millis(500);

/// How long clients wait for a walk, and one step more. It is a time, because a step may be one job of a small tube,
/// or many reads from the disk.
const SLICE_LIMIT: Duration = Duration::from_millis(1);

/// How long the sorting of a page may take. Each page looks at all selected jobs.
const SORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The same for the newest jobs first. A page of the console then still has the time to list them in queue order.
const NEWEST_TIMEOUT: Duration = Duration::from_millis(1500);

/// So many bytes of bodies are read in one go, and one body more: they may be on the disk.
const READ_BYTES_MAX: usize = 256 << 10;

/// What it costs to find a job on the disk, as bytes that are read.
const FOUND_BYTES: usize = 8 << 10;

/// How much of a body precedes a match in its excerpt, bytes.
const MATCH_CONTEXT_BYTES: usize = 24;

/// Room for jobs in a message, bytes.
const JOBS_BYTES_MAX: usize = MESSAGE_BYTES_MAX as usize - 1024;

impl Operator {
    /// Tells which jobs there are.
    pub(in crate::operator) async fn jobs(
        &self,
        request: &JobsRequest,
        visible: &Visible,
    ) -> Result<Reply, Refusal> {
        let JobsRequest { selection, sort, after, limit, .. } = request;
        let length = page_length(*limit);
        let (ids, looked_at, next) = match sort {
            JobSort::Queue if !request.is_newest_first => {
                let mut walk = self.begin_visible_walk(selection, after.as_deref(), visible)?;
                let mut ids = Vec::new();
                let take = |_: &Queue, id, _: &Job| {
                    if ids.len() == length {
                        return Take::Full;
                    }
                    ids.push(id);
                    Take::Taken
                };
                self.walk_on(&mut walk, WALK_LIMIT, take).await;
                (ids, walk.looked_at(), walk.next())
            }
            _ => self.sorted_page(request, visible, length).await?,
        };
        let mut jobs = self.statuses(&ids, selection).await;
        // A job can move between the walk and the reading of its body.
        jobs.retain(|job| visible.has(&job.tube));
        fit_into_message(&mut jobs);
        Ok(Reply::Jobs(JobsPage { jobs, looked_at, next }))
    }

    /// Begins a walk, or goes on with one.
    pub(in crate::operator) fn begin_walk(
        &self,
        selection: &JobSelection,
        after: Option<&str>,
    ) -> Result<JobWalk, Refusal> {
        let walk = self.member.read(|queue, _| JobWalk::new(selection, after, queue));
        walk.map_err(|error| Refusal::Request(error.to_string()))
    }

    fn begin_visible_walk(
        &self,
        selection: &JobSelection,
        after: Option<&str>,
        visible: &Visible,
    ) -> Result<JobWalk, Refusal> {
        let mut walk = self.begin_walk(selection, after)?;
        if let Visible::Only(patterns) = visible {
            self.member.read(|queue, _| walk.restrict(patterns, queue));
        }
        Ok(walk)
    }

    /// Walks on until the walk is over, `take` stops it, or its time is over.
    pub(in crate::operator) async fn walk_on(
        &self,
        walk: &mut JobWalk,
        limit: Duration,
        mut take: impl FnMut(&Queue, JobId, &Job) -> Take + Send,
    ) {
        let end = self.member.now().after(limit);
        let mut slice = |queue: &Queue| {
            let began = self.member.now();
            while walk.step(queue, began.max(queue.now()), |id, job| take(queue, id, job)) {
                if self.member.now().since(began) >= SLICE_LIMIT || queue.is_read_budget_spent() {
                    return true;
                }
            }
            false
        };
        while self.member.read_jobs(|queue, _| slice(queue)).await && self.member.now() < end {
            sleep(SLICE_PAUSE).await;
        }
    }

    /// The first jobs behind a place in another order than that of the queue: it looks at all that match.
    async fn sorted_page(
        &self,
        request: &JobsRequest,
        visible: &Visible,
        length: usize,
    ) -> Result<(Vec<JobId>, u64, Option<String>), Refusal> {
        let JobsRequest { selection, sort, after, .. } = request;
        let after = after.as_deref().map(place_of).transpose()?;
        let mut first: BTreeMap<Place, JobId> = BTreeMap::new();
        let mut take = |queue: &Queue, id, job: &Job| {
            let place = if request.is_newest_first {
                newest_first(queue, id, job)
            } else {
                job.place_by(id, *sort)
            };
            if after.is_none_or(|after| place > after) {
                first.insert(place, id);
            }
            // One more tells whether there is another page.
            if first.len() > length + 1 {
                first.pop_last();
            }
            Take::Taken
        };
        let limit = if request.is_newest_first { NEWEST_TIMEOUT } else { SORT_TIMEOUT };
        let (end, mut looked_at) = (self.member.now().after(limit), 0);
        for tubes in self.tubes_to_walk(selection, visible).await? {
            let part = JobSelection { tubes, ..selection.clone() };
            let mut walk = self.begin_visible_walk(&part, None, visible)?;
            self.walk_on(&mut walk, end.since(self.member.now()), &mut take).await;
            looked_at += walk.looked_at();
            if walk.next().is_some() {
                return Err(Refusal::Request(format!(
                    "too many jobs to sort ({looked_at} scanned): select fewer, or list them in queue order"
                )));
            }
            sleep(SLICE_PAUSE).await;
        }
        let has_more = first.len() > length;
        let ids: Vec<JobId> = first.values().take(length).copied().collect();
        let last = first.keys().nth(length - 1).filter(|_| has_more);
        Ok((ids, looked_at, last.map(|(key, id)| format!("{key}:{}", id.0))))
    }

    /// Patterns that together cover a selection. Failed jobs are usually in a few tubes, which their counts name
    /// much faster than a walk through all tubes finds them.
    async fn tubes_to_walk(
        &self,
        selection: &JobSelection,
        visible: &Visible,
    ) -> Result<BTreeSet<String>, Refusal> {
        if let Some(failed) = selection.failed.as_ref().filter(|_| selection.tubes.is_empty())
            && let Reply::Failed(summary) = self.failed(failed, visible).await?
            && summary.left_out == 0
        {
            return Ok(summary.groups.into_iter().map(|group| group.tube).collect());
        }
        Ok([selection.tubes.clone()].into())
    }

    /// How these jobs are, without those that are gone.
    async fn statuses(&self, ids: &[JobId], selection: &JobSelection) -> Vec<JobStatus> {
        let (mut jobs, mut ids) = (Vec::new(), ids.iter().copied());
        let searched = BodySearch::of(selection).zip(selection.contains.as_deref());
        while ids.len() > 0 {
            let next = |queue: &Queue, now| next_statuses(queue, &mut ids, searched.as_ref(), now);
            jobs.extend(self.member.read_jobs(next).await);
            sleep(SLICE_PAUSE).await;
        }
        jobs
    }

    /// Tells everything of one job, with one piece of its body.
    pub(in crate::operator) async fn job(&self, request: JobRequest, visible: &Visible) -> Reply {
        let details = |queue: &Queue, now| {
            let id = JobId(request.id);
            let missing =
                || Reply::refused_as(RefusalKind::NoJob, format!("there is no job {}", request.id));
            let Some(job) = queue.find_job(id) else { return missing() };
            let offset = usize::try_from(request.offset).unwrap_or(usize::MAX);
            // The first piece verifies the checksum of the whole body for the later ones.
            let head = head_of(queue, &job, offset == 0);
            let status = job_status(queue, (id, &job), head.as_deref().unwrap_or_default(), now);
            if !visible.has(&status.tube) {
                return missing();
            }
            let piece = offset..offset.saturating_add(JOB_BODY_PIECE_BYTES_MAX);
            let Some(piece) = head.and_then(|_| queue.inspect_body(job.body(), piece)) else {
                return Reply::refused(format!(
                    "the body of job {} is damaged on this member: see `beanpole cluster status`",
                    request.id
                ));
            };
            let holder = queue.holder(&job);
            Reply::Job(Box::new(JobDetails {
                job: status,
                holder: holder.and_then(|id| Some(self.worker_name(id, &queue.worker(id)?))),
                is_overdue: job.is_overdue(),
                body: JobBody(piece.to_vec()),
            }))
        };
        self.member.read_jobs(details).await
    }
}

/// Sorts by the second of the failure or the put, and then by id, both descending. Ages are taken at the end of
/// time, so that a cursor stays valid.
fn newest_first(queue: &Queue, id: JobId, job: &Job) -> Place {
    let end = LogicalTime(u64::MAX);
    let failed = queue.failure_status(job, end).and_then(|failure| failure.seconds_ago);
    (failed.unwrap_or_else(|| queue.stats_of_job(id, job, end).age), JobId(u64::MAX - id.0))
}

/// How the next of these jobs are, as many as may be read in one go.
fn next_statuses(
    queue: &Queue,
    ids: &mut impl Iterator<Item = JobId>,
    searched: Option<&(BodySearch, &str)>,
    now: LogicalTime,
) -> Vec<JobStatus> {
    let (mut jobs, mut read) = (Vec::new(), 0);
    while read < READ_BYTES_MAX
        && !queue.is_read_budget_spent()
        && let Some(id) = ids.next()
    {
        let Some(job) = queue.find_job(id) else { continue };
        // A damaged job is listed without its body, so that it can be found and deleted.
        let body = head_of(queue, &job, searched.is_some()).unwrap_or_default();
        let status = job_status(queue, (id, &job), &body, now);
        read += FOUND_BYTES + body.len();
        jobs.push(JobStatus {
            found: searched.and_then(|text| first_match(&body, text)),
            ..status
        });
    }
    jobs
}

/// As much of a body as [`job_status`] needs, or all of it if `is_whole`. `None` if it is damaged.
fn head_of(queue: &Queue, job: &Job, is_whole: bool) -> Option<Bytes> {
    let is_parsed = job.body().length() <= PARSED_BODY_BYTES_MAX as u64;
    let end = if is_whole || is_parsed { usize::MAX } else { JOB_START_BYTES_MAX };
    queue.inspect_body(job.body(), 0..end)
}

/// How a job is. `body` is its whole body, or [`head_of`] it.
fn job_status(queue: &Queue, (id, job): (JobId, &Job), body: &[u8], now: LogicalTime) -> JobStatus {
    let stats: JobStats = queue.stats_of_job(id, job, now);
    let bytes = job.body().length();
    let class = if body.len() as u64 == bytes { job_class(body) } else { None };
    JobStatus {
        id: id.0,
        tube: stats.tube.into(),
        state: job.state_name(),
        priority: stats.pri,
        age: stats.age,
        delay: stats.delay,
        ttr: stats.ttr,
        time_left: stats.time_left,
        reserves: stats.reserves,
        timeouts: stats.timeouts,
        releases: stats.releases,
        buries: stats.buries,
        kicks: stats.kicks,
        bytes,
        start: JobBody(body[..body.len().min(JOB_START_BYTES_MAX)].to_vec()),
        failure: queue.failure_status(job, now),
        arguments: class.as_ref().and_then(|_| JobArguments::of(body)).map(|it| it.line()),
        class,
        found: None,
    }
}

fn first_match(body: &[u8], (search, text): &(BodySearch, &str)) -> Option<BodyMatch> {
    let place = search.find(body)?;
    let (found, escaped) = (place.start, str::from_utf8(&body[place]).ok().filter(|it| it != text));
    let is_inside_character = |at: &usize| body.get(*at).is_some_and(|byte| byte & 0xC0 == 0x80);
    let start = (found.saturating_sub(MATCH_CONTEXT_BYTES)..found)
        .find(|at| !is_inside_character(at))
        .unwrap_or(found);
    let excerpt = JobBody(body[start..body.len().min(start + JOB_START_BYTES_MAX)].to_vec());
    let escaped = escaped.filter(|it| it.len() <= JOB_START_BYTES_MAX).map(str::to_owned);
    Some(BodyMatch { offset: start as u64, excerpt, escaped })
}

/// Drops classes, arguments and matches from a page that is too long with them, which takes very long names.
fn fit_into_message(jobs: &mut [JobStatus]) {
    if serde_json::to_vec(jobs).is_ok_and(|json| json.len() > JOBS_BYTES_MAX) {
        jobs.iter_mut().for_each(|job| (job.class, job.arguments, job.found) = (None, None, None));
    }
}

/// Reads `next` of a sorted page.
fn place_of(text: &str) -> Result<Place, Refusal> {
    let place = text
        .split_once(':')
        .and_then(|(key, id)| Some((key.parse().ok()?, JobId(id.parse().ok()?))));
    place.ok_or_else(|| {
        Refusal::Request(format!(
            "invalid cursor `{text}`: expected the `next` value of a page with the same sort order"
        ))
    })
}
