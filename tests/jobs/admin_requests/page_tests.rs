//! Lists of tubes and jobs, page by page.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use beanpole_protocol::admin::{
    JobSelection, JobSort, PAGE_MAX, PoolView, Reply, Request, TubeSort, TubesRequest,
};

use super::{ask, jobs, of, page, put_all, reason};
use crate::support::{
    PATIENCE, Server, ServerOptions, Target, run_to_end, tube_command, wait_until,
};

const JOBS: usize = 10_000;

#[test]
fn pages_have_each_job_once_while_others_are_put() {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let options = ServerOptions { data: Some(data.path().to_owned()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let (mut client, mut other) = (server.connect(), server.connect());
    put_all(&mut client, "work", JOBS, 0, "before");
    let is_over = AtomicBool::new(false);
    let found = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                put_all(&mut other, "work", 100, 0, "meanwhile");
            }
        });
        let found = jobs(data.path(), &of("work"), JobSort::Queue);
        is_over.store(true, Ordering::Relaxed);
        found
    });
    let ids: BTreeSet<u64> = found.iter().map(|job| job.id).collect();
    assert_eq!((found.len(), ids.len()), (ids.len(), found.len()), "a job is there twice");
    assert!((1..=JOBS as u64).all(|id| ids.contains(&id)), "a job is missing");
    assert!(found.is_sorted_by_key(|job| (job.priority, job.id)));

    let selection = JobSelection { contains: Some("bef".into()), ..of("w*") };
    for sort in [JobSort::Id, JobSort::Age, JobSort::Priority] {
        let first = page(data.path(), &selection, sort, None);
        assert_eq!(first.jobs.len(), PAGE_MAX);
        let second = page(data.path(), &selection, sort, first.next);
        let both: Vec<_> = first.jobs.iter().chain(&second.jobs).collect();
        let is_sorted = match sort {
            JobSort::Priority => both.is_sorted_by_key(|job| (job.priority, job.id)),
            _ => both.iter().map(|job| job.id).eq(1..=200),
        };
        assert!(is_sorted, "by {sort:?}");
    }
}

#[test]
fn tubes_come_by_name_or_with_the_largest_first() {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let options = ServerOptions { data: Some(data.path().to_owned()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let mut client = server.connect();
    for tube in 0..250 {
        put_all(&mut client, &format!("mail.{tube:03}"), 1 + tube % 5, 0, "x");
    }
    let tubes = |pattern: &str, sort, after| {
        let pattern = pattern.to_owned();
        ask(
            data.path(),
            &Request::Tubes(TubesRequest { pattern, sort, after, ..TubesRequest::default() }),
        )
    };
    let wait = || match tubes("mail.000", TubeSort::Name, None) {
        Reply::Tubes(page) => page.tubes[0].wait,
        other => panic!("{other:?}"),
    };
    for (sort, expected) in
        [(TubeSort::Name, "mail.000"), (TubeSort::Ready, "mail.004"), (TubeSort::Wait, "mail.000")]
    {
        let (mut names, mut after) = (Vec::new(), None);
        loop {
            let Reply::Tubes(page) = tubes("mail.*", sort, after) else { panic!("no tubes") };
            assert_eq!(page.matching, if names.is_empty() { 250 } else { 0 });
            names.extend(page.tubes.into_iter().map(|tube| tube.name));
            after = page.next;
            if after.is_none() {
                break;
            }
            // Every wait grows between two pages.
            let before = wait();
            wait_until("a second passes", PATIENCE, || sort != TubeSort::Wait || wait() > before);
        }
        assert_eq!(names[0], expected);
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), 250);
    }
    assert!(reason(tubes("a b", TubeSort::Name, None)).contains("invalid tube pattern"));
    assert_eq!(
        reason(tubes("", TubeSort::Name, Some("x".into()))),
        "invalid cursor `x`: expected the `next` value of a page of tubes"
    );
}

#[test]
fn the_first_page_has_the_same_totals_whether_or_not_it_visits_all_tubes() {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let options = ServerOptions { data: Some(data.path().to_owned()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let mut client = server.connect();
    let tube = |words: &[&str]| {
        let ended = run_to_end(&mut tube_command(data.path(), words)).expect("it ends");
        assert_eq!(ended.code, Some(0), "{ended:?}");
    };
    tube(&["set", "a.*", "pool=a"]);
    // The last tube by name is created first.
    let names = Vec::from_iter((0..14).rev().map(|number| format!("b{number:02}")));
    for name in names.iter().map(String::as_str).chain(["a.1", "a.2"]) {
        put_all(&mut client, name, 1, 0, "x");
        client.expect(&format!("pause-tube {name} 3600"), "PAUSED");
    }
    client.expect("pause-tube b01 0", "PAUSED");
    // A search in any case has to visit all tubes.
    for ignores_case in [false, true] {
        let limit = 1.try_into().ok();
        let request = TubesRequest { ignores_case, limit, ..TubesRequest::default() };
        let folded =
            Request::Tubes(TubesRequest { pools: Some(PoolView::Folded), ..request.clone() });
        for (request, matching, paused) in [
            (Request::Tubes(request), 18, "a.1 a.2 b00 b02 b03 b04 b05 b06 b07 b08"),
            (folded, 16, "b00 b02 b03 b04 b05 b06 b07 b08 b09 b10"),
        ] {
            let Reply::Tubes(page) = ask(data.path(), &request) else { panic!("no tubes") };
            assert_eq!((page.matching, page.paused.join(" ").as_str()), (matching, paused));
        }
    }
}
