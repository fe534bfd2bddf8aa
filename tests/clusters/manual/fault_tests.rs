//! One member fails. Clients of the others may notice a pause, but no error.

use super::scene::{Keepers, under_load};
use crate::support::{
    Load, PATIENCE, Random, Work, alone, cluster_of, left_out, number_from_environment,
};

/// The leader is killed under load, while clients of the others hold jobs and wait.
#[test]
fn clients_of_others_do_not_notice_a_killed_leader() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let lost = cluster.leader();
    let others: Vec<usize> = (0..3).filter(|&member| member != lost).collect();
    let keepers = Keepers::at(&cluster, &others);
    let mut load = Load::on(cluster.addresses_without(lost));
    load.work = Work::PassOn { depth: 4 };
    let seed = number_from_environment("BEANPOLE_SEED").unwrap_or_else(Random::fresh_seed);
    let work = Work::OwnJobs { seed, is_forgetful: false };
    let own_jobs = Load { connections: 6, work, ..load.clone() };
    under_load(&mut cluster, &own_jobs, |cluster, _| {
        under_load(cluster, &load, |cluster, traffic| {
            cluster.kill(lost);
            let resumed = traffic.wait_for_writes(1, PATIENCE);
            resumed.unwrap_or_else(|why| panic!("after the kill: {why}"));
        });
        keepers.check(cluster, others[0]);
    });
}

#[test]
#[ignore = "release: long"]
fn a_hung_disk_is_a_pause_for_clients_of_others() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let follower = cluster.follower_beside(leader);
    for member in [follower, leader] {
        let others: Vec<usize> = (0..3).filter(|&other| other != member).collect();
        let keepers = Keepers::at(&cluster, &others);
        let load = Load::on(cluster.addresses_without(member));
        let mut is_left_out = None;
        under_load(&mut cluster, &load, |cluster, traffic| {
            is_left_out = cluster.hang(member).err();
            let resumed = traffic.wait_for_writes(200, PATIENCE);
            resumed.unwrap_or_else(|why| panic!("member {member} hangs: {why}"));
        });
        if let Some(why) = is_left_out {
            return left_out(&format!("a disk that hangs: {why}"));
        }
        keepers.check(&cluster, others[0]);
        cluster.heal();
        cluster.wait_in_step();
    }
}
