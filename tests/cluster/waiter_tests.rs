//! Workers that waited at a killed member get no jobs. Frameworks count each reservation as an attempt.

use super::scene::lead;
use crate::support::{Cluster, ClusterOptions, PATIENCE, alone, cluster_options};

fn expect_no_delivery_after_killing(victim: usize) {
    let _alone = alone();
    // So that missing pings cannot be what protects the job.
    let settings = vec!["silent_after_ms = 1500".to_owned()];
    let mut cluster = Cluster::start_with(ClusterOptions { settings, ..cluster_options() })
        .expect("the cluster starts");
    lead(&mut cluster, 0);
    let (mut worker, mut producer) = (cluster.client(victim), cluster.client(1));
    worker.send(b"reserve\r\n").expect("the member answers");
    cluster.wait_for("the worker to wait", PATIENCE, |_| {
        producer
            .ask("stats-tube default")
            .expect("the member answers")
            .contains("current-waiting: 1\n")
    });
    cluster.kill(victim);
    if victim != 0 {
        // A round trip through the leader, which has then read the ends of the links.
        producer.ask("stats-job 1").expect("the member answers");
    }
    assert_eq!(producer.put("0 0 60", b"x").expect("the member answers"), "INSERTED 1");
    let stats = producer.ask("stats-job 1").expect("the member answers");
    assert!(stats.contains("state: ready\n") && stats.contains("reserves: 0\n"), "{stats}");
}

#[test]
fn waiters_at_a_killed_follower_are_skipped_at_once() {
    expect_no_delivery_after_killing(2);
}

#[test]
fn waiters_at_a_killed_leader_are_skipped_from_the_first_entry_of_the_next() {
    expect_no_delivery_after_killing(0);
}
