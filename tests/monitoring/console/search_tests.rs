//! Searches ignore case and outer spaces, and an action takes the jobs that a search has shown.

use super::change_tests::submit;
use super::{Form, Visitor, guarded, put};

#[test]
fn a_tube_is_found_by_a_part_of_its_name_in_any_case() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    for tube in ["mail", "mail.high", "Video"] {
        put(&mut server, tube, b"To: Anna@Example.com").expect("it is served");
    }
    let ann = Visitor::new(port);
    for (typed, tubes, jobs) in
        [("+mai+", 2, 2), ("MAIL", 2, 1), ("vid", 1, 1), ("v*O", 1, 1), ("x", 0, 0)]
    {
        let page = ann.get(&format!("/tubes?pattern={typed}")).body;
        assert!(page.contains(&format!(">{tubes} match<")), "{typed}: {page}");
        let page = ann.get(&format!("/search?tubes={typed}&contains=+anna@example.com+")).body;
        assert_eq!(page.matches("<mark>Anna@Example.com</mark>").count(), jobs, "{typed}: {page}");
    }
}

#[test]
fn a_retry_of_a_group_asks_first_and_keeps_to_the_search() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let (ann, mut worker) = (Visitor::new(port), server.connect());
    for body in ["Anna", "Bob", "anna"] {
        let id = put(&mut server, "mail", body.as_bytes()).expect("it is served");
        worker.expect_prefix(&format!("reserve-job {id}"), "RESERVED");
        worker.expect(&format!("bury {id} 0"), "BURIED");
    }
    let page = ann.get("/failed?contains=ANNA").body;
    assert!(
        page.contains(" s ago</span>") && page.contains(">127.0.0.1:"),
        "the time and the worker: {page}"
    );
    let link = page.split("\" aria-label=\"Retry jobs").next().and_then(|it| it.rsplit('"').next());
    let question = ann.get(&link.expect("a link").replace("&#38;", "&")).body;
    assert!(question.contains("Retry 2 failed jobs of mail"), "{question}");
    assert!(
        submit(&ann, "/retry", &Form::of(&question, "/retry").to_string()).contains("Done: 2 jobs")
    );
    worker.expect_prefix("use mail", "USING");
    worker.expect("peek-buried", "FOUND 2 3\r\nBob");
}
