//! `beanpole move` between two servers.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

use super::for_both;
use crate::support::{
    Client, Cluster, Ended, PATIENCE, Relay, Server, ServerOptions, Target, agent_of,
    cluster_command, cluster_of, run_to_end, tube_command, wait_until,
};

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
    let relay = Relay::distant(server.address().parse().expect("an address"));
    for to in [server.address(), relay.address.to_string()] {
        let ended = run_move(&server.address(), &to);
        assert_eq!(ended.code, Some(1), "{to}: {ended:?}");
        assert!(ended.stderr.contains("are the same server"), "{to}: {ended:?}");
    }
}

#[test]
fn a_cluster_is_not_moved_to_itself() {
    let cluster = cluster_of(2);
    cluster.client(0).put("0 0 60", b"stays").expect("the member serves");
    let [from, to] = [0, 1].map(|member| cluster.address(member).to_string());
    let ended = run_move(&from, &to);
    assert!(ended.stderr.contains("members of one cluster"), "{ended:?}");
}

/// An agent answers `use` before the cluster knows of it.
#[test]
fn a_cluster_is_not_moved_to_its_distant_agent() {
    let cluster = cluster_of(1);
    let agent = agent_of(&[Relay::distant(cluster.address(0)).address]);
    agent.client().put("0 0 60", b"stays").expect("the agent serves");
    let mut command = move_command(&cluster.address(0).to_string(), &agent.address().to_string());
    let ended = run_to_end(command.arg("--dry-run")).expect("it ends");
    assert!(ended.stderr.contains("members of one cluster"), "{ended:?}");
}

#[test]
fn a_cluster_at_its_tube_limit_is_not_moved_to_itself() {
    let cluster = cluster_of(1);
    let addresses = [cluster.address(0), Relay::distant(cluster.address(0)).address];
    let [from, to] = addresses.map(|address| address.to_string());
    for limit in ["2", "1"] {
        let mut command = cluster_command(&cluster.data(0), &["limits", "--tubes", limit]);
        assert_eq!(run_to_end(&mut command).expect("it ends").code, Some(0));
        let ended = run_move(&from, &to);
        assert!(ended.stderr.contains("members of one cluster"), "{limit}: {ended:?}");
    }
}

/// Such a server has no queue id either, so it could be the source under another address.
#[test]
fn a_target_that_refuses_the_marker_of_a_mover_is_not_used() {
    let server = server_with_only_stats();
    let ended = run_move(&server.to_string(), &Relay::distant(server).address.to_string());
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("answers UNKNOWN_COMMAND to `watch`"), "{ended:?}");
}

/// Answers `stats` on two connections, and refuses all other commands.
fn server_with_only_stats() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        for stream in listener.incoming().flatten().take(2) {
            thread::spawn(move || {
                for line in BufReader::new(&stream).lines().map_while(Result::ok) {
                    let reply = match line.as_str() {
                        "stats" => "OK 11\r\n---\nid: 07\n\r\n",
                        _ => "UNKNOWN_COMMAND\r\n",
                    };
                    (&stream).write_all(reply.as_bytes()).expect("the mover waits for it");
                }
            });
        }
    });
    address
}

#[test]
fn the_probe_tube_leaves_room_at_the_target() {
    let mut from = Server::start(Target::Beanpole, ServerOptions::default());
    let to = cluster_of(1);
    // For the mover's marker and `mail`.
    let mut limits = cluster_command(&to.data(0), &["limits", "--tubes", "2"]);
    assert_eq!(run_to_end(&mut limits).expect("it ends").code, Some(0));
    let mut producer = from.connect();
    producer.expect_prefix("use mail", "USING ");
    producer.put("0 0 60", b"moves").expect("it serves");
    let ended = run_move(&from.address(), &to.address(0).to_string());
    assert!(ended.stdout.contains("Moved: 1."), "{ended:?}");
}

/// Movers in containers have the same process id.
#[test]
fn the_probe_tube_of_another_mover_does_not_stop_a_move() {
    let [mut from, to] =
        [(); 2].map(|()| Server::start(Target::Beanpole, ServerOptions::default()));
    let command = move_command(&from.address(), &to.address());
    let mut mover = Command::new("sh")
        .args(["-c", r#"read -r _; exec "$0" "$@""#])
        .arg(command.get_program())
        .args(command.get_args())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("sh starts");
    let (mut other, tube) = (from.connect(), format!("beanpole-move-{}", mover.id()));
    other.expect_prefix(&format!("use {tube}"), "USING ");
    other.ask(&format!("stats-tube {tube}")).expect("it serves");
    // Closes its stdin, which lets it start.
    assert!(mover.wait().expect("it ends").success());
}

#[test]
fn jobs_that_workers_take_during_a_move_are_to_be_deleted_at_the_source() {
    let [mut from, mut to] =
        [(); 2].map(|()| Server::start(Target::Beanpole, ServerOptions::default()));
    let mut worker = from.connect();
    for _ in 0..2 {
        worker.put("0 0 4", &[b'x'; 20_000]).expect("the server answers");
    }
    to.connect().expect_prefix("stats", "OK ");
    // It passes the commands before the first put.
    let relay = Relay::to(to.address().parse().expect("an address"), 1_000);
    let (source, target) = (from.address(), relay.address.to_string());
    let ended = thread::scope(|scope| {
        let mover = scope.spawn(|| run_move(&source, &target));
        wait_until("the first put to arrive", PATIENCE, || relay.is_shut());
        for _ in 0..2 {
            worker.expect_prefix("reserve", "RESERVED ");
        }
        relay.open();
        mover.join().expect("it ends")
    });
    assert!(ended.code == Some(1) && ended.stderr.contains("Delete it at the source"), "{ended:?}");
    for id in [1, 2] {
        assert!(ended.stderr.contains(&format!("job {id} exists on both")), "{ended:?}");
        to.connect().expect_prefix(&format!("peek {id}"), "FOUND ");
    }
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

#[test]
fn a_dry_run_names_a_job_that_is_too_big_for_the_target() {
    let mut from = Server::start(Target::Beanpole, ServerOptions::default());
    let flags = ["-z", "10"].map(str::to_owned).to_vec();
    let to = Server::start(Target::Beanpole, ServerOptions { flags, ..Default::default() });
    let mut client = from.connect();
    // No peek shows the big jobs, which lie on both sides of the next one.
    for (priority, body) in [(5, "longer than 10"), (0, "just fits."), (5, "eleven byte")] {
        client.put(&format!("{priority} 0 60"), body.as_bytes()).expect("the server answers");
    }
    let ended =
        run_to_end(move_command(&from.address(), &to.address()).arg("--dry-run")).expect("it ends");
    for text in
        ["Would be moved: 1.", "job 1 in tube default, with 14 bytes", "job 3 in tube default"]
    {
        assert!(ended.stdout.contains(text), "{text}: {ended:?}");
    }
    assert!(client.expect_prefix("stats-job 1", "OK ").contains("\nreserves: 0\n"));
}

#[test]
fn an_interrupted_move_fails_no_job() {
    const PUTS: usize = 3_000;
    for signal in [Signal::INT, Signal::KILL] {
        let (mut from, mut to) = (with_dead_letters(), cluster_of(1));
        let mut client = from.client(0);
        client.send("put 0 0 60 1\r\nx\r\n".repeat(PUTS).as_bytes()).expect("it reads");
        (0..PUTS).for_each(|_| drop(client.reply_line().expect("a reply")));
        let mut command = move_command(&from.address(0).to_string(), &to.address(0).to_string());
        let mut mover =
            command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
        let is_idle = |it: &mut Cluster| {
            it.client(0).expect_prefix("stats", "OK ").contains("\ncurrent-jobs-reserved: 0\n")
        };
        from.wait_for("a reserved job", PATIENCE, |it| !is_idle(it));
        // The mover cannot finish before the signal, and holds jobs when it comes.
        to.freeze(0);
        from.wait_for("a reserved job", PATIENCE, |it| !is_idle(it));
        kill_process(Pid::from_child(&mover), signal).expect("it runs");
        to.thaw(0);
        let code = mover.wait().expect("it ends").code();
        from.wait_for("the release of the jobs", PATIENCE, is_idle);
        assert_eq!(client.ask("stats-tube failed").expect("a reply"), "NOT_FOUND", "{signal:?}");
        assert_eq!(code, (signal == Signal::INT).then_some(1));
    }
}

#[test]
fn a_move_warns_that_dead_letters_lose_their_origin() {
    let (mut from, to) = (with_dead_letters(), Server::start(Target::Beanpole, Default::default()));
    let mut worker = from.client(0);
    worker.put("0 0 60", b"x").expect("a reply");
    worker.expect_prefix("reserve", "RESERVED ");
    drop(worker);
    let has_failed =
        |it: &mut Cluster| it.client(0).ask("stats-tube failed").is_ok_and(|it| it != "NOT_FOUND");
    from.wait_for("a dead letter", PATIENCE, has_failed);
    let ended = run_move(&from.address(0).to_string(), &to.address());
    assert!(ended.code == Some(0) && ended.stderr.contains("their origin"), "{ended:?}");
}

/// A server that moves a job to the tube `failed` at its first failure.
fn with_dead_letters() -> Cluster {
    let cluster = cluster_of(1);
    let rules = ["set", "default", "max_failures=1", "dead_letter=failed"];
    let ended = run_to_end(&mut tube_command(&cluster.data(0), &rules)).expect("it ends");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    cluster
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
    assert!(ended.code == Some(1) && ended.stderr.contains("workers hold them"), "{ended:?}");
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
    let found = worker.ask("peek-delayed").expect("the server answers");
    let id = found.split(' ').nth(1).expect("it has an id");
    let facts = worker.ask(&format!("stats-job {id}")).expect("the server answers");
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
    run_to_end(&mut move_command(from, to)).expect("it ends")
}

fn move_command(from: &str, to: &str) -> Command {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    command.args(["move", "--from", from, "--to", to]);
    command
}
