//! Rules and commands that once defeated their users.

use std::thread::sleep;
use std::time::Duration;

use crate::support::{Client, Machine, PATIENCE, Process, wait_until};

const PUT: &str = "put 0 0 1 1\r\nx";

fn client(member: &Machine) -> Client {
    Client::unix(&member.data().join("client.sock")).expect("it listens")
}

fn coalescing() -> (Machine, Process) {
    let (member, server) = Machine::created("");
    member.output("tube set default coalesce=true");
    (member, server)
}

#[test]
fn a_put_is_not_merged_into_a_job_that_has_outlasted_its_ttr() {
    let (member, _server) = coalescing();
    let (mut worker, mut producer) = (client(&member), client(&member));
    producer.expect(PUT, "INSERTED 1");
    worker.expect_prefix("reserve", "RESERVED 1");
    wait_until("the TTR expires", PATIENCE, || producer.ask("peek-ready").unwrap() != "NOT_FOUND");
    (0..2).for_each(|_| producer.expect(PUT, "INSERTED 2"));
    worker.expect("delete 1", "DELETED");
    worker.expect_prefix("reserve", "RESERVED 2");
}

#[test]
fn the_age_of_a_coalesced_job_counts_from_its_last_put() {
    let (member, _server) = coalescing();
    client(&member).expect(PUT, "INSERTED 1");
    sleep(Duration::from_millis(3100));
    client(&member).expect(PUT, "INSERTED 1");
    member.output("tube clear default --older-than 2s --yes");
    client(&member).expect_prefix("peek-ready", "FOUND 1");
}

#[test]
fn a_mistyped_pause_and_a_backoff_beyond_expiry_get_warnings() {
    let (member, _server) = Machine::created("");
    assert!(member.output("tube pause defualt").contains("no such tube yet"));
    assert!(!member.output("tube pause default").contains("no such tube"));
    let ended = member.run("tube set mail backoff=1h,1d expire=1h");
    assert!(ended.code == Some(0) && ended.stderr.contains("warning"), "{ended:?}");
}

#[test]
fn top_does_not_count_itself_as_a_worker() {
    let (member, _server) = Machine::created("");
    client(&member).expect(PUT, "INSERTED 1");
    let screen = member.log_in("--admin ops").output("top --once");
    let row = screen.lines().find(|it| it.starts_with("default")).unwrap();
    assert_eq!(row.split_whitespace().nth(5), Some("0"), "{screen}");
}
