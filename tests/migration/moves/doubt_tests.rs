//! Batches of which a move cannot know who has deleted them at the source.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use rustix::process::Signal;

use super::scene::{Scene, put, source};
use super::trap::Trap;
use crate::support::{Client, PATIENCE, Target, wait_for_log, wait_until};

/// Returns the reply to a command, for which it may ask the server.
type Answer = fn(&mut Client, &str) -> Option<String>;

/// An address that leads to `server` through `answer`.
fn proxy(server: SocketAddr, answer: Answer) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("the address is free");
    let address = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || relay(&stream, server, answer));
        }
    });
    address
}

fn relay(mut stream: &TcpStream, server: SocketAddr, answer: Answer) -> Option<()> {
    let mut server = Client::to(server).ok()?;
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        stream.write_all(answer(&mut server, &line)?.as_bytes()).ok()?;
    }
    None
}

fn forward(server: &mut Client, line: &str) -> Option<String> {
    server.send(format!("{line}\r\n").as_bytes()).ok()?;
    String::from_utf8(server.reply(PATIENCE)?).ok()
}

/// Reports the id of the server's process as its host name, like a container that is recreated.
fn in_container(server: &mut Client, line: &str) -> Option<String> {
    let reply = forward(server, line)?;
    if line != "stats" {
        return Some(reply);
    }
    let yaml = reply.split("\r\n").nth(1)?;
    let yaml = yaml.replace("\nhostname:", "\nnode:").replace("\npid:", "\nhostname:");
    Some(format!("OK {}\r\n{yaml}\r\n", yaml.len()))
}

/// Answers as a member does if the client lacks the permission `manage`.
fn without_pauses(server: &mut Client, line: &str) -> Option<String> {
    match line.starts_with("pause-tube ") {
        true => Some("UNKNOWN_COMMAND\r\n".to_owned()),
        false => forward(server, line),
    }
}

#[test]
fn a_move_finishes_its_batch_when_the_source_returns_with_another_host_name() {
    let (scene, dir) = (Scene::new(1), tempfile::tempdir().unwrap());
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let line = format!("move --from {}", scene.trap.before_port(proxy(address, in_container)));
    for point in [1, 0] {
        put(&mut server.connect(), "a", (1, 0), 0);
        let mut process = scene.start(&line, &["delete "], point);
        server.restart();
        scene.trap.release(false);
        assert!(process.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
        assert_eq!(scene.take_jobs(), ["a ready 1 1"], "{}", scene.host.log());
    }
}

#[test]
fn follow_names_a_batch_that_it_cannot_attribute_to_its_source() {
    let scene = Scene::new(1);
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    put(&mut server.connect(), "a", (1, 0), 0);
    scene.interrupt(&format!("move --from {}", scene.trap.before_port(address)), &["delete "], 1);
    server.restart();
    server.connect().expect_prefix("stats", "OK ");
    let line = format!("move --from {address} -b {}", scene.target.data(0).display());
    let advice = "is that source, repeat this command with ";
    scene.host.start(&format!("{line} --follow"), advice).kill();
    let log = scene.host.log();
    let option = log.split_once(advice).unwrap().1.lines().next().unwrap();
    scene.expect(&format!("{line} {option}"), 0, "Moved: 1.");
}

#[test]
fn follow_finishes_the_batch_of_a_move_that_was_killed_beside_it() {
    let scene = Scene::new(1);
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    let gate = Arc::<Trap>::default();
    gate.set(&["stats-tube default"], 2);
    let data = scene.target.data(0);
    let line = format!("move --follow --from {} -b {}", gate.before_port(address), data.display());
    let _follower = scene.host.start(&line, "Jobs get");
    wait_until("the follower is held", PATIENCE, || gate.caught().is_some());
    put(&mut server.connect(), "a", (1, 0), 0);
    let line = format!("move --tube default --from {}", scene.trap.before_port(address));
    scene.interrupt(&line, &["delete "], 0);
    gate.release(true);
    scene.target.client(0).expect("reserve-with-timeout 20", "RESERVED 200000000 1\r\na");
    server.connect().expect("peek 1", "NOT_FOUND");
}

#[test]
fn a_staged_job_that_a_worker_was_seen_to_hold_does_not_run_again() {
    let scene = Scene::new(1);
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    let line = format!("move --from {}", scene.trap.before_port(address));
    let mut worker = server.connect();
    let ids = ["a", "b"].map(|name| put(&mut worker, name, (1, 0), 0));
    scene.interrupt(&line, &["delete "], 0);
    for id in ids {
        worker.expect_prefix(&format!("reserve-job {id}"), "RESERVED ");
    }
    // The repetition is killed when it counts the jobs for its second pass.
    scene.interrupt(&line, &["stats-tube default"], 2);
    worker.expect("delete 1", "DELETED");
    worker.expect("release 2 1 0", "RELEASED");
    scene.expect(&line, 0, "Moved: 2.");
    assert_eq!(scene.take_jobs(), ["b ready 1 1", "a buried 1 1"]);
}

#[test]
fn a_move_sends_no_batch_to_a_target_that_is_already_frozen() {
    let mut scene = Scene::new(1);
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    let line = format!("move --from {}", scene.trap.before_port(address));
    put(&mut server.connect(), "a", (1, 0), 0);
    let mut process = scene.start(&format!("{line} --follow"), &["peek 1"], 0);
    scene.target.freeze(0);
    scene.trap.release(true);
    server.connect().expect("reserve-with-timeout 20", "RESERVED 1 1\r\na");
    process.kill();
    scene.target.thaw(0);
    wait_until("the job is finished", PATIENCE, || {
        server.connect().ask("delete 1").unwrap() == "DELETED"
    });
    scene.target.wait_in_step();
    scene.expect(&line, 0, "Moved: 0.");
}

#[test]
fn a_move_that_gives_up_names_the_jobs_that_it_may_have_staged() {
    let mut scene = Scene::new(1);
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    put(&mut server.connect(), "a", (1, 0), 0);
    let mut process = scene.start(&format!("move --from {address}"), &["\"stage\""], 1);
    scene.target.kill(0);
    process.signal(Signal::TERM).unwrap();
    scene.trap.release(false);
    assert_eq!(process.wait_for_end(PATIENCE).unwrap().code(), Some(69));
    let log = scene.host.log();
    assert!(log.contains("Keep workers away") && log.contains("at the source: 1\n"), "{log}");
}

#[test]
fn a_move_says_that_it_cannot_keep_a_batch_paused_and_pauses_it_when_the_source_returns() {
    let (scene, dir) = (Scene::new(1), tempfile::tempdir().unwrap());
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    put(&mut server.connect(), "a", (1, 0), 0);
    let line = format!("move --from {}", scene.trap.before_port(address));
    let _process = scene.start(&line, &["delete "], 0);
    server.kill();
    wait_for_log(|| scene.host.log(), "cannot keep these tubes paused at the source: default.");
    server.restart();
    wait_until("the tube is paused", PATIENCE, || {
        server.connect().ask("stats-tube default").unwrap().contains("\npause: 5\n")
    });
}

#[test]
fn a_move_says_at_once_that_it_may_not_pause_a_batch_in_doubt() {
    let scene = Scene::new(1);
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    put(&mut server.connect(), "a", (1, 0), 0);
    let line = format!("move --from {}", scene.trap.before_port(proxy(address, without_pauses)));
    let mut process = scene.start(&line, &["delete "], 0);
    wait_for_log(|| scene.host.log(), "cannot keep these tubes paused at the source: default.");
    assert_eq!(process.ended(), None);
}

#[test]
fn a_job_in_another_tube_is_not_taken_for_one_that_was_published_without_its_source() {
    let scene = Scene::new(1);
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    let line = format!("move --from {}", scene.trap.before_port(address));
    let id = put(&mut server.connect(), "tick", (1, 0), 0);
    scene.interrupt(&line, &["delete "], 0);
    server.kill();
    let status = scene.run("cluster status").stdout;
    let name = status.split(' ').find(|word| word.starts_with("move-")).unwrap();
    scene.expect(&format!("move --resume {name}"), 0, "Moved: 1.");
    server.restart();
    let mut client = server.connect();
    client.expect("use other", "USING other");
    assert_eq!(put(&mut client, "tick", (1, 0), 0), id);
    scene.expect(&line, 0, "Moved: 1.");
}
