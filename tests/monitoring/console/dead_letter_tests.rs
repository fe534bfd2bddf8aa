//! Dead letters are reported as failed jobs, and nowhere as a backlog without workers.

use std::process::Command;

use super::{Visitor, flags, put, start};
use crate::monitoring::metrics::{get, get_until};
use crate::support::{ServerOptions, Target, run_to_end, wait_for_log};

#[test]
fn dead_letters_are_no_backlog_in_top_the_overview_and_the_metrics() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let data = dir.path().join("data");
    let options =
        ServerOptions { flags: flags(dir.path()), data: Some(data.clone()), ..Default::default() };
    let (mut server, port) = start(options);
    let ann = Visitor::new(port);
    assert_eq!(ann.post("/rules", "name=a&pattern=*&max_failures=1&failed_to=failed").status, 303);
    put(&mut server, "trash.mail", b"x").expect("it is served");
    let id = put(&mut server, "mail", br#"{"class":"App\\Mail"}"#).expect("it is served");
    server.connect().ask(&format!("reserve-job {id}")).expect("a reply");
    wait_for_log(|| ann.get("/failed").body, "Retry all");

    let mut top = Command::new(Target::Beanpole.program().expect("it was built"));
    let top = run_to_end(top.args(["top", "--once", "--every", "1", "-b"]).arg(data));
    let top = top.expect("it ends").stdout;
    assert!(!top.contains("jobs are ready"), "{top}");
    assert!(top.contains("\nfailed jobs in dead-letter tubes: 1\n"), "{top}");

    let dead = "beanpole_jobs_dead_lettered{state=\"ready\"} 1\n";
    let metrics = get_until(port, "/metrics", |it| it.body.contains(dead)).body;
    assert!(metrics.contains("beanpole_jobs_backlog{state=\"ready\"} 0\n"), "{metrics}");
    let tubes = get(port, "/metrics/tubes").body;
    for line in ["{tube=\"failed\"} 1\n", "{tube=\"default\"} 0\n"] {
        assert!(tubes.contains(&format!("beanpole_tube_dead_letter{line}")), "{tubes}");
    }

    let overview = ann.get("/").body;
    for part in ["<span>Ready</span><strong>0</strong>", "1 failed job in dead-letter tubes."] {
        assert!(overview.contains(part), "{part}: {overview}");
    }
    assert!(!overview.contains("Waits of the next jobs"), "{overview}");
    let found = ann.get("/search?contains=App%5CMail").body;
    assert!(found.contains(r"<mark>App\\Mail</mark>"), "{found}");
}
