//! `beanpole move` between two servers.

use std::io;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::for_both;
use crate::support::{Client, Ended, Server, ServerOptions, Target, cluster_of, run_to_end};

/// How many jobs are put while others are moved.
const JOBS: usize = 200;

#[test]
fn moved_jobs_keep_order_state_and_settings() {
    for_both("`move`", |other| {
        check_move(other, Target::Beanpole);
        check_move(Target::Beanpole, other);
    });
}

#[test]
fn jobs_come_once_when_they_are_moved_while_clients_work() {
    let [mut from, mut to] =
        [(); 2].map(|()| Server::start(Target::Beanpole, ServerOptions::default()));
    let [mut producer, mut worker] = [from.connect(), from.connect()];
    let has_put_all = AtomicBool::new(false);
    let mut done = thread::scope(|scope| {
        scope.spawn(|| {
            let puts: Vec<_> = (0..JOBS)
                .map(|number| producer.put("0 0 60", number.to_string().as_bytes()))
                .collect();
            // Before a check may fail, because the others wait for it.
            has_put_all.store(true, Ordering::Relaxed);
            let is_put = |put: &io::Result<String>| {
                put.as_ref().is_ok_and(|reply| reply.starts_with("INSERTED "))
            };
            assert!(puts.iter().all(is_put), "{puts:?}");
        });
        let working = scope.spawn(|| {
            let mut done = Vec::new();
            while !has_put_all.load(Ordering::Relaxed) {
                done.extend(next(&mut worker));
            }
            done
        });
        while !has_put_all.load(Ordering::Relaxed) {
            expect_moved(&from, &to);
        }
        working.join().expect("the worker gets replies")
    });
    expect_moved(&from, &to);
    assert!(!done.is_empty() && done.len() < JOBS, "{} jobs were not moved", done.len());
    let mut worker = to.connect();
    done.extend(std::iter::from_fn(|| next(&mut worker)));
    done.sort_unstable();
    assert!(done.iter().copied().eq(0..JOBS), "{done:?}");
}

#[test]
fn a_server_is_not_moved_to_itself() {
    let server = Server::start(Target::Beanpole, ServerOptions::default());
    let ended = move_jobs(&server, &server);
    assert_eq!(ended.code, Some(1));
    assert!(ended.stderr.contains("are the same server"), "{}", ended.stderr);
}

#[test]
fn a_cluster_is_not_moved_to_itself() {
    let cluster = cluster_of(2);
    cluster.client(0).put("0 0 60", b"stays").expect("the member serves");
    let [from, to] = [0, 1].map(|member| cluster.address(member).to_string());
    let ended = run_move(&from, &to);
    assert!(ended.stderr.contains("members of one cluster"), "{ended:?}");
}

#[test]
fn a_refused_job_stays_where_it_was() {
    let mut from = Server::start(Target::Beanpole, ServerOptions::default());
    let flags = ["-z", "10"].map(str::to_owned).to_vec();
    let to = Server::start(Target::Beanpole, ServerOptions { flags, ..Default::default() });
    let mut client = from.connect();
    for (command, body) in [("0 0 60", "small"), ("7 0 60", "longer than 10")] {
        client.put(command, body.as_bytes()).expect("the server answers");
    }
    for command in ["reserve-job 2", "bury 2 7"] {
        client.ask(command).expect("the server answers");
    }
    let ended = move_jobs(&from, &to);
    assert_eq!(ended.code, Some(1));
    assert!(ended.stderr.contains("answers JOB_TOO_BIG to `put`"), "{}", ended.stderr);
    assert_eq!(client.ask("peek-ready").expect("an answer"), "NOT_FOUND");
    assert_eq!(client.ask("peek-buried").expect("an answer"), "FOUND 2 14\r\nlonger than 10");
}

fn check_move(from: Target, to: Target) {
    let mut from = Server::start(from, ServerOptions::default());
    let mut to = Server::start(to, ServerOptions::default());
    let mut client = from.connect();
    for (arguments, body) in [
        ("7 0 61", "buried last"),
        ("8 0 62", "buried first"),
        ("5 0 63", "second"),
        ("3 0 64", "first"),
        ("5 0 65", "third"),
        ("9 100 66", "delayed"),
        ("0 0 67", "held by a worker"),
    ] {
        client.put(arguments, body.as_bytes()).expect("the server answers");
    }
    for command in ["reserve-job 2", "bury 2 8", "reserve-job 1", "bury 1 7", "reserve-job 7"] {
        client.ask(command).expect("the server answers");
    }

    let ended = move_jobs(&from, &to);
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
    assert!(
        ended.stdout.ends_with("Moved: 6. Not moved, because workers have reserved them: 1.\n")
    );

    let mut worker = to.connect();
    let mut body = |command: &str| {
        let reply = worker.ask(command).expect("the server answers");
        reply.split_once("\r\n").map_or(reply.clone(), |(_, body)| body.to_owned())
    };
    let next = "reserve-with-timeout 0";
    assert_eq!([body(next), body(next), body(next)], ["first", "second", "third"]);
    assert_eq!([body(next), body("kick 1"), body(next)], ["TIMED_OUT", "KICKED 1", "buried first"]);
    assert_eq!([body("kick 1"), body(next)], ["KICKED 1", "buried last"]);
    assert_eq!(body("peek-delayed"), "delayed");
    let facts = body("stats-job 6");
    for fact in ["state: delayed", "pri: 9", "ttr: 66"] {
        assert!(facts.lines().any(|line| line == fact), "{fact}: {facts}");
    }
}

/// Reserves the next job, works for a while, and deletes it. Returns the number in its body.
fn next(worker: &mut Client) -> Option<usize> {
    let reserved = worker.ask("reserve-with-timeout 0").expect("the server answers");
    let (line, body) = reserved.split_once("\r\n")?;
    let id = line.split(' ').nth(1).expect("a job has an id");
    for _ in 0..4 {
        assert_eq!(worker.ask(&format!("touch {id}")).expect("the server answers"), "TOUCHED");
    }
    assert_eq!(worker.ask(&format!("delete {id}")).expect("the server answers"), "DELETED");
    Some(body.parse().expect("it is a number"))
}

fn expect_moved(from: &Server, to: &Server) {
    let ended = move_jobs(from, to);
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

fn move_jobs(from: &Server, to: &Server) -> Ended {
    run_move(&from.address(), &to.address())
}

fn run_move(from: &str, to: &str) -> Ended {
    let program = Target::Beanpole.program().expect("it was built");
    let arguments = ["move", "--from", from, "--to", to];
    run_to_end(Command::new(program).args(arguments)).expect("it ends")
}
