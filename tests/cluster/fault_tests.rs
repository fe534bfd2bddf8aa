//! One member fails. Clients of the others may notice a pause, but no error.

use std::time::Duration;

use super::scene::{Keepers, under_load};
use crate::support::{
    Cluster, Load, PATIENCE, Random, Work, alone, cluster_of, left_out, number_from_environment,
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Role {
    Leader,
    Follower,
}

#[test]
fn clients_of_others_do_not_notice_a_killed_leader() {
    lose(Role::Leader, |cluster, member| cluster.kill(member));
}

#[test]
#[ignore = "long: .ci/run long"]
fn clients_of_others_do_not_notice_a_killed_follower() {
    lose(Role::Follower, |cluster, member| cluster.kill(member));
}

#[test]
#[ignore = "long: .ci/run long"]
fn clients_of_others_do_not_notice_a_frozen_leader() {
    lose(Role::Leader, |cluster, member| cluster.freeze(member));
}

#[test]
#[ignore = "long: .ci/run long"]
fn clients_of_others_do_not_notice_a_frozen_follower() {
    lose(Role::Follower, |cluster, member| cluster.freeze(member));
}

/// Installs a fault in the member with this role, under load, while clients of the others hold jobs and wait.
fn lose(role: Role, fault: impl Fn(&mut Cluster, usize)) {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let lost = match role {
        Role::Leader => leader,
        Role::Follower => cluster.follower_beside(leader),
    };
    let others: Vec<usize> = (0..3).filter(|&member| member != lost).collect();
    let keepers = Keepers::at(&cluster, &others);
    let mut load = Load::on(cluster.addresses_without(lost));
    load.work = Work::PassOn { depth: 4 };
    let seed = number_from_environment("BEANPOLE_SEED").unwrap_or_else(Random::fresh_seed);
    let work = Work::OwnJobs { seed, is_forgetful: false };
    let own_jobs = Load { connections: 6, work, ..load.clone() };
    under_load(&mut cluster, &own_jobs, |cluster, _| {
        under_load(cluster, &load, |cluster, traffic| {
            fault(cluster, lost);
            let resumed = traffic.wait_for_writes(1, PATIENCE);
            resumed.unwrap_or_else(|why| panic!("the {role:?}: {why}"));
        });
        keepers.check(cluster, others[0]);
    });
}

#[test]
#[ignore = "long: .ci/run long"]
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

#[test]
#[ignore = "long: .ci/run long"]
fn a_follower_whose_disk_stays_hung_sends_its_workers_away() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let follower = cluster.follower_beside(leader);
    let (mut waiting, mut healthy) = (cluster.client(follower), cluster.client(leader));
    waiting.expect("watch cron", "WATCHING 2");
    waiting.expect("ignore default", "WATCHING 1");
    waiting.send(b"reserve\r\n").expect("the member reads");
    assert!(waiting.is_silent_for(Duration::from_millis(200)));
    if let Err(why) = cluster.hang(follower) {
        return left_out(&format!("a disk that hangs: {why}"));
    }
    healthy.put("0 0 60", b"other").expect("two members are a quorum");
    assert!(waiting.is_closed_within(PATIENCE), "{}", cluster.logs());
    assert_eq!(cluster.status(follower).expect("it answers").phase, "stuck");
    for command in ["use cron", "watch cron", "ignore default"] {
        healthy.ask(command).expect("the leader answers");
    }
    healthy.put("0 0 60", b"run").expect("the leader answers");
    healthy.expect_prefix("reserve-with-timeout 5", "RESERVED");
    cluster.heal();
    cluster.wait_in_step();
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_rolling_restart_is_not_noticed_by_clients_of_other_members() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    for member in 0..3 {
        let others: Vec<usize> = (0..3).filter(|&other| other != member).collect();
        let keepers = Keepers::at(&cluster, &others);
        let load = Load::on(cluster.addresses_without(member));
        under_load(&mut cluster, &load, |cluster, _| {
            assert_eq!(cluster.terminate(member).code(), Some(0), "{}", cluster.logs());
            cluster.restart(member);
            cluster.wait_in_step();
        });
        keepers.check(&cluster, member);
    }
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_member_that_stops_answers_accepted_commands() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let mut client = cluster.client(leader);
    let mut commands = Vec::new();
    for _ in 0..100 {
        commands.extend_from_slice(b"put 0 0 1000 1\r\nx\r\n");
    }
    client.send(&commands).expect("the member serves");
    // After the first reply, the member has accepted the commands.
    let mut answered = usize::from(client.reply(PATIENCE).is_some());
    cluster.terminate(leader);
    while client.reply(Duration::from_millis(200)).is_some() {
        answered += 1;
    }
    let mut other = cluster.client((leader + 1) % 3);
    let stats = other.ask("stats").expect("the member serves");
    let ready = stats.lines().find_map(|line| line.strip_prefix("current-jobs-ready: "));
    let ready: usize = ready.and_then(|count| count.parse().ok()).expect("a count");
    assert_eq!(ready, answered, "jobs beside answers; {stats}");
    other.expect("delete 1", "DELETED");
}
