//! Faults of the network between members, and of connections.

use std::time::Duration;

use beanpole_chaos::faults::{
    FaultError, Installed, Kind, Plan, Target, heal_all, install, patterns, recover,
};
use beanpole_testbed::Way;

use super::scene::{cluster_for, expect_service, hurt, only, suffer, suffer_in};
use crate::support::{
    Cluster, ClusterOptions, PATIENCE, Random, alone, cluster_of, cluster_options, now,
};

fn cabled() -> ClusterOptions {
    ClusterOptions { has_cables: true, ..cluster_options() }
}

/// Waits until another member than the one that is hurt leads.
fn expect_it_deposed(cluster: &mut Cluster, installed: &Installed) {
    let hurt = only(installed);
    cluster.wait_for("another leader", PATIENCE, |it| {
        it.leader_now().is_some_and(|leader| leader != hurt)
    });
}

#[test]
fn a_leader_that_hears_nobody_or_is_not_heard_is_deposed() {
    suffer(Kind::CutOneWay, Target::Leader, cabled(), expect_it_deposed);
}

#[test]
#[ignore = "release: long"]
fn a_leader_that_is_cut_off_is_deposed() {
    suffer(Kind::Isolate, Target::Leader, cabled(), |cluster, installed| {
        expect_it_deposed(cluster, installed);
        let hurt = only(installed);
        cluster.wait_for("it to refuse clients", PATIENCE, |it| it.refuses(hurt));
    });
}

#[test]
fn a_fault_names_the_two_members_that_do_not_hear_each_other() {
    suffer(Kind::CutTwoWays, Target::Follower, cabled(), |_, installed| {
        assert_eq!(installed.members.len(), 2, "{installed:?}");
    });
}

#[test]
fn a_leader_that_refuses_one_member_and_is_heard_by_another_goes_on_leading() {
    suffer(Kind::Refuse, Target::Leader, cabled(), |cluster, installed| {
        let leader = cluster.leader();
        let term = |cluster: &Cluster| cluster.status(leader).map(|it| it.term);
        let before = term(cluster);
        let refused = hurt(installed).into_iter().find(|member| *member != leader);
        let refused = refused.expect("two are hurt");
        cluster.wait_for("the other to refuse clients", PATIENCE, |it| it.refuses(refused));
        assert_eq!(term(cluster), before, "{}", cluster.logs());
    });
}

#[test]
#[ignore = "release: long"]
fn with_all_directions_cut_no_member_serves() {
    let all = patterns().pop().expect("there are 64").target;
    assert_eq!((patterns().len(), all), (64, Target::Ways(63)));
    suffer(Kind::CutPattern, all, cabled(), |cluster, installed| {
        assert_eq!(installed.members, [0, 1, 2]);
        cluster.wait_for("all to refuse clients", PATIENCE, |it| (0..3).all(|at| it.refuses(at)));
    });
}

#[test]
#[ignore = "release: long"]
fn a_distance_between_members_makes_puts_slower() {
    suffer(Kind::Delay, Target::All, cabled(), |cluster, installed| {
        let delay = installed.note.split(' ').next().and_then(|number| number.parse().ok());
        let delay = Duration::from_millis(delay.expect("the note begins with the delay"));
        // With the longest delays, an answer takes as long as an election, and there may be no leader.
        let Some(leader) = cluster.leader_now() else { return };
        let took = time_to_put(cluster, leader);
        assert!(took.is_none_or(|took| took >= delay * 2), "{took:?}: {}", installed.note);
    });
}

/// The latency of a put at a member, if it succeeds.
fn time_to_put(cluster: &Cluster, member: usize) -> Option<Duration> {
    let mut client = cluster.try_client(member).ok()?;
    let began = now();
    let put = client.put("0 0 60", b"x").ok()?;
    put.starts_with("INSERTED ").then(|| now() - began)
}

#[test]
#[ignore = "release: long"]
fn members_that_come_later_are_as_far_away_as_the_others() {
    let round_trip = Duration::from_millis(20);
    let distance = Way::of_round_trip(round_trip);
    let options = ClusterOptions { members: 1, distance, ..cabled() };
    let Some(mut cluster) = cluster_for(Kind::Delay, options) else { return };
    let newcomer = cluster.newcomer();
    cluster.add(0, newcomer).unwrap_or_else(|why| panic!("add: {why}\n{}", cluster.logs()));
    let leader = cluster.leader();
    let took = time_to_put(&cluster, leader).expect("the members serve");
    assert!(took >= round_trip, "{took:?}");
}

#[test]
#[ignore = "release: long"]
fn a_cluster_survives_packet_loss() {
    let _alone = alone();
    suffer(Kind::Loss, Target::All, cabled(), |cluster, _| {
        let leader = cluster.leader();
        let mut client = cluster.client(leader);
        let put = client.put("0 0 60", b"x");
        assert!(put.is_ok_and(|reply| reply.starts_with("INSERTED ")));
    });
}

#[test]
#[ignore = "release: long"]
fn connections_that_are_reset_end() {
    for options in [cluster_options(), cabled()] {
        let kind = Kind::Reset;
        let Some(mut cluster) = cluster_for(kind, options) else { return };
        let mut client = cluster.client(0);
        suffer_in(&mut cluster, Plan { kind, target: Target::One(0) }, |_, _| {
            assert!(client.is_closed_within(PATIENCE));
        });
    }
}

#[test]
#[ignore = "release: long"]
fn a_fault_that_the_cluster_cannot_have_is_refused() {
    let mut cluster = cluster_of(1);
    for kind in [Kind::Isolate, Kind::Delay, Kind::PowerLoss, Kind::OomKill, Kind::ClockJump] {
        let plan = Plan { kind, target: Target::One(0) };
        let refused = install(&plan, &mut cluster, &mut Random::new(1));
        assert!(matches!(refused, Err(FaultError::Missing(_))), "{kind}: {refused:?}");
    }
    expect_service(&mut cluster);
}

#[test]
#[ignore = "release: long"]
fn faults_that_overlap_are_taken_back_each_by_itself() {
    let Some(mut cluster) = cluster_for(Kind::Isolate, cabled()) else { return };
    let mut random = Random::new(1);
    let mut install = |cluster: &mut Cluster, kind, target| {
        let installed = install(&Plan { kind, target }, cluster, &mut random);
        installed.unwrap_or_else(|why| panic!("{kind}: {why}"))
    };
    let mut isolated = install(&mut cluster, Kind::Isolate, Target::One(0));
    let mut all = install(&mut cluster, Kind::CutPattern, Target::Ways(63));
    let mut killed = install(&mut cluster, Kind::Kill, Target::One(0));
    cluster.wait_for("all to refuse clients", PATIENCE, |it| (0..3).all(|at| it.refuses(at)));
    all.take_back(&mut cluster).unwrap_or_else(|why| panic!("{why}"));
    cluster.wait_for("two to serve", PATIENCE, |it| (1..3).all(|at| it.serves(at)));
    // The killed member is started, but still isolated.
    assert!(cluster.is_running(0) && !cluster.serves(0));
    for fault in [&mut killed, &mut isolated] {
        fault.take_back(&mut cluster).unwrap_or_else(|why| panic!("{why}"));
    }
    expect_service(&mut cluster);
}

#[test]
#[ignore = "release: long"]
fn faults_that_keep_each_other_from_healing_are_healed_together() {
    let _alone = alone();
    let Some(mut cluster) = cluster_for(Kind::Isolate, cabled()) else { return };
    let mut random = Random::new(1);
    let mut faults = Vec::new();
    // The member that was killed last is started first, but cannot serve before it is connected again. The
    // one with the flipped bit is down, and may refuse to start.
    for (kind, target) in [
        (Kind::FlipLog, Target::One(0)),
        (Kind::Isolate, Target::One(0)),
        (Kind::Kill, Target::Two),
        (Kind::Freeze, Target::All),
    ] {
        let installed = install(&Plan { kind, target }, &mut cluster, &mut random);
        faults.push(installed.unwrap_or_else(|why| panic!("{kind}: {why}")));
    }
    let hindered = Plan { kind: Kind::HungDisk, target: Target::All };
    let hindered = install(&hindered, &mut cluster, &mut random);
    assert!(matches!(hindered, Err(FaultError::Hindered(_))), "{hindered:?}");
    heal_all(&mut faults, &mut cluster).unwrap_or_else(|why| panic!("{why}"));
    expect_service(&mut cluster);
}

#[test]
#[ignore = "release: long"]
fn recover_undoes_faults_that_were_not_healed() {
    let Some(mut cluster) = cluster_for(Kind::Delay, cabled()) else { return };
    let mut random = Random::new(1);
    for (kind, target) in [
        (Kind::Delay, Target::All),
        (Kind::CutTwoWays, Target::One(0)),
        (Kind::Freeze, Target::One(1)),
        (Kind::Kill, Target::One(2)),
    ] {
        let installed = install(&Plan { kind, target }, &mut cluster, &mut random);
        drop(installed.unwrap_or_else(|why| panic!("{kind}: {why}")));
    }
    let twice = Plan { kind: Kind::Loss, target: Target::All };
    let refused = install(&twice, &mut cluster, &mut random);
    assert!(matches!(refused, Err(FaultError::Missing(_))), "{refused:?}");
    recover(&mut cluster).unwrap_or_else(|why| panic!("{why}"));
    expect_service(&mut cluster);
}
