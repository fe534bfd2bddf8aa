//! Interrupted changes of members. They can always be completed, and clients do not have to wait meanwhile.

use std::cell::Cell;
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{
    Cluster, PATIENCE, Relay, alone, cluster_command, cluster_of, now, wait_until,
};

/// The address of a member for others.
fn member_address(cluster: &Cluster, member: usize) -> SocketAddr {
    let mut address = cluster.address(member);
    address.set_port(11400);
    address
}

/// Runs a command at a member, without waiting for its end.
fn command(cluster: &Cluster, member: usize, words: &[&str]) -> thread::JoinHandle<(bool, String)> {
    let mut command = cluster_command(&cluster.data(member), words);
    thread::spawn(move || {
        let output = command.output().expect("the program runs");
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    })
}

fn put(cluster: &Cluster, member: usize) {
    let put = cluster.client(member).put("0 0 1000", &[b'x'; 60_000]);
    let put = put.expect("the member serves");
    assert!(put.starts_with("INSERTED "), "{put}\n{}", cluster.logs());
}

/// The members with a vote, according to this member, for each set of a joint configuration.
fn voters(cluster: &Cluster, member: usize) -> Value {
    let output = cluster_command(&cluster.data(member), &["status", "--json"]).output();
    let output = output.expect("the program runs").stdout;
    let status: Value = serde_json::from_slice(&output).expect("a line of JSON");
    status["voters"].clone()
}

#[test]
fn a_newcomer_votes_only_after_it_has_run_for_a_moment() {
    let mut cluster = cluster_of(1);
    let newcomer = cluster.newcomer();
    // The last time at which it had not greeted the leader, which precedes its first ping. A slow test only lengthens
    // the result.
    let outside = Cell::new(now());
    let asked = command(&cluster, 0, &["add", &member_address(&cluster, newcomer).to_string()]);
    wait_until("the vote", PATIENCE, || {
        let (at, status) = (now(), cluster.status(0).expect("the leader answers"));
        if status.members.get(1).is_none_or(|member| member.version.is_none()) {
            outside.set(at);
        }
        cluster.log(0).contains("changing the membership")
    });
    let probation = now() - outside.get();
    assert!(probation >= Duration::from_millis(180), "it voted after {probation:?}");
    assert!(asked.join().expect("it does not panic").0);
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_newcomer_that_loses_its_disk_while_it_joins_harms_nobody() {
    let _alone = alone();
    let mut cluster = cluster_of(1);
    for (id, way) in [(2, "add"), (4, "replace")] {
        let newcomer = cluster.newcomer();
        let address = member_address(&cluster, newcomer).to_string();
        let asked = command(&cluster, 0, &["add", &address]);
        let joins = format!("a member is joining member={id}");
        cluster.wait_for("the newcomer to join", PATIENCE, |it| it.log(0).contains(&joins));
        cluster.kill(newcomer);
        cluster.lose_disk(newcomer);
        put(&cluster, 0);
        let (is_done, said) = asked.join().expect("it does not panic");
        assert!(!is_done && said.contains("start it again"), "{said}");
        put(&cluster, 0);
        // The refusal says that the process has to be started again. After that, the request must succeed.
        cluster.spawn(newcomer);
        cluster.wait_for("it to wait", PATIENCE, |it| it.status(newcomer).is_ok());
        let done = match way {
            "add" => cluster.add(0, newcomer),
            _ => cluster.replace(0, id, newcomer),
        };
        done.unwrap_or_else(|why| panic!("{way}: {why}\n{}", cluster.logs()));
        // An operator who has missed the answer repeats the request.
        let removed = cluster.change(0, &json!({"do": "remove", "member": id}));
        removed.unwrap_or_else(|why| panic!("{way}: {why}\n{}", cluster.logs()));
    }
    assert_eq!(voters(&cluster, 0), json!([[1, 3, 5]]));
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_newcomer_gets_its_vote_after_the_whole_state() {
    let mut cluster = cluster_of(1);
    (0..10).for_each(|_| put(&cluster, 0));
    let newcomer = cluster.newcomer();
    let relay = Relay::to(member_address(&cluster, newcomer), 200_000);
    let asked = command(&cluster, 0, &["add", &relay.address.to_string()]);
    cluster.wait_for("some of the bytes to arrive", PATIENCE, |_| relay.is_shut());
    put(&cluster, 0);
    assert_eq!(voters(&cluster, 0), json!([[1]]));
    assert_eq!(cluster.can_stop(0), Ok(false), "the newcomer could not go on alone");
    relay.open();
    let (is_done, said) = asked.join().expect("it does not panic");
    assert!(is_done, "{said}\n{}", cluster.logs());
    assert_eq!(voters(&cluster, 0), json!([[1, 2]]));
}

#[test]
#[ignore = "long: .ci/run long"]
fn one_of_two_goes_on_alone_when_the_other_is_lost_for_good() {
    let mut cluster = cluster_of(1);
    let newcomer = cluster.newcomer();
    cluster.add(0, newcomer).unwrap_or_else(|why| panic!("add: {why}"));
    put(&cluster, newcomer);
    cluster.kill(newcomer);
    cluster.wait_for("the loss to be noticed", PATIENCE, |it| it.refuses(0));
    let reason = cluster.change(0, &json!({"do": "transfer", "to": null}));
    let reason = reason.expect_err("nobody could lead");
    assert!(reason.contains("`beanpole cluster remove 2` here"), "{reason}");
    let removed = cluster.change(0, &json!({"do": "remove", "member": 2}));
    removed.unwrap_or_else(|why| panic!("remove: {why}\n{}", cluster.logs()));
    cluster.client(0).expect("delete 1", "DELETED");
    // The lost member returns, and learns that it was removed.
    cluster.spawn(newcomer);
    let ended = cluster.wait_for_end(newcomer, PATIENCE);
    assert_eq!(ended.and_then(|it| it.code()), Some(78), "{}", cluster.log(newcomer));
}

#[test]
#[ignore = "long: .ci/run long"]
fn the_second_of_two_goes_on_alone_when_the_first_has_lost_its_disk() {
    let _alone = alone();
    let mut cluster = cluster_of(1);
    let second = cluster.newcomer();
    cluster.add(0, second).unwrap_or_else(|why| panic!("add: {why}"));
    put(&cluster, 0);
    cluster.kill(0);
    cluster.wait_for("the loss to be noticed", PATIENCE, |it| it.refuses(second));
    let remove = json!({"do": "remove", "member": 1});
    let reason = cluster.change(second, &remove).expect_err("the first could do the same");
    assert!(reason.contains("with an empty data directory at"), "{reason}");
    cluster.lose_disk(0);
    cluster.spawn(0);
    cluster.wait_for("it to wait", PATIENCE, |it| it.status(0).is_ok());
    cluster.replace(second, 1, 0).unwrap_or_else(|why| panic!("{why}\n{}", cluster.logs()));
    assert_eq!(voters(&cluster, second), json!([[2, 3]]));
    cluster.client(0).expect("delete 1", "DELETED");
}

#[test]
fn a_replacement_that_fails_after_a_forced_removal_reports_the_removal() {
    let mut cluster = cluster_of(2);
    let newcomer = cluster.newcomer();
    let address = member_address(&cluster, newcomer).to_string();
    cluster.kill(1);
    cluster.kill(newcomer);
    cluster.wait_for("the loss to be noticed", PATIENCE, |it| it.refuses(0));
    let (is_done, said) = command(&cluster, 0, &["replace", "2", &address]).join().unwrap();
    assert!(!is_done && said.contains("member 2 was permanently removed, but"), "{said}");
    assert_eq!(voters(&cluster, 0), json!([[1]]));
}

#[test]
fn a_replacement_can_be_requested_again_after_the_leader_has_failed() {
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let gone = cluster.follower_beside(leader);
    let other = 3 - leader - gone;
    let newcomer = cluster.newcomer();
    let (id, address) = (cluster.id(gone), member_address(&cluster, newcomer));
    let words = ["replace", &id.to_string(), &address.to_string()];
    let first = command(&cluster, other, &words);
    cluster.wait_for("the members to change", PATIENCE, |it| {
        it.log(leader).contains("changing the membership: the voters")
    });
    cluster.kill(leader);
    first.join().expect("it does not panic");
    put(&cluster, other);
    cluster.restart(leader);
    let (is_done, said) = command(&cluster, other, &words).join().expect("it does not panic");
    // The next leader may have given the new member its vote already.
    if said.contains(&format!("`beanpole cluster remove {id}")) && said.contains("` is enough") {
        let removed = cluster.change(other, &json!({"do": "remove", "member": id}));
        removed.unwrap_or_else(|why| panic!("{why}\n{}", cluster.logs()));
    } else {
        assert!(is_done, "{said}\n{}", cluster.logs());
    }
    let mut wanted = [leader, other, newcomer].map(|it| cluster.id(it));
    wanted.sort_unstable();
    assert_eq!(voters(&cluster, other), json!([wanted]));
}

#[test]
#[ignore = "long: .ci/run long"]
fn an_addition_a_removal_and_a_transfer_act_once_if_they_are_repeated_after_a_failover() {
    let mut cluster = cluster_of(3);
    let newcomer = cluster.newcomer();
    let address = member_address(&cluster, newcomer).to_string();
    println!("| Command | The result during the failover | The result of its repetition |");
    for (way, wanted) in [
        ("add", json!([[1, 2, 3, 4]])),
        ("remove", json!([[1, 2, 3]])),
        ("transfer", json!([[1, 2, 3]])),
    ] {
        // The newcomer may have won the last election. It would hand over before its removal, and then not be the one
        // that changes the membership.
        if cluster.leader() == newcomer {
            let handed_over = cluster.change(0, &json!({"do": "transfer", "to": 1}));
            handed_over.unwrap_or_else(|why| panic!("{why}\n{}", cluster.logs()));
        }
        let leader = cluster.leader();
        let other = (0..3).find(|it| *it != leader).expect("there is a follower");
        let argument = match way {
            "add" => address.clone(),
            "remove" => "4".to_owned(),
            _ => cluster.id(other).to_string(),
        };
        let (words, earlier) = ([way, &argument], cluster.log(leader).len());
        let first = command(&cluster, other, &words);
        // A transfer has no step that lasts long enough to wait for it.
        cluster.wait_for("the members to change", PATIENCE, |it| {
            way == "transfer"
                || it.log(leader)[earlier..].contains("changing the membership: the voters")
        });
        cluster.kill(leader);
        let (_, interrupted) = first.join().expect("it does not panic");
        cluster.restart(leader);
        put(&cluster, other);
        let (is_done, said) = command(&cluster, other, &words).join().expect("it does not panic");
        println!("| {way} | {} | {} |", interrupted.trim(), said.trim());
        assert!(is_done, "{way}: {said}\n{}", cluster.logs());
        assert_eq!(voters(&cluster, other), wanted, "{way}");
        if way == "remove" {
            cluster.kill(newcomer);
        }
        cluster.wait_in_step_of(if way == "add" { 4 } else { 3 });
        assert!(way != "transfer" || cluster.leader() == other);
    }
}
