//! What operators see and change of tubes and jobs, over the admin socket of real servers.

pub(crate) mod bytes_tests;
mod change_tests;
mod concurrent_tests;
mod failed_tests;
mod page_tests;

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use beanpole_protocol::admin::{
    JobChange, JobChangeRequest, JobSelection, JobSort, JobStatus, JobsPage, JobsRequest, Reply,
    Request, SOCKET_NAME,
};

use crate::support::{Client, PATIENCE};

/// Asks the server with this data directory.
fn ask(data: &Path, request: &Request) -> Reply {
    let mut stream = UnixStream::connect(data.join(SOCKET_NAME)).expect("the server listens there");
    stream.set_read_timeout(Some(PATIENCE)).expect("it is no zero");
    let line = serde_json::to_string(request).expect("it is JSON");
    stream.write_all(format!("{line}\n").as_bytes()).expect("the server reads");
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply).expect("the server answers in time");
    serde_json::from_str(&reply).expect("a reply")
}

fn reason(reply: Reply) -> String {
    match reply {
        Reply::Refused { reason, .. } => reason,
        other => panic!("it is not refused: {other:?}"),
    }
}

/// All jobs of a pattern of tubes.
fn of(tubes: &str) -> JobSelection {
    JobSelection { tubes: tubes.into(), ..JobSelection::default() }
}

/// One page.
fn page(data: &Path, selection: &JobSelection, sort: JobSort, after: Option<String>) -> JobsPage {
    let request =
        JobsRequest { selection: selection.clone(), sort, after, ..JobsRequest::default() };
    match ask(data, &Request::Jobs(request)) {
        Reply::Jobs(page) => page,
        other => panic!("no page: {other:?}"),
    }
}

/// All pages.
fn jobs(data: &Path, selection: &JobSelection, sort: JobSort) -> Vec<JobStatus> {
    let mut jobs = Vec::new();
    let mut after = None;
    loop {
        let page = page(data, selection, sort, after);
        jobs.extend(page.jobs);
        after = page.next;
        if after.is_none() {
            return jobs;
        }
    }
}

/// Makes all steps of a change. Returns how many jobs have changed.
fn change(data: &Path, selection: &JobSelection, change: &JobChange) -> u64 {
    let (mut changed, mut after) = (0, None);
    loop {
        let (selection, change) = (selection.clone(), change.clone());
        let request = JobChangeRequest { after, ..JobChangeRequest::new(selection, change) };
        let step = match ask(data, &Request::ChangeJobs(request)) {
            Reply::JobsChanged(step) => step,
            other => panic!("nothing is changed: {other:?}"),
        };
        changed += step.jobs;
        after = step.next;
        if after.is_none() {
            return changed;
        }
    }
}

/// Puts `count` jobs into a tube. Their priorities come again after a while.
fn put_all(client: &mut Client, tube: &str, count: usize, delay: u32, body: &str) {
    assert_eq!(client.ask(&format!("use {tube}")).expect("answered"), format!("USING {tube}"));
    let length = body.len();
    for first in (0..count).step_by(100) {
        let numbers = first..count.min(first + 100);
        let put = |it| format!("put {} {delay} 60 {length}\r\n{body}\r\n", it * 7919 % 1000);
        let puts: String = numbers.clone().map(put).collect();
        client.send(puts.as_bytes()).expect("the server takes it");
        for _ in numbers {
            let reply = client.reply(PATIENCE).expect("answered");
            assert!(reply.starts_with(b"INSERTED"), "{}", String::from_utf8_lossy(&reply));
        }
    }
}
