//! All disks, or all links, become slow at once. Then the leader is killed.

use std::path::Path;
use std::time::Duration;

use beanpole_testbed::{BadDisk, Defect, Way};

use super::shop::{Shop, default_options, fault_time, term};
use crate::support::{Cluster, ClusterOptions, agent_before, left_out};

/// Returns the kinds of the problems that the status has shown before the kill.
fn bear(name: &str, mut cluster: Cluster, begin: impl FnOnce(&mut Cluster)) -> Vec<String> {
    let agent = agent_before(&cluster);
    let (mut shop, first_term) = (Shop::open(&agent), term(&cluster, 0));
    begin(&mut cluster);
    let tally = shop.work(fault_time());
    let elections = term(&cluster, 0) - first_term;
    println!("{name}: {tally:?}, {elections} elections");
    assert!(tally.refused_puts == 0 && elections <= 2, "{}", cluster.logs());
    let leader = cluster.leader();
    let problems = cluster.problems(leader).expect("it answers");
    cluster.kill(leader);
    println!("{name}, after the kill: {:?}", shop.work(Duration::ZERO));
    assert_eq!(shop.work(fault_time() / 10).refused_puts, 0, "{}", cluster.logs());
    problems.into_iter().map(|it| it.kind).collect()
}

fn bear_fsyncs_of(millis: u64) {
    let disk = BadDisk::build().expect("cc works");
    let environment = vec![("LD_PRELOAD".to_owned(), disk.library().display().to_string())];
    let cluster = Cluster::start_with(ClusterOptions { environment, ..default_options() })
        .expect("it starts");
    let begin = |_: &mut Cluster| {
        disk.begin(Defect::Slow(Duration::from_millis(millis)), Path::new("/"))
            .expect("it is ours");
    };
    assert_eq!(bear(&format!("fsyncs of {millis} ms"), cluster, begin), ["disk-slow"; 3]);
}

#[test]
#[ignore = "release: sickness"]
fn fsyncs_of_200_ms_get_no_put_refused() {
    bear_fsyncs_of(200);
}

#[test]
#[ignore = "release: sickness"]
fn fsyncs_of_500_ms_get_no_put_refused() {
    bear_fsyncs_of(500);
}

#[test]
#[ignore = "release: sickness"]
fn fsyncs_of_a_second_get_no_put_refused() {
    bear_fsyncs_of(1_000);
}

/// The agent is as far from the members as they are from each other.
#[test]
#[ignore = "release: sickness"]
fn round_trips_of_300_ms_get_no_put_refused() {
    let distance = Way::of_round_trip(Duration::from_millis(1));
    let cluster = match Cluster::start_with(ClusterOptions {
        has_cables: true,
        distance,
        ..default_options()
    }) {
        Ok(cluster) => cluster,
        Err(why) => return left_out(&format!("a slow network: {why}")),
    };
    let begin = |cluster: &mut Cluster| {
        cluster.move_clients_away().expect("it has a distance");
        cluster
            .worsen(&[0, 1, 2], Way::of_round_trip(Duration::from_millis(299)))
            .expect("it has a switch");
    };
    assert_eq!(bear("round trips of 300 ms", cluster, begin), [""; 0]);
}
