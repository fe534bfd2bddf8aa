//! The leader loses some of its packets, while others pass.

use std::thread;
use std::time::Duration;

use beanpole_link::Purpose;
use beanpole_testbed::Way;

use super::shop::{Shop, default_options, fault_time, term};
use crate::support::{Cluster, ClusterOptions, agent_before, left_out};

const PUT_LIMIT: Duration = Duration::from_secs(5);

/// The fault also lies between the agent and the leader. Returns the advice of the status.
fn lose(name: &str, way: Way) -> Option<String> {
    let distance = Way::of_round_trip(Duration::from_millis(1));
    let started =
        Cluster::start_with(ClusterOptions { has_cables: true, distance, ..default_options() });
    let mut cluster =
        started.inspect_err(|why| left_out(&format!("a slow network: {why}"))).ok()?;
    cluster.move_clients_away().expect("it has a distance");
    let agent = agent_before(&cluster);
    let (mut shop, sick) = (Shop::open(&agent), cluster.leader());
    let other = cluster.follower_beside(sick);
    let first_term = term(&cluster, other);
    cluster.worsen(&[sick], way).expect("it has a switch");
    let tally = shop.work(fault_time());
    let elections = term(&cluster, other) - first_term;
    let problems = cluster.problems(other).expect("it answers");
    println!("the leader loses {name}: {tally:?}, {elections} elections, {problems:?}");
    assert!(
        tally.longest_put <= PUT_LIMIT && tally.refused_puts == 0 && elections <= 2,
        "{}",
        cluster.logs()
    );
    Some(problems.into_iter().map(|it| it.fix).collect())
}

#[test]
#[ignore = "release: sickness"]
fn puts_go_on_when_the_leader_loses_large_packets() {
    let advice = lose("large packets", Way { packet_bytes_max: Some(1_400), ..Way::default() });
    assert!(advice.is_none_or(|it| it.contains("MTU") && !it.contains("start that member")));
}

#[test]
#[ignore = "release: sickness"]
fn puts_go_on_when_the_leader_loses_one_kind_of_link() {
    thread::scope(|scope| {
        for kind in [Purpose::Append, Purpose::Heartbeat, Purpose::Ops, Purpose::Control] {
            scope.spawn(move || {
                let advice = lose(
                    &format!("its links for {kind:?}"),
                    Way { lost_links: Some(kind as u8), ..Way::default() },
                );
                assert!(advice.is_none_or(|it| !it.contains("start that member")), "{kind:?}");
            });
        }
    });
}
