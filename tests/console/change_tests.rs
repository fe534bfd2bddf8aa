//! What the forms of the console change, and what they leave alone.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use super::{Visitor, guarded, put};
use crate::support::{PATIENCE, now};

/// Sends a form for a change of jobs, and returns the page that says that it is done.
pub(super) fn act(visitor: &Visitor, form: &str) -> String {
    submit(visitor, "/act", form)
}

/// The same for a form with another address.
pub(super) fn submit(visitor: &Visitor, path: &str, form: &str) -> String {
    let begun = visitor.post(path, form);
    let address = begun.head.lines().find_map(|line| line.strip_prefix("location: "));
    let deadline = now() + PATIENCE;
    loop {
        let page = visitor.get(address.unwrap_or_else(|| panic!("{begun:?}"))).body;
        if page.contains("Done: ") {
            return page;
        }
        assert!(now() < deadline, "{page}");
    }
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
fn no_undo_is_offered_that_would_bring_back_what_was_deleted_before() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let ann = Visitor::new(port);
    for has_undo in [true, false] {
        put(&mut server, "mail", b"hello").expect("it is served");
        assert_eq!(act(&ann, "do=delete&tube=mail").contains("Undo"), has_undo);
    }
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
#[ignore = "long: .ci/run long"]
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
