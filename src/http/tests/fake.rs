//! A server with many tubes and jobs, which are made up when somebody asks for them.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{
    Administrator, ClusterStatus, JobBody, JobChangeRequest, JobDetails, JobState, JobStatus,
    JobsChanged, JobsPage, JobsRequest, PAGE_MAX, Reply, Request, TubeStatus, TubesPage,
    TubesRequest, WorkersPage,
};

const TUBES: u64 = 100_000;
pub(super) const JOBS: u64 = 10_000_000;

/// A job whose body is markup.
pub(super) const MARKED_JOB: u64 = 7_654_321;

/// How many jobs are looked at for a page.
const LOOKED_MAX: u64 = 500_000;

#[derive(Default)]
pub(super) struct Fake {
    pub(super) hangs: AtomicBool,
    /// Changes never end.
    pub(super) is_endless: AtomicBool,
    pub(super) changes: Mutex<Vec<JobChangeRequest>>,
}

impl Administrator for Fake {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        Box::pin(async move {
            if self.hangs.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            tokio::task::yield_now().await;
            match request {
                Request::Tubes(request) => Reply::Tubes(tubes(&request)),
                Request::Jobs(request) => Reply::Jobs(jobs(&request)),
                Request::Job(request) => {
                    let body = JobBody(body(request.id).split_off(request.offset as usize));
                    Reply::Job(Box::new(JobDetails {
                        job: job(request.id),
                        holder: None,
                        is_overdue: false,
                        body,
                    }))
                }
                Request::ChangeJobs(step) => Reply::JobsChanged(self.change(step)),
                Request::Rules => Reply::Rules { rules: Vec::new() },
                Request::Workers => Reply::Workers(WorkersPage::default()),
                Request::Status => Reply::Status(ClusterStatus::default()),
                Request::Waits => Reply::Waits { tubes: Default::default() },
                _ => Reply::refused("the server that is made up cannot do this"),
            }
        })
    }
}

impl Fake {
    /// Ten jobs of 90 in a step.
    fn change(&self, step: JobChangeRequest) -> JobsChanged {
        if step.after.as_deref() == Some(beanpole_protocol::admin::CHANGE_START) {
            return JobsChanged { next: Some("0".to_owned()), ..JobsChanged::default() };
        }
        let done = step.after.as_ref().map_or(0, |after| after.parse().expect("it is ours")) + 10;
        self.changes.lock().push(step);
        let goes_on = done < 90 || self.is_endless.load(Ordering::Relaxed);
        JobsChanged {
            jobs: 10,
            looked_at: 10,
            next: goes_on.then(|| done.to_string()),
            ..JobsChanged::default()
        }
    }
}

fn name(tube: u64) -> String {
    format!("tube-{tube:05}")
}

/// Each tube has 100 jobs.
fn tube(number: u64) -> TubeStatus {
    TubeStatus { name: name(number), ready: 90, buried: 10, wait: number, ..TubeStatus::default() }
}

fn tubes(request: &TubesRequest) -> TubesPage {
    let pattern = match request.pattern.as_str() {
        "" => "*",
        pattern => pattern,
    };
    let pattern = TubePattern::new(pattern).expect("the console has checked it");
    let after = request.after.as_ref().map_or(0, |after| after.parse().expect("it is ours"));
    let matching: Vec<u64> = (0..TUBES).filter(|tube| pattern.matches(&name(*tube))).collect();
    let tubes =
        matching.iter().filter(|number| **number >= after).take(PAGE_MAX).map(|it| tube(*it));
    let tubes: Vec<_> = tubes.collect();
    let next = tubes.last().map(|tube| tube.wait + 1).filter(|_| tubes.len() == PAGE_MAX);
    TubesPage {
        tubes,
        matching: matching.len() as u64,
        paused: Vec::new(),
        next: next.map(|next| next.to_string()),
    }
}

fn body(id: u64) -> Vec<u8> {
    match id {
        MARKED_JOB => {
            b"</textarea></pre><script>alert(1)</script>\"'><img src=x onerror=alert(1)>".into()
        }
        _ => format!("{{\"to\":\"user-{id}@example.com\"}}").into_bytes(),
    }
}

fn job(id: u64) -> JobStatus {
    let body = body(id);
    JobStatus {
        id,
        tube: name(id % TUBES),
        state: if id / TUBES < 90 { JobState::Ready } else { JobState::Buried },
        priority: 1024,
        age: id,
        delay: 0,
        ttr: 60,
        time_left: 0,
        reserves: 0,
        timeouts: 0,
        releases: 0,
        buries: 0,
        kicks: 0,
        bytes: body.len() as u64,
        start: JobBody(body),
        failure: None,
        class: None,
        arguments: None,
        found: None,
    }
}

fn jobs(JobsRequest { selection, after, .. }: &JobsRequest) -> JobsPage {
    if !selection.ids.is_empty() {
        let jobs = selection.ids.iter().map(|id| job(*id)).collect();
        return JobsPage { jobs, looked_at: selection.ids.len() as u64, next: None };
    }
    let start = after.as_ref().map_or(0, |after| after.parse().expect("it is ours"));
    let end = (start + LOOKED_MAX).min(JOBS);
    // Only the job with markup has this text, and nobody wants to wait for the others.
    let jobs = match &selection.contains {
        Some(_) => (start..end).filter(|id| *id == MARKED_JOB).map(job).collect(),
        None => (0..PAGE_MAX as u64).map(|at| job(7 + at * TUBES)).collect(),
    };
    let next = (end < JOBS && selection.contains.is_some()).then(|| end.to_string());
    JobsPage { jobs, looked_at: end - start, next }
}
