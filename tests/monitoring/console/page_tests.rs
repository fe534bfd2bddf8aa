//! What the pages about failed jobs, schedules, searches and members show and do.

use super::change_tests::{act, submit};
use super::{Visitor, flags, guarded, put};
use crate::monitoring::metrics::member_port;
use crate::support::{Cluster, ClusterOptions, cluster_options, wait_for_log};

#[test]
fn failed_jobs_are_retried_by_group_and_the_trash_stays_out_of_it() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let ann = Visitor::new(port);
    assert_eq!(ann.post("/rules", "name=a&pattern=*&max_failures=1&failed_to=failed").status, 303);
    let mut worker = server.connect();
    for tube in ["mail", "mail", "video", "video"] {
        let id = put(&mut server, tube, br#"{"class":"<b>Job","args":[]}"#).expect("it is served");
        assert!(worker.ask(&format!("reserve-job {id}")).expect("a reply").starts_with("RESERVED"));
    }
    assert_eq!(worker.ask("bury 4 0").expect("a reply"), "BURIED");
    drop(worker);
    let page = wait_for_log(|| ann.get("/failed").body, "Retry all 4");
    for page in [page, ann.get("/job?id=1").body, ann.get("/tube?name=failed").body] {
        assert!(page.contains("b&#62;Job") && !page.contains("<b>Job"), "{page}");
    }

    let tile = |count: u32| format!("<span>Buried</span><strong>{count}</strong>");
    wait_for_log(|| ann.get("/").body, &tile(1));
    act(&ann, "do=delete&job=2&job=4");
    assert!(ann.get("/").body.contains(&tile(0)));
    assert_eq!(ann.post("/retry", "").status, 400);
    let group = "tube=failed&origin=mail&reason=worker-disconnected";
    assert!(submit(&ann, "/retry", group).contains("Done: 1 job"));
    assert!(submit(&ann, "/retry", "scope=all").contains("Done: 1 job"));
    for (id, tube) in [(1, "mail"), (2, "trash.failed"), (3, "video"), (4, "trash.video")] {
        let stats = server.connect().ask(&format!("stats-job {id}")).expect("a reply");
        assert!(stats.contains(&format!("tube: \"{tube}\"\n")), "{stats}");
    }
    assert!(ann.get("/failed").body.contains("No job is buried or in a dead-letter tube."));
}

#[test]
fn run_now_puts_the_job_of_a_schedule() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let ann = Visitor::new(port);
    let rules = "schedule=@yearly&schedule_zone=Asia/Kolkata&schedule_body=weekly&schedule_ttr=5m";
    assert_eq!(ann.post("/rules", &format!("name=report&pattern=report&{rules}")).status, 303);
    let page = ann.get("/schedules").body;
    assert!(page.contains("-01-01 00:00 +05:30") && page.contains("none recorded"), "{page}");
    assert_eq!(ann.post("/run", "tube=other").status, 404);
    submit(&ann, "/run", "tube=report");
    let mut client = server.connect();
    assert_eq!(client.ask("peek 1").expect("a reply"), "FOUND 1 6\r\nweekly");
    assert!(client.ask("stats-job 1").expect("a reply").contains("ttr: 300\n"));
}

#[test]
fn a_search_marks_its_match_far_into_a_body() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let body = format!("{}before <i> after{}", "ä".repeat(500), "ü".repeat(500));
    put(&mut server, "mail", body.as_bytes()).expect("it is served");
    let page = Visitor::new(port).get("/search?contains=%3Ci%3E").body;
    assert!(page.contains("äbefore <mark>&#60;i&#62;</mark> afterü"), "{page}");
    assert!(!page.contains('\u{fffd}'), "{page}");
}

#[test]
fn a_follower_shows_the_memory_of_all_members_that_answer() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let flags = [flags(dir.path()), vec!["--memory=192M".to_owned()]].concat();
    let mut cluster =
        Cluster::start_with(ClusterOptions { flags, ..cluster_options() }).expect("it starts");
    let leader = cluster.leader();
    let ann = Visitor::new(member_port(&cluster, (leader + 1) % 3));
    let budgets =
        || format!("{} budgets\n", ann.get("/members").body.matches("of 192 MiB").count());
    wait_for_log(budgets, "3 budgets");
    cluster.kill((leader + 2) % 3);
    wait_for_log(budgets, "2 budgets");
}
