//! Pools, holds and job times in the console, `top`, `tube list` and the metrics.

use std::path::Path;
use std::process::Command;

use super::form::Form;
use super::{Visitor, flags, put, start};
use crate::monitoring::metrics::{get, get_until};
use crate::support::{Client, Server, ServerOptions, Target, run_to_end, wait_for_log};

/// A server with the pool `orders`, whose tubes `orders.a` and `orders.b` have the jobs 1 to 4, and its worker.
fn pool(dir: &Path) -> (Server, Visitor, Client) {
    let options =
        ServerOptions { flags: flags(dir), data: Some(dir.join("data")), ..Default::default() };
    let (mut server, port) = start(options);
    let (ann, mut worker) = (Visitor::new(port), server.connect());
    assert_eq!(
        ann.post("/rules", "name=a&pattern=orders.*&pool=orders&max_reserved=1").status,
        303
    );
    for tube in ["orders.a", "orders.a", "orders.b", "orders.b"] {
        put(&mut server, tube, b"x").expect("it is served");
    }
    worker.ask("watch orders").expect("a reply");
    (server, ann, worker)
}

/// The output of a command, with single spaces.
fn output(dir: &Path, line: &str) -> String {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    let ended = run_to_end(command.args(line.split(' ')).arg("-b").arg(dir.join("data")));
    ended
        .expect("it ends")
        .stdout
        .split(' ')
        .filter(|it| !it.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

#[track_caller]
fn check(text: &str, present: &[&str], absent: &[&str]) {
    assert!(present.iter().all(|part| text.contains(part)), "{present:?}: {text}");
    assert!(!absent.iter().any(|part| text.contains(part)), "{absent:?}: {text}");
}

#[test]
fn a_pool_is_one_row_and_a_tube_that_waits_for_its_turn_is_no_problem() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, ann, mut worker) = pool(dir.path());
    check(&worker.ask("reserve").expect("a reply"), &["RESERVED 1 "], &[]);
    check(&ann.get("/tubes").body, &["pool of 2 tubes", "\"number\">3<"], &["orders.a"]);
    for page in
        ["/tubes?open=orders", "/tubes?pool=orders", "/tubes?pattern=orders.*", "/tube?name=orders"]
    {
        check(&ann.get(page).body, &["orders.b", "held by max_reserved"], &[]);
    }
    check(&ann.get("/tubes?pool=orders").body, &[], &["name=default"]);
    check(&output(dir.path(), "tube list"), &["orders.* orders max_reserved 2\n"], &[]);
    let shown = ["\norders [+2] 3 1 0 0 1 0 ", "\nheld back: orders.a (max_reserved)\n"];
    check(&output(dir.path(), "top --once --every 1"), &shown, &["orders.b", "nobody"]);

    put(&mut server, "forgotten", b"x").expect("it is served");
    let overview = wait_for_log(|| ann.get("/").body, "At the moment, no worker takes");
    check(
        &overview,
        &["in 1 tube.</span>\n<a href=\"/tube?name=forgotten"],
        &["no active workers"],
    );
    // Now both tubes are held, so it is the turn of neither.
    worker.ask("reserve").expect("a reply");
    check(&ann.get("/tube?name=orders").body, &["waiting for "], &[]);
    drop(worker);
    wait_for_log(|| ann.get("/").body, "no active workers");
}

#[test]
fn a_rate_is_set_in_the_form_and_reported_as_the_cause_of_a_backlog() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, ann, mut worker) = pool(dir.path());
    let form = Form::of(&ann.get("/tube?name=orders").body, "/rules")
        .with("rate", "1/h")
        .with("burst", "1");
    assert_eq!(ann.post("/rules", &form.to_string()).status, 303);
    worker.ask("reserve").expect("a reply");
    assert_eq!(worker.ask("delete 1").expect("a reply"), "DELETED");
    check(
        &ann.get("/tube?name=orders").body,
        &["held by rate", "<code>rate=1/h"],
        &["none recorded"],
    );
    check(&ann.get("/tube?name=orders.b").body, &["held by pool rate", "none recorded"], &[]);
    let series = [
        "tube_held{tube=\"orders.b\",rule=\"rate\"} 1\n",
        "pool_run_seconds_count{pool=\"orders\"} 1\n",
    ];
    check(&get(ann.port, "/metrics/tubes").body, &series, &[]);
    get_until(ann.port, "/metrics", |it| it.value("beanpole_backlog_rate_limited") == Some(1.0));
    put(&mut server, "forgotten", b"x").expect("it is served");
    get_until(ann.port, "/metrics", |it| it.value("beanpole_backlog_rate_limited") == Some(0.0));

    let rules = "name=a&pattern=a&pool=orders&weight=5&coalesce=true&backoff=9s&jitter=20%25";
    assert_eq!(ann.post("/rules", rules).status, 303);
    check(
        &ann.get("/tube?name=a").body,
        &["<code>weight=5", "<code>coalesce=true", "<code>jitter=20%"],
        &[],
    );
}

#[test]
fn the_times_of_a_tube_outlive_it() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (_server, ann, mut worker) = pool(dir.path());
    for command in ["reserve-job 1", "delete 1", "reserve-job 2", "delete 2"] {
        worker.ask(command).expect("a reply");
    }
    assert_eq!(worker.ask("stats-tube orders.a").expect("a reply"), "NOT_FOUND");
    check(&ann.get("/tube?name=orders.a").body, &["<small>longest "], &["none recorded"]);
    let series = [
        "tube_run_seconds_count{tube=\"orders.a\"} 2\n",
        "tube_wait_seconds_count{tube=\"orders.a\"}",
    ];
    check(&get(ann.port, "/metrics/tubes").body, &series, &["tube_held"]);
}

#[test]
fn an_overdue_job_shows_in_every_view() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (_server, ann, mut worker) = pool(dir.path());
    assert_eq!(ann.post("/rules", "name=default&pattern=default&overrun=1h").status, 303);
    worker.expect("put 0 0 1 1\r\nx", "INSERTED 5");
    worker.expect_prefix("reserve-job 5", "RESERVED");
    get_until(ann.port, "/metrics", |it| it.value("beanpole_jobs_overdue") == Some(1.0));
    check(&worker.ask("stats-job 5").expect("a reply"), &["state: reserved", "time-left: 0"], &[]);
    for (page, text) in
        [("/", "1 overdue job "), ("/workers", ">overdue<"), ("/job?id=5", ">overdue<")]
    {
        check(&ann.get(page).body, &[text], &[]);
    }
    for (line, text) in [
        ("tube workers", "5 (default, overdue)"),
        ("tube job 5", "0 s, overdue"),
        ("top --once --every 1", "overdue jobs: 1"),
    ] {
        check(&output(dir.path(), line), &[text], &[]);
    }
    worker.expect("delete 5", "DELETED");
    get_until(ann.port, "/metrics", |it| it.value("beanpole_jobs_overdue") == Some(0.0));
    check(&ann.get("/").body, &[], &["overdue"]);
}
