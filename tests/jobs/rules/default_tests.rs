//! Rules that hold without further options: inherited ones, an implied `overrun`, and `max_deliveries`.

use serde_json::{Value, json};

use super::{set, tube};
use crate::support::{Client, Cluster, agent_before, cluster_of, run_to_end, tube_command};

fn json(cluster: &Cluster, arguments: &[&str]) -> Value {
    serde_json::from_str(&tube(cluster, &[arguments, &["--json"]].concat())).expect("it is JSON")
}

/// Whether another worker gets a job of this tube, with a TTR of 1 s, while the first one is running it.
fn runs_twice(cluster: &Cluster, tube: &str) -> bool {
    let [mut first, mut second] = [(); 2].map(|()| cluster.client(0));
    for client in [&mut first, &mut second] {
        client.expect(&format!("watch {tube}"), "WATCHING 2");
    }
    first.expect_prefix(&format!("use {tube}"), "USING ");
    let put = first.put("0 0 1", b"slow").expect("a reply");
    let id = put.strip_prefix("INSERTED ").expect("it is accepted");
    first.expect_prefix("reserve", "RESERVED ");
    let is_delivered = second.ask("reserve-with-timeout 3").expect("a reply") != "TIMED_OUT";
    let holder: &mut Client = if is_delivered { &mut second } else { &mut first };
    holder.expect(&format!("delete {id}"), "DELETED");
    is_delivered
}

#[test]
fn a_limit_or_a_schedule_alone_keeps_a_slow_job_with_one_worker() {
    let cluster = cluster_of(1);
    set(&cluster, "limited", &["max_reserved=1"]);
    set(&cluster, "report", &["schedule=0 0 29 2 *"]);
    set(&cluster, "exempt", &["max_reserved=1", "overrun=off"]);
    set(&cluster, "shop.*", &["pool=shop"]);
    set(&cluster, "shop", &["max_reserved=9"]);
    let found = ["limited", "report", "shop.a", "exempt"].map(|tube| runs_twice(&cluster, tube));
    assert_eq!(found, [false, false, false, true]);
    assert!(tube(&cluster, &["show", "limited"]).contains("10m (implied)"));
    let changed =
        run_to_end(&mut tube_command(&cluster.data(0), &["set", "exempt", "max_reserved=2"]))
            .unwrap();
    assert!(changed.stderr.contains("overrun is off"), "{}", changed.stderr);
}

#[test]
fn a_tube_with_a_rule_of_its_own_keeps_those_of_a_wildcard_and_follows_their_changes() {
    let mut cluster = cluster_of(1);
    set(&cluster, "*", &["max_failures=5", "overrun=10m", "max_jobs=1000"]);
    let shown = tube(&cluster, &["set", "mail", "rate=100/s", "max_failures=off"]);
    let rows: Vec<Vec<_>> = shown.lines().map(|it| it.split_whitespace().collect()).collect();
    let expected = [
        ["mail", "max_failures", "off"],
        ["*", "max_jobs", "1000"],
        ["*", "overrun", "10m"],
        ["mail", "rate", "100/s"],
    ];
    assert_eq!(rows[2..], expected, "{shown}");
    assert!(!runs_twice(&cluster, "mail"));

    set(&cluster, "*", &["max_jobs=0"]);
    cluster.kill(0);
    cluster.restart(0);
    let values = &json(&cluster, &["show", "mail"])["rules"][0]["values"];
    assert_eq!(*values, json!({"max_jobs": "0", "overrun": "10m", "rate": "100/s"}));
    let mut producer = cluster.client(0);
    producer.expect("use mail", "USING mail");
    producer.expect("put 0 0 1 1\r\nx", "OUT_OF_MEMORY");
}

#[test]
fn a_job_that_is_released_each_time_fails_at_its_last_delivery_and_can_be_retried() {
    let cluster = cluster_of(1);
    set(&cluster, "*", &["max_failures=5", "dead_letter=failed", "max_deliveries=3"]);
    let agent = agent_before(&cluster);
    let mut worker = agent.client();
    worker.expect("put 0 0 60 3\r\nbad", "INSERTED 1");
    for _ in 0..2 {
        for _ in 0..3 {
            worker.expect_prefix("reserve-with-timeout 0", "RESERVED 1 ");
            worker.expect("release 1 0 0", "RELEASED");
        }
        worker.expect("reserve-with-timeout 0", "TIMED_OUT");
        let job = json(&cluster, &["failed", "--reason", "too-many-deliveries"])["jobs"][0].take();
        assert_eq!((&job["tube"], &job["failure"]["attempts"]), (&json!("failed"), &json!(3)));
        assert_eq!(tube(&cluster, &["retry", "default", "--yes"]), "jobs retried: 1\n");
    }
}
