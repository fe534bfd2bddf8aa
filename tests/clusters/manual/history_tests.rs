//! Tests the checks of a load: they must notice a job that is taken away.

use std::time::Duration;

use beanpole_testbed::clock::Moment;

use crate::support::{Load, PATIENCE, Server, Target, Traffic, Verdict, longest_gap};

#[test]
fn a_job_that_is_taken_from_a_load_is_missed() {
    let mut server = Server::with_flags(Target::Beanpole, &[]);
    let address = ([127, 0, 0, 1], server.port().expect("it listens on TCP")).into();
    let traffic = Traffic::start(&Load::on(vec![address]));
    traffic.wait_for_writes(100, PATIENCE).expect("it works");
    let mut thief = server.connect();
    for command in ["use tube-load", "watch tube-load", "ignore default"] {
        thief.ask(command).expect("a reply");
    }
    let reserved = thief.ask("reserve").expect("a reply");
    let id = reserved.split(' ').nth(1).expect("a job").to_owned();
    assert_eq!(thief.ask(&format!("delete {id}")).expect("a reply"), "DELETED");
    // The worker that waits for the job gets this one instead.
    assert!(thief.put("0 0 1000", b"another").expect("a reply").starts_with("INSERTED "));
    traffic.wait_for_writes(100, PATIENCE).expect("it works on");
    let history = traffic.finish(address).expect("it gets empty");
    let verdict = Verdict::of(&history);
    assert_eq!((verdict.broken.get("Q1"), verdict.troubles), (Some(&1), 0), "{verdict:#?}");
    let end = history.phases[0].at;
    let after = Moment(end.0 + 60_000_000_000);
    let gap = longest_gap(&history, Moment(0), after);
    assert!(gap >= Duration::from_secs(59), "both ends count: {gap:?}");
}
