//! Tests that this build works with the keys that a release has rotated, and with its backup of them.

use std::fs;

use super::hosts::{Agent, Members, PEERS, TURN_ADDRESS, machine, restore_line, server};
use super::{left, take_turn};
use crate::support::{Machine, wait_for_log};

#[test]
fn a_rotated_cluster_serves_its_hosts_and_the_one_that_was_left_behind_follows() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("rotated") {
        let (members, late) = (Members::start(&left), machine(&left, "other"));
        let key = members.machines[0].output("cluster recovery-key -b beanpole/member");
        assert_eq!(key.trim(), left.answers().secret("recovery key"));
        members.compare_answers(&left);
        Agent::start(&left, "").expect_work();

        let read = |path| fs::read_to_string(path).expect("the host has a CA");
        let current = read(members.machines[0].data().join("credentials/ca.pem"));
        let trusted = || read(late.path("beanpole/profiles/default/ca.pem"));
        assert_ne!(trusted(), current);
        late.output("cluster status --profile default");
        assert_eq!(trusted(), current);
    }
}

#[test]
fn a_backup_and_its_recovery_key_serve_the_same_agent_and_operator_again() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("rotated") {
        let (heir, answers) = (Machine::new(), left.answers());
        let line =
            |key| restore_line(&left.home.path().join("backup"), answers.secret(key), PEERS[0]);
        let refused = heir.run(&line("old recovery key"));
        assert!(refused.code == Some(1) && refused.stderr.contains("recovery key"), "{refused:?}");

        let _server = heir.spawn(&mut server(&heir, &line("recovery key")));
        wait_for_log(|| heir.log(), crate::support::CREATED);
        Agent::start(&left, "").expect_work();
        let tokens = machine(&left, "operator").output("token list --profile default");
        assert!(tokens.contains("late-shop") && !tokens.contains("late-revoked"), "{tokens}");
    }
}
