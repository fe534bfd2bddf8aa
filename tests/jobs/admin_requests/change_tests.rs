//! Changes of jobs and tubes.

use std::path::Path;

use beanpole_protocol::admin::{
    JobBody, JobChange, JobChangeRequest, JobRequest, JobSelection, JobSort, JobState, JobStatus,
    PauseRequest, PutRequest, Reply, Request, TubesRequest, WorkersPage,
};

use super::{ask, change, jobs, of, put_all, reason};
use crate::support::{PATIENCE, Server, ServerOptions, Target, cluster_of, now};

/// Of each state.
const JOBS: usize = 120;

fn server(data: &Path, flags: &[&str]) -> Server {
    let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
    let data = Some(data.to_owned());
    Server::start(Target::Beanpole, ServerOptions { flags, data, ..Default::default() })
}

/// What a move keeps of each job.
fn kept(jobs: &[JobStatus]) -> Vec<(u64, JobState, u32, u32, u32, Vec<u8>)> {
    let kept =
        |it: &JobStatus| (it.id, it.state, it.priority, it.delay, it.ttr, it.start.0.clone());
    jobs.iter().map(kept).collect()
}

fn in_state(tubes: &str, state: JobState) -> JobSelection {
    JobSelection { states: vec![state], ..of(tubes) }
}

#[test]
fn jobs_in_every_state_change_whether_in_memory_or_on_disk() {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let mut server = server(data.path(), &["--memory", "96M"]);
    let mut client = server.connect();
    put_all(&mut client, "work", 2 * JOBS, 0, "a job that a worker has");
    put_all(&mut client, "work", JOBS, 3600, "a job that waits");
    let dir = data.path();
    let ids =
        jobs(dir, &of("work"), JobSort::Id)[..JOBS].iter().map(|job| job.id).collect::<Vec<_>>();
    for ids in ids.chunks(100) {
        let selection = JobSelection { ids: ids.to_vec(), ..JobSelection::default() };
        assert_eq!(change(dir, &selection, &JobChange::Bury), ids.len() as u64);
    }
    // Half of the jobs above go to the disk.
    put_all(&mut client, "filler", 900, 0, &"x".repeat(60_000));
    let is_run = |entry: std::io::Result<std::fs::DirEntry>| {
        entry.is_ok_and(|entry| entry.file_name().to_string_lossy().starts_with("run"))
    };
    let mut files = std::fs::read_dir(dir).expect("it is there");
    assert!(files.any(is_run), "no job is on the disk");

    let before = jobs(dir, &of("work"), JobSort::Queue);
    assert_eq!(before.len(), 3 * JOBS);
    assert_eq!(change(dir, &of("work"), &JobChange::MoveTo("moved".into())), 3 * JOBS as u64);
    assert_eq!(jobs(dir, &of("work"), JobSort::Queue), []);
    assert_eq!(kept(&jobs(dir, &of("moved"), JobSort::Queue)), kept(&before));

    assert_eq!(change(dir, &of("moved"), &JobChange::CopyTo("copies".into())), 3 * JOBS as u64);
    assert_eq!(change(dir, &in_state("copies", JobState::Buried), &JobChange::Kick), JOBS as u64);
    assert_eq!(jobs(dir, &in_state("copies", JobState::Ready), JobSort::Queue).len(), 2 * JOBS);
    assert_eq!(change(dir, &of("copies"), &JobChange::Kick), JOBS as u64);
    assert_eq!(change(dir, &of("copies"), &JobChange::Delete), 3 * JOBS as u64);
    assert_eq!(change(dir, &of("filler"), &JobChange::Delete), 900);

    server.restart();
    assert_eq!(kept(&jobs(dir, &of("moved"), JobSort::Queue)), kept(&before));
    assert_eq!(jobs(dir, &of(""), JobSort::Id).len(), 3 * JOBS);
}

#[test]
fn a_copy_of_jobs_on_disk_takes_smaller_steps() {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let mut server = server(data.path(), &["--memory", "96M"]);
    let mut client = server.connect();
    let first_step = |to: &str| {
        let (selection, change) = (of("work"), JobChange::CopyTo(to.into()));
        let request = JobChangeRequest::new(selection, change);
        match ask(data.path(), &Request::ChangeJobs(request)) {
            Reply::JobsChanged(step) => step.jobs,
            other => panic!("nothing is copied: {other:?}"),
        }
    };
    // Each has its own priority.
    put_all(&mut client, "work", 1000, 0, "a job");
    assert_eq!(first_step("hot"), 1000);
    // At least half of the jobs above go to the disk.
    put_all(&mut client, "filler", 900, 0, &"x".repeat(60_000));
    assert!((250..=750).contains(&first_step("cold")));
    assert_eq!(change(data.path(), &of("work"), &JobChange::CopyTo("all".into())), 1000);
    let copies = jobs(data.path(), &of("all"), JobSort::Queue);
    assert!(copies.iter().map(|it| it.priority).eq(0..1000));
}

#[test]
fn job_is_read_mended_and_put_back() {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let mut server = server(data.path(), &[]);
    let (dir, mut client) = (data.path(), server.connect());
    let body = "to whom it may concern, ".repeat(2500);
    put_all(&mut client, "mail", 1, 0, &body);
    let (mut found, mut reserved) = (Vec::new(), server.connect());
    loop {
        let request = JobRequest { id: 1, offset: found.len() as u64 };
        let Reply::Job(details) = ask(dir, &Request::Job(request)) else { panic!("no job") };
        if details.body.0.is_empty() {
            break;
        }
        found.extend(details.body.0);
    }
    assert_eq!(found, body.as_bytes());

    let put = |body: &[u8], replaces| {
        let (tube, body) = ("mail".to_owned(), JobBody(body.to_vec()));
        ask(dir, &Request::Put(PutRequest { tube, priority: 5, delay: 0, ttr: 60, body, replaces }))
    };
    assert_eq!(
        reason(put(&[0; 65_536], Some(1))),
        "the body exceeds the maximum job size of 65535 bytes (-z)"
    );
    assert_eq!(put(&found, Some(1)), Reply::Inserted { id: 2 });
    assert_eq!(client.ask("peek 1").expect("answered"), "NOT_FOUND");
    let why = "job 1 is reserved or no longer exists, so it was not replaced";
    assert_eq!(reason(put(&found, Some(1))), why);

    assert_eq!(reserved.ask("watch mail").expect("answered"), "WATCHING 2");
    reserved.send(b"reserve\r\n").expect("the server takes it");
    assert!(reserved.reply(PATIENCE).is_some());
    assert_eq!(reason(put(&found, Some(2))), why.replace('1', "2"));
    let Reply::Job(details) = ask(dir, &Request::Job(JobRequest { id: 2, offset: 0 })) else {
        panic!("no job")
    };
    let holder = details.holder.expect("somebody holds it");
    assert!(holder.contains(" from 127.0.0.1:"), "{holder}");
    let Reply::Workers(WorkersPage { workers, left_out: 0 }) = ask(dir, &Request::Workers) else {
        panic!("no workers")
    };
    assert_eq!((workers.len(), &workers[0].name, workers[0].held[0].id), (1, &holder, 2));
}

#[test]
fn tubes_are_paused_and_go_on() {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let mut server = server(data.path(), &[]);
    let (dir, mut client) = (data.path(), server.connect());
    for tube in ["mail.a", "mail.b", "other"] {
        put_all(&mut client, tube, 1, 0, "x");
    }
    let pause = |tubes: &str, seconds| match ask(
        dir,
        &Request::Pause(PauseRequest { tubes: tubes.into(), seconds }),
    ) {
        Reply::Done { text } => text,
        other => panic!("{other:?}"),
    };
    assert!(
        pause("mail.*", 600).starts_with("2 tubes are paused for 600 s, and so is each new tube")
    );
    let Reply::Tubes(page) = ask(dir, &Request::Tubes(TubesRequest::default())) else {
        panic!("no tubes")
    };
    let paused = page.tubes.iter().filter(|tube| tube.pause > 0).map(|tube| tube.name.as_str());
    assert_eq!(paused.collect::<Vec<_>>(), ["mail.a", "mail.b"]);
    assert!(pause("*", 0).starts_with("2 paused tubes were resumed, and new tubes"));
}

#[test]
fn members_agree_after_changes_that_any_of_them_was_asked_for() {
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let follower = cluster.follower_beside(leader);
    put_all(&mut cluster.client(leader), "work", 1500, 0, "x");
    cluster.wait_in_step();
    let data = cluster.data(follower);
    assert_eq!(change(&data, &of("work"), &JobChange::MoveTo("moved".into())), 1500);
    assert_eq!(change(&data, &of("moved"), &JobChange::CopyTo("copies".into())), 1500);
    cluster.kill(follower);
    cluster.restart(follower);
    cluster.wait_in_step();
    let deadline = now() + PATIENCE;
    loop {
        let applied: Vec<_> = (0..3)
            .map(|member| {
                cluster.status(member).expect("it answers").applied.expect("it has begun")
            })
            .map(|applied| (applied.index, applied.digest))
            .collect();
        if applied.iter().all(|it| it.0 == applied[0].0) {
            assert!(applied.iter().all(|it| it == &applied[0]), "{applied:?}");
            break;
        }
        assert!(now() < deadline, "{applied:?}");
    }
    let lists: Vec<_> =
        (0..3).map(|it| kept(&jobs(&cluster.data(it), &of(""), JobSort::Queue))).collect();
    assert_eq!(lists[0].len(), 3000);
    assert!(lists.iter().all(|list| *list == lists[0]));
}
