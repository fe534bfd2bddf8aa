//! Tests that this build continues a cluster that a release has formed from a declaration.

use std::fs;

use serde_json::{Value, json};

use super::hosts::{Agent, Members, PEERS, TURN_ADDRESS, server};
use super::{Left, left, take_turn};
use crate::support::{PATIENCE, wait_until};

#[test]
fn declared_members_keep_their_jobs_rules_agent_and_operator() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("declared") {
        let members = Members::start_with(&left, |at| member_line(&left, at));
        members.compare_answers(&left);
        let secret = left.home.path().join("declaration/app.secret");
        let access = format!("--peers {} --secret-file {}", PEERS.join(","), secret.display());
        Agent::start(&left, &access).expect_work();
    }
}

#[test]
fn an_emptied_peer_obtains_the_stored_keys_and_replaces_its_former_self() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("declared") {
        let mut members = Members::start_with(&left, |at| member_line(&left, at));
        let emptied = &members.machines[2];
        // Null while the member starts.
        let status = || -> Value {
            let ended = emptied.run("cluster status -b beanpole/member --json");
            serde_json::from_str(&ended.stdout).unwrap_or_default()
        };
        let before = status();
        members.servers[2].kill();
        fs::remove_dir_all(emptied.data()).expect("a member was there");
        members.servers[2] = emptied.spawn(&mut server(emptied, &member_line(&left, 2)));
        let kept = [1, 2, 3].into_iter().filter(|id| before["this_member"] != *id);
        let voters = json!([kept.chain([4]).collect::<Vec<_>>()]);
        wait_until("it has replaced itself", PATIENCE, || status()["voters"] == voters);
        let after = status();
        assert_eq!((&after["cluster"], &after["jobs"]), (&before["cluster"], &json!(3)));
    }
}

#[test]
fn declared_rules_keep_their_effects_and_the_shared_agent_starts_from_its_files() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("declared-rules") {
        let members = Members::start_with(&left, |at| member_line(&left, at));
        members.compare_answers(&left);
        let (_agent, mut worker) = members.shared_agent(0);
        worker.expect("use mail", "UNKNOWN_COMMAND");
        worker.expect("watch app", "WATCHING 2");
        worker.expect("reserve-with-timeout 0", "RESERVED 1 21\r\nput through the agent");
    }
}

pub(super) fn member_line(left: &Left, at: usize) -> String {
    let declaration = left.home.path().join("declaration/cluster.toml");
    format!("member --declaration {} --address {}", declaration.display(), PEERS[at])
}
