//! What the forms of the console change, and what they leave alone.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use super::{Form, Visitor, guarded, put};

/// Sends a form for a change of jobs, and returns the page that says that it is done.
pub(super) fn act(visitor: &Visitor, form: &str) -> String {
    submit(visitor, "/act", form)
}

/// The same for a form with another address.
pub(super) fn submit(visitor: &Visitor, path: &str, form: &str) -> String {
    let page = visitor.result_of(path, form);
    assert!(page.contains("Done: "), "{page}");
    page
}

#[test]
fn a_state_that_a_change_leaves_alone_does_not_stand_for_all() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let id = put(&mut server, "mail", b"hello").expect("it is served");
    let mut peek = || server.connect().ask(&format!("peek {id}")).expect("it is served");
    let ann = Visitor::new(port);
    assert_eq!(ann.post("/act", "do=purge&tube=mail&state=reserved").status, 400);
    assert!(peek().starts_with("FOUND"));
    act(&ann, "do=purge&tube=mail&state=ready");
    assert_eq!(peek(), "NOT_FOUND");
}

#[test]
fn the_scope_of_the_action_row_decides_between_selected_and_all_jobs() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    (0..3).for_each(|_| drop(put(&mut server, "mail", b"hello").expect("it is served")));
    let (ann, form) = (Visitor::new(port), "do=bury&tube=mail&state=ready");
    assert_eq!(ann.post("/act", &format!("{form}&scope=selected")).status, 400);
    assert!(act(&ann, &format!("{form}&scope=selected&job=1")).contains("Done: 1 job"));
    assert!(act(&ann, &format!("{form}&scope=all&job=2")).contains("Done: 2 jobs"));
}

#[test]
fn undo_takes_only_the_jobs_of_its_action() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let (ann, mut client) = (Visitor::new(port), server.connect());
    let mut tube_of = |id: u64| {
        let stats = client.ask(&format!("stats-job {id}")).expect("it is served");
        stats.lines().find_map(|it| it.strip_prefix("tube: ")).expect("it exists").replace('"', "")
    };
    let confirm = |address: &str| act(&ann, &Form::of(&ann.get(address).body, "/act").to_string());
    for tube in ["trash.mail", "mail", "mail", "mail"] {
        put(&mut server, tube, b"hello").expect("it is served");
    }
    assert!(ann.get("/act?do=delete&tube=mail").body.contains("You can undo this."));
    let done = confirm("/act?do=delete&tube=mail");
    let undo = format!(
        "/act?undo={}",
        done.split("/act?undo=").nth(1).and_then(|it| it.split('"').next()).expect(&done)
    );
    // Job 4 is restored and deleted on purpose, job 5 is deleted later, and job 6 is put there.
    put(&mut server, "mail", b"poison").expect("it is served");
    for form in ["do=move&job=4&to=mail", "do=delete&job=4&job=5"] {
        act(&ann, form);
    }
    put(&mut server, "trash.mail", b"hello").expect("it is served");
    assert!(confirm(&undo).contains("Done: 2 jobs"));
    let (mail, trash) = ("mail", "trash.mail");
    assert_eq!([1, 2, 3, 4, 5, 6].map(&mut tube_of), [trash, mail, mail, trash, trash, trash]);
    assert!(confirm(&undo).contains("Done: 0 jobs"));
    assert!(ann.get("/act?do=purge&tube=trash.mail").body.contains("This cannot be undone."));
    let (_other, port) = guarded(dir.path());
    let bob = Visitor::new(port);
    bob.post("/put", "tube=mail&body=x");
    assert_eq!(bob.get(&undo).status, 404, "no later console gives that number to another action");
}

#[test]
fn a_clear_takes_a_job_that_a_worker_gives_back_but_none_that_arrives() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let (ann, mut worker) = (Visitor::new(port), server.connect());
    for tube in ["other", "mail", "mail"] {
        put(&mut server, tube, b"hello").expect("it is served");
    }
    worker.expect_prefix("reserve-job 2", "RESERVED");
    let delete = ann.get("/act?do=delete&tube=mail").body;
    worker.expect("release 2 0 0", "RELEASED");
    act(&ann, "do=move&job=1&to=mail");
    put(&mut server, "mail", b"hello").expect("it is served");
    let purge = delete.split("\">Purge permanently").next().and_then(|it| it.rsplit('"').next());
    let question = ann.get(&purge.expect("a link").replace("&#38;", "&")).body;
    assert!(
        question.contains("Purge 2 jobs from mail?") && question.contains("includes reserved"),
        "{question}"
    );
    assert!(act(&ann, &Form::of(&question, "/act").to_string()).contains("Done: 2 jobs"));
    let exist =
        [1, 2, 3, 4].map(|id| worker.ask(&format!("peek {id}")).expect("a reply") != "NOT_FOUND");
    assert_eq!(exist, [true, false, false, true]);
}

#[test]
fn no_rule_acts_on_the_trash() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let (ann, mut client) = (Visitor::new(port), server.connect());
    put(&mut server, "pay.eu", b"hello").expect("it is served");
    act(&ann, "do=delete&tube=pay.eu");
    assert_eq!(ann.post("/rules", "name=a&pattern=*.eu&expire=1s").status, 303);
    put(&mut server, "ship.eu", b"hello").expect("it is served");
    let mut stats = |id| client.ask(&format!("stats-job {id}")).expect("it is served");
    crate::support::wait_until("the other job expires", crate::support::PATIENCE, || {
        stats(2).contains("state: buried")
    });
    assert!(stats(1).contains("state: ready"));
    assert!(
        ann.post("/rules", "name=a&pattern=trash.*&expire=1s").body.contains("no rule applies")
    );
}

#[test]
fn a_tube_that_does_not_exist_shows_its_rules() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (_server, port) = guarded(dir.path());
    let ann = Visitor::new(port);
    assert_eq!(ann.post("/rules", "name=mail&pattern=m*&max_jobs=7").status, 303);
    let page = ann.get("/tube?name=mail").body;
    assert!(page.contains(r#"name="max_jobs" value="7""#), "{page}");
}

#[test]
#[ignore = "release: long"]
fn a_connection_that_was_opened_early_has_all_the_time_for_its_request() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (_server, port) = guarded(dir.path());
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("it listens");
    // Each wait is within the limit of 5 s, and both together are not.
    for part in ["GET /login HTTP/1.1\r\n", "Host: localhost\r\n\r\n"] {
        std::thread::sleep(Duration::from_secs(3));
        stream.write_all(part.as_bytes()).expect("it reads");
    }
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}
