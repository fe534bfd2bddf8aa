//! The Failed page: order, search, deletion, and the question before all jobs are retried.

use super::change_tests::{act, submit};
use super::{Visitor, guarded, put};
use crate::support::{Client, Server, wait_for_log};

/// Puts Laravel jobs into a tube, and returns the worker that has reserved them.
fn reserved(server: &mut Server, tube: &str, count: usize) -> Client {
    let mut worker = server.connect();
    for number in 0..count {
        let command = format!(r#"O:4:"Ship":1:{{s:2:"to";s:6:"<i>{number:03}";}}"#);
        let body =
            serde_json::json!({"uuid": "u", "displayName": "Ship", "data": {"command": command}});
        let id = put(server, tube, body.to_string().as_bytes()).expect("it is served");
        worker.ask(&format!("reserve-job {id}")).expect("a reply");
    }
    worker
}

fn ids(page: &str) -> Vec<u64> {
    page.split("href=\"/job?id=").filter_map(|rest| rest.split('"').next()?.parse().ok()).collect()
}

#[test]
fn failed_jobs_are_listed_newest_first_with_their_arguments_and_searched() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let ann = Visitor::new(port);
    assert_eq!(ann.post("/rules", "name=a&pattern=*&max_failures=1&failed_to=failed").status, 303);
    let late = reserved(&mut server, "mail", 1);
    drop(reserved(&mut server, "mail", 102));
    wait_for_log(|| ann.get("/failed").body.replace(">0 s ago", ""), " s ago");
    drop(late);
    let page = wait_for_log(|| ann.get("/failed").body, "Retry all 103");
    assert_eq!(ids(&page)[..3], [1, 103, 102]);
    assert!(page.contains("Ship</b> to: &#34;&#60;i&#62;101") && !page.contains("uuid"), "{page}");
    assert!(page.contains(" UTC\">"), "{page}");
    let next = page.split("\" rel=\"next\"").next().and_then(|it| it.rsplit('"').next());
    assert_eq!(ids(&ann.get(&next.expect("a link").replace("&#38;", "&")).body), [4, 3, 2]);

    let found = ann.get("/failed?contains=%3E05").body;
    assert_eq!(ids(&found), (52..62).rev().collect::<Vec<_>>());
    assert!(found.contains("to: &#34;&#60;i<mark>&#62;05</mark>9"), "{found}");
    assert!(ann.get("/job?id=1").body.contains("<dt>to</dt><dd>&#34;&#60;i&#62;000&#34;</dd>"));
    let refused = ann.get("/failed?order=newest&after=x").body;
    assert!(refused.contains("In queue order") && ids(&refused).len() == 100, "{refused}");
}

#[test]
fn a_group_is_deleted_alone_and_a_retry_can_spare_buried_jobs() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let ann = Visitor::new(port);
    assert_eq!(ann.post("/rules", "name=a&pattern=*&max_failures=1&failed_to=failed").status, 303);
    assert_eq!(reserved(&mut server, "video", 3).ask("bury 1 0").expect("a reply"), "BURIED");
    drop(reserved(&mut server, "mail", 120));
    wait_for_log(|| ann.get("/failed").body, "href=\"/retry\">Retry all 123");

    let group = "do=delete&scope=failed&tube=failed&origin=mail&reason=worker-disconnected";
    assert!(
        ann.get(&format!("/act?{group}")).body.contains("Delete 120 failed jobs of mail in failed")
    );
    assert!(act(&ann, group).contains("Done: 120 jobs"));
    assert!(act(&ann, group).contains("Done: 0 jobs"));
    assert!(ann.get("/tube?name=trash.failed").body.contains("ready <b>120</b>"));

    let question = ann.get("/retry").body;
    assert!(
        question.contains("Retry 3 failed jobs?") && question.contains("includes 1 job "),
        "{question}"
    );
    assert!(submit(&ann, "/retry", "scope=recorded").contains("Done: 2 jobs"));
    assert_eq!(ids(&ann.get("/failed").body), [1]);
}
