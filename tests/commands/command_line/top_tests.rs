//! `beanpole top` with a real server.

use std::process::Command;

use super::for_both;
use crate::support::{Ended, Server, ServerOptions, Target, free_port, run_to_end};

#[test]
fn a_server_is_shown_with_its_troubles_and_tubes() {
    for_both("`top`", |target| {
        let mut server = Server::start(target, ServerOptions::default());
        let mut client = server.connect();
        assert_eq!(client.ask("use mail").expect("the server answers"), "USING mail");
        client.put("0 0 60", b"hello").expect("the server answers");
        let address = server.address();
        let ended = top(&[&address, "--once", "--every", "1"]);
        assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""), "{}", target.name());
        let shown = ended.stdout;
        assert!(shown.starts_with(&address), "{shown}");
        for part in
            ["\nno worker is connected, and jobs are ready: 1\n", "nobody watches mail", "\nmail "]
        {
            assert!(shown.contains(part), "{part:?}: {shown}");
        }
    });
}

#[test]
fn a_server_on_this_machine_tells_why_it_refuses_puts() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    // More than the disk has.
    let flags = ["--disk-free-min", "1000T"].map(str::to_owned).to_vec();
    let options = ServerOptions { data: Some(dir.path().into()), flags, ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let refused = server.connect().put("0 0 60", b"hello").expect("the server answers");
    assert_eq!(refused, "OUT_OF_MEMORY");
    let data = dir.path().to_str().expect("it is ASCII");
    let ended = top(&[&server.address(), "--data-dir", data, "--once", "--every", "1"]);
    let reason = "\nputs are refused, because the disk is full: 1 in ";
    assert!(ended.stdout.contains(reason), "{ended:?}");
}

#[test]
fn the_longest_wait_is_shown_among_more_tubes_than_are_asked_for() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let options = ServerOptions { data: Some(dir.path().into()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let mut client = server.connect();
    let watches: String = (0..1000).map(|tube| format!("watch {tube}\r\n")).collect();
    client.send(watches.as_bytes()).expect("the server reads");
    for _ in 0..1000 {
        client.reply_line().expect("the server answers");
    }
    client.ask("use the-last").expect("the server answers");
    client.put("0 0 60", b"hello").expect("the server answers");
    let data = dir.path().to_str().expect("it is ASCII");
    let ended = top(&[&server.address(), "--data-dir", data, "--once", "--every", "1"]);
    assert!(ended.stdout.contains("\nthe-last "), "{ended:?}");
}

#[test]
fn a_server_that_is_not_there_ends_with_69() {
    let address = format!("127.0.0.1:{}", free_port());
    let ended = top(&[&address, "--once"]);
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(69), ""));
    assert!(ended.stderr.contains(&format!("{address}: Connection refused")), "{}", ended.stderr);
}

fn top(arguments: &[&str]) -> Ended {
    let program = Target::Beanpole.program().expect("it was built");
    run_to_end(Command::new(program).arg("top").args(arguments)).expect("it ends")
}
