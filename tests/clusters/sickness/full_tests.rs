//! One member's disk stays full through a burst that is larger than its memory. Once that is worked off, another is killed.

use std::time::Duration;

use super::shop::{Shop, default_options, fault_time};
use crate::support::{Client, Cluster, ClusterOptions, agent_before, left_out, now};

const BATCH_JOBS: usize = 100;
const BURST_BATCHES: usize = 180;
const BURST_JOB_BYTES: usize = 10_000;

/// Puts a batch of jobs, and returns their ids.
#[track_caller]
fn put(client: &mut Client, bytes: usize) -> Vec<String> {
    let put = format!("put 0 0 600 {bytes}\r\n{}\r\n", "x".repeat(bytes));
    client.send(put.repeat(BATCH_JOBS).as_bytes()).expect("the agent reads");
    let id = |reply: String| reply.strip_prefix("INSERTED ").expect(&reply).to_owned();
    (0..BATCH_JOBS).map(|_| id(client.reply_line().expect("the agent answers"))).collect()
}

#[track_caller]
fn finish(client: &mut Client, ids: &[String]) {
    let commands: String =
        ids.iter().map(|id| format!("reserve-job {id}\r\ndelete {id}\r\n")).collect();
    client.send(commands.as_bytes()).expect("the agent reads");
    for id in ids {
        let reply = client.reply_line().expect("the agent answers");
        assert!(reply.starts_with(&format!("RESERVED {id} ")), "{reply}");
        assert_eq!(client.reply_line().expect("the agent answers"), "DELETED");
    }
}

fn outlast(is_leader_full: bool) {
    let options = ClusterOptions {
        flags: vec!["--memory".to_owned(), "96M".to_owned()],
        disk_size: Some(2 << 30),
        memory_limit: Some(160 << 20),
        ..default_options()
    };
    let mut cluster = match Cluster::start_with(options) {
        Ok(cluster) => cluster,
        Err(why) => return left_out(&format!("the fault full-disk: {why}")),
    };
    let (agent, leader) = (agent_before(&cluster), cluster.leader());
    let full = if is_leader_full { leader } else { cluster.follower_beside(leader) };
    let (mut shop, mut client) = (Shop::open(&agent), agent.client());
    client.expect("use burst", "USING burst");
    let remaining = put(&mut client, 10);
    cluster.disk(full).and_then(|disk| disk.keep_full()).expect("it can be filled");
    shop.work(fault_time() / 20);
    let burst = Vec::from_iter((0..BURST_BATCHES).map(|_| put(&mut client, BURST_JOB_BYTES)));
    let tally = shop.work(fault_time());
    assert_eq!(tally.refused_puts, 0, "{}", cluster.logs());
    burst.iter().for_each(|ids| finish(&mut client, ids));
    let (leader, killed_at) = (cluster.leader(), now());
    cluster.kill(leader);
    cluster.wait_for("the full member to serve", Duration::from_secs(60), |it| it.serves(full));
    finish(&mut agent.client(), &remaining);
    let group = cluster.memory_group(full).ok();
    let (kills, peak) = (group.map(|it| it.oom_kills()), group.and_then(|it| it.peak_bytes()));
    println!(
        "a full member that has led: {is_leader_full}, {tally:?}, finished {:.1?} after the kill, OOM kills {kills:?}, peak with page cache {peak:?}",
        now() - killed_at
    );
    assert!(kills.unwrap_or(0) == 0 && cluster.is_running(full), "{}", cluster.logs());
}

#[test]
#[ignore = "release: sickness"]
fn workers_finish_beside_a_leader_whose_disk_has_filled() {
    outlast(true);
}

#[test]
#[ignore = "release: sickness"]
fn workers_finish_beside_a_follower_whose_disk_has_filled() {
    outlast(false);
}
