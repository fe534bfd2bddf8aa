//! Who gets in, and what stays as it is when somebody does not.

use std::process::Command;

use super::{PASSWORD, Visitor, flags, guarded, put, start};
use crate::monitoring::metrics::{get, send};
use crate::support::{ServerOptions, Target, now, run_to_end};

/// Pages of the console.
const PAGES: [&str; 12] = [
    "/",
    "/tubes",
    "/tube?name=default",
    "/job?id=1",
    "/search",
    "/workers",
    "/members",
    "/log",
    "/login",
    "/act?do=delete&job=1",
    "/style.css",
    "/script.js",
];

#[test]
fn an_open_port_for_metrics_has_no_console() {
    // Nor does a password turn it on.
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let flags = flags(dir.path()).into_iter().filter(|flag| flag != "--console").collect();
    let (_server, port) = start(ServerOptions { flags, ..Default::default() });
    for page in PAGES {
        assert_eq!(get(port, page).status, 404, "{page}");
    }
}

#[test]
fn with_a_password_nobody_else_gets_in_or_changes_anything() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let id = put(&mut server, "mail", b"hello").expect("it is served");
    for page in PAGES {
        let answer = get(port, page);
        let is_open = ["/login", "/style.css", "/script.js"].contains(&page);
        assert_eq!(answer.status, if is_open { 200 } else { 303 }, "{page}");
        assert!(!answer.body.contains("mail"), "{page}");
    }
    assert_eq!(get(port, "/metrics").status, 200);
    assert_eq!(get(port, "/livez").status, 200);

    let ann = Visitor::new(port);
    let form = format!("do=delete&job={id}");
    let with_token = format!("{form}&token={}", ann.token);
    let cookie = format!("Cookie: {}", ann.cookie);
    let own = format!("Origin: http://localhost:{port}");
    for (headers, form, why) in [
        (&[&*own][..], &with_token, "no login"),
        (&[&own, &cookie], &form, "no token"),
        (&[&own, &cookie], &format!("{form}&token={}", "0".repeat(32)), "another token"),
        (&[&cookie], &with_token, "no origin"),
        (&["Origin: http://evil.example", &cookie], &with_token, "foreign origin"),
        (&["Origin: null", &cookie], &with_token, "hidden origin"),
        (&[&own, "Sec-Fetch-Site: cross-site", &cookie], &with_token, "another site"),
        (&[&own, "Cookie: beanpole_1=x; a"], &with_token, "another cookie"),
    ] {
        for path in ["/act", "/put", "/pause", "/rules", "/stop", "/logout"] {
            assert_eq!(ann.post_with(path, headers, form).status, 403, "{path}: {why}");
        }
    }
    assert!(
        server.connect().ask(&format!("peek {id}")).expect("it is served").starts_with("FOUND")
    );
    assert_eq!(ann.get("/log").status, 200, "the session goes on");
    assert!(ann.get("/log").body.contains("No changes yet"));
    assert_eq!(ann.post("/logout", "").status, 303);
    assert_eq!(ann.get("/log").status, 303, "the session has ended");
}

#[test]
fn a_wrong_password_takes_time() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (_server, port) = guarded(dir.path());
    let eve = Visitor { port, cookie: String::new(), token: String::new() };
    let start = now();
    let wrong = eve.post("/login", "name=eve&password=wrong");
    assert_eq!(wrong.status, 403);
    assert!((now() - start).as_millis() >= 500, "a guess is not free");
    assert!(!wrong.head.contains("set-cookie"), "{}", wrong.head);
}

#[test]
fn too_long_forms_and_addresses_are_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (_server, port) = guarded(dir.path());
    let ann = Visitor::new(port);
    let long = "x".repeat(100 << 10);
    assert_eq!(ann.post("/act", &format!("do=kick&tube={long}")).status, 403);
    let refused = send(port, format!("GET /search?contains={long} HTTP/1.1\r\n\r\n").as_bytes());
    assert_eq!(refused.status, 431);
    assert_eq!(ann.get("/tubes?pattern=%3Cscript%3E").status, 400);
    assert!(!ann.get("/tubes?pattern=%3Cscript%3E").body.contains("<script>"));
    assert_eq!(ann.get("/nothing").status, 404);
}

#[test]
fn settings_that_make_no_sense_are_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let empty = dir.path().join("empty");
    std::fs::write(&empty, "\n").expect("the directory is writable");
    let empty = empty.to_str().expect("it is ASCII");
    let missing = format!("{empty}.not");
    for (flags, words) in [
        (&["--console"][..], "console needs metrics"),
        (&["--metrics", "0", "--console", "--console-password", empty], "expected the password"),
        (&["--metrics", "0", "--console", "--console-password", &missing], &missing),
    ] {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        let ended = run_to_end(command.args(flags).arg("--check-config")).expect("it ends");
        assert_ne!(ended.code, Some(0), "{flags:?}");
        assert!(ended.stderr.contains(words), "{flags:?}: {}", ended.stderr);
        assert!(!ended.stderr.contains(PASSWORD));
    }
}
