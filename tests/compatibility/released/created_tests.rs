//! Tests that this build works with the files that a release's `cluster create`, `join`, `agent --join` and
//! `login` have written.

use super::hosts::{Agent, Members, PEERS, TURN_ADDRESS, machine, restore_line, server};
use super::{left, take_turn};
use crate::support::{Machine, wait_for_log};

#[test]
fn members_rise_to_the_newest_level_and_the_profile_finds_everything() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("created") {
        Members::start(&left).compare_answers(&left);
    }
}

#[test]
fn an_agent_starts_with_its_stored_files_and_keeps_its_permissions() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("created") {
        let _members = Members::start(&left);
        Agent::start(&left, "").expect_work();
    }
}

#[test]
fn an_open_invitation_admits_a_new_member_with_the_stored_ca() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("created") {
        let (members, newcomer) = (Members::start(&left), Machine::new());
        let line = format!("join {}", left.answers().secret("member invitation"));
        let _server = newcomer.spawn(&mut server(&newcomer, &newcomer.on_loopback(&line)));
        wait_for_log(|| newcomer.log(), "This host is member 4");
        let jobs = |it: &Machine| it.json("cluster status -b beanpole/member")["jobs"].as_u64();
        let stored = jobs(&members.machines[0]);
        assert!(stored > Some(0), "{stored:?}");
        assert_eq!(jobs(&newcomer), stored);
    }
}

#[test]
fn an_upgraded_cluster_has_a_recovery_key_and_survives_its_loss() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("created") {
        let (members, heir) = (Members::start(&left), Machine::new());
        let (agent, operator) = (Agent::start(&left, ""), machine(&left, "operator"));
        let key = operator.output("cluster recovery-key --profile default");
        for member in &members.machines {
            assert_eq!(member.output("cluster recovery-key -b beanpole/member"), key);
        }
        let status = || operator.json("cluster status --profile default");
        let before = status();
        operator.output("backup --to backup --profile default");
        drop(members);

        let line = restore_line(&operator.path("backup"), key.trim(), PEERS[1]);
        let _server = heir.spawn(&mut server(&heir, &line));
        wait_for_log(|| heir.log(), crate::support::CREATED);
        let mut client = agent.connect();
        client.expect("watch app", "WATCHING 2");
        let reserved = client.ask("reserve-with-timeout 0").expect("the agent answers");
        assert!(reserved.ends_with("put through the agent"), "{reserved}");
        assert_ne!(status()["cluster"], before["cluster"]);
    }
}

#[test]
fn a_backup_without_its_keys_becomes_a_cluster_whose_hosts_can_be_invited_again() {
    for left in left("created-backup") {
        let heir = Machine::new();
        let line = format!("restore --from {}", left.home.path().join("backup").display());
        let _server = heir.spawn(&mut server(&heir, &heir.on_loopback(&line)));
        wait_for_log(|| heir.log(), crate::support::CREATED);
        assert!(heir.log().contains("end with the old CA:\n  app "), "{}", heir.log());
        assert!(heir.json("cluster status -b beanpole/member")["jobs"].as_u64() > Some(0));
        heir.invite("--agent app --allow put=app -b beanpole/member");
    }
}

#[test]
fn shared_agents_keep_their_addresses_networks_and_permissions() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("shared-agents") {
        let members = Members::start(&left);
        members.compare_answers(&left);
        let [(_first, mut worker), (_second, mut producer), (_third, mut outsider)] =
            [0, 1, 2].map(|at| members.shared_agent(at));
        producer.expect("use app", "USING app");
        producer.expect("put 0 0 60 3\r\nnew", "INSERTED 2");
        producer.expect("watch app", "UNKNOWN_COMMAND");
        worker.expect("use mail", "UNKNOWN_COMMAND");
        worker.expect("watch app", "WATCHING 2");
        worker.expect("reserve-with-timeout 0", "RESERVED 1 21\r\nput through the agent");
        outsider.ask("use app").expect_err("loopback is outside its networks");
    }
}
