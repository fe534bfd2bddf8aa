//! A member was away while the backlog has filled the disks, so its old state and the snapshot do not fit together.

use std::time::Duration;

use crate::support::{Client, Cluster, ClusterOptions, alone, cluster_options, left_out};

const DISK_BYTES: u64 = 256 << 20;
static BODY: [u8; 60_000] = [b'x'; 60_000];

/// The queue counts as full after so many refusals in a row, which take three seconds.
const REFUSALS: usize = 60;

/// Returns the ids of the accepted jobs.
fn put_until_full(client: &mut Client) -> Vec<String> {
    let (mut ids, mut refusals) = (Vec::new(), 0);
    while refusals < REFUSALS {
        let reply = client.put("0 0 1000", &BODY).expect("the quorum lasts");
        if let Some(id) = reply.strip_prefix("INSERTED ") {
            ids.push(id.to_owned());
            refusals = 0;
        } else {
            assert_eq!(reply, "OUT_OF_MEMORY");
            refusals += 1;
            std::thread::sleep(Duration::from_millis(50));
        }
    }
    ids
}

fn delete(client: &mut Client, ids: &[String]) {
    ids.iter().for_each(|id| client.expect(&format!("delete {id}"), "DELETED"));
}

#[test]
#[ignore = "release: draining"]
fn a_member_whose_old_state_leaves_no_space_for_the_snapshot_catches_up_and_votes() {
    let _alone = alone();
    let flags = vec!["--memory".to_owned(), "96M".to_owned()];
    let options = ClusterOptions { flags, disk_size: Some(DISK_BYTES), ..cluster_options() };
    let mut cluster = match Cluster::start_with(options) {
        Ok(cluster) => cluster,
        Err(why) => return left_out(&format!("the fault full-disk: {why}")),
    };
    let leader = cluster.leader();
    let away = cluster.follower_beside(leader);
    let (id, mut client) = (cluster.id(away), cluster.client(leader));
    let old = put_until_full(&mut client);
    cluster.wait_in_step();
    cluster.kill(away);
    delete(&mut client, &old);
    let new = put_until_full(&mut client);
    assert!(new.len() > old.len() / 2, "{} jobs after {}", new.len(), old.len());

    cluster.spawn(away);
    cluster.wait_for("it to catch up", Duration::from_secs(120), |it| it.in_step(3));
    assert!(cluster.log(away).contains("restarting to replace them"), "{}", cluster.log(away));
    assert_eq!(cluster.id(away), id);
    assert!(cluster.has_intact_files(away) && !cluster.data(away).join("outdated").exists());
    // Without the leader, each delete needs this member's vote and its log.
    cluster.kill(leader);
    cluster.wait_in_step_of(2);
    delete(&mut cluster.client(away), &new);
}

#[test]
#[ignore = "release: draining"]
fn a_small_snapshot_fits_into_the_space_that_a_member_owns() {
    let _alone = alone();
    let options = ClusterOptions { disk_size: Some(DISK_BYTES), ..cluster_options() };
    let mut cluster = match Cluster::start_with(options) {
        Ok(cluster) => cluster,
        Err(why) => return left_out(&format!("the fault full-disk: {why}")),
    };
    let leader = cluster.leader();
    let (away, mut client) = (cluster.follower_beside(leader), cluster.client(leader));
    cluster.kill(away);
    cluster.disk(away).unwrap().keep_full().unwrap();
    let ids = put_until_full(&mut client);
    delete(&mut client, &ids[7..]);
    cluster.spawn(away);
    cluster.wait_for("it to catch up", Duration::from_secs(60), |it| it.in_step(3));
    assert!(cluster.log(away).contains("checkpoint taken over"), "{}", cluster.log(away));
    cluster.kill(leader);
    cluster.wait_in_step_of(2);
    delete(&mut cluster.client(away), &ids[..7]);
}
