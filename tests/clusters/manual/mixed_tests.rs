//! Members of different builds work together: one runs `BEANPOLE_PROGRAM`, and two run the build of the tests.
//! `.ci/run arm64` mixes two architectures like this.

use super::scene::{lead, under_load};
use crate::support::{
    Client, Cluster, ClusterOptions, Load, PATIENCE, alone, cluster_options, now, wait_for_log,
};

/// The members with the build under test, with the other build, and the one whose death causes each failover.
const TESTED: usize = 0;
const OTHER: usize = 1;
const DYING: usize = 2;

/// The puts that are sent at once.
const BATCH_JOBS: usize = 300;

#[test]
#[ignore = "release: variants"]
fn each_of_two_builds_takes_over_and_sends_a_snapshot_to_the_other() {
    let _alone = alone();
    let flags = ["--checkpoint-ops-max", "1000"].map(str::to_owned).to_vec();
    let own_build = ClusterOptions::of(env!("CARGO_BIN_EXE_beanpole").into());
    let mut cluster = Cluster::start_with(ClusterOptions { flags, ..own_build })
        .expect("nothing special is asked for");
    cluster.kill(TESTED);
    cluster.set_program(TESTED, &cluster_options().program);
    cluster.restart(TESTED);
    take_over(&mut cluster, TESTED, OTHER);
    take_over(&mut cluster, OTHER, TESTED);
}

/// Only `successor` can win the election, because `lagging` has missed the writes.
fn take_over(cluster: &mut Cluster, successor: usize, lagging: usize) {
    cluster.wait_in_step();
    lead(cluster, DYING);
    cluster.kill(lagging);
    let jobs = put_until_purged(&mut cluster.client(successor));
    cluster.kill(DYING);
    cluster.restart(lagging);
    wait_for_log(|| cluster.log(successor), "the snapshot is installed");
    cluster.wait_serving(lagging);
    assert_eq!(cluster.leader(), successor, "{}", cluster.logs());
    let mut reader = cluster.client(lagging);
    for (id, body) in jobs {
        reader.expect(&format!("peek {id}"), &format!("FOUND {id} {}\r\n{body}", body.len()));
        reader.expect(&format!("delete {id}"), "DELETED");
    }
    let load = Load::on(cluster.addresses_without(DYING));
    under_load(cluster, &load, |cluster, _| cluster.restart(DYING));
}

/// Writes until the member has purged its current log segment. Returns the ids and bodies of the jobs that remain.
fn put_until_purged(client: &mut Client) -> Vec<(String, String)> {
    let (current, deadline) = (segment(client, "current"), now() + PATIENCE * 4);
    let mut kept = Vec::new();
    while segment(client, "oldest") <= current {
        assert!(now() < deadline, "the member does not purge its log");
        let body = format!("{:0>2000}", kept.len());
        let put = format!("put 0 0 60 {}\r\n{body}\r\n", body.len());
        client.send(put.repeat(BATCH_JOBS).as_bytes()).expect("it reads");
        let mut next_id = || client.reply_line().expect("a reply").replace("INSERTED ", "");
        kept.push((next_id(), body));
        let deletes: String =
            (1..BATCH_JOBS).map(|_| format!("delete {}\r\n", next_id())).collect();
        client.send(deletes.as_bytes()).expect("it reads");
        (1..BATCH_JOBS).for_each(|_| assert_eq!(client.reply_line().expect("a reply"), "DELETED"));
    }
    kept
}

fn segment(client: &mut Client, which: &str) -> u64 {
    let (stats, key) = (client.ask("stats").expect("a reply"), format!("binlog-{which}-index: "));
    let number = stats.lines().find_map(|line| line.strip_prefix(&key)?.parse().ok());
    number.unwrap_or_else(|| panic!("no {key} in {stats}"))
}
