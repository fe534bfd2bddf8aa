//! Tests that this build keeps what the operators of a release have chosen: dismissed advice, a backup host, and the
//! `--fail-after` of an agent.

use std::fs;

use super::hosts::{Agent, Members, TURN_ADDRESS, machine};
use super::{left, take_turn};
use crate::support::MEMBER;

#[test]
fn dismissed_advice_stays_hidden_and_a_backup_host_continues_its_series() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("maintained") {
        let members = Members::start(&left);
        members.compare_answers(&left);

        let member = &members.machines[0];
        let status = || member.output(&format!("cluster status {MEMBER}"));
        assert!(!status().contains("(removed-member)"), "{}", status());
        member.output(&format!("cluster dismiss removed-member --undo {MEMBER}"));
        assert!(status().contains("(removed-member)"), "{}", status());

        let (nightly, series) = (machine(&left, "nightly"), left.home.path().join("backup"));
        let backups = || -> Vec<_> {
            let entries = fs::read_dir(&series).expect("it was archived").flatten();
            entries.map(|it| it.path()).filter(|it| it.is_dir()).collect()
        };
        let old = backups();
        nightly.output(&format!("backup --to {}/ --keep 1 --profile default", series.display()));
        let new = backups();
        assert!(old.len() == 1 && new.len() == 1 && old != new, "{old:?}, then {new:?}");
        let refused = nightly.run("tube put app body --profile default");
        assert_eq!(refused.code, Some(1), "{refused:?}");
    }
}

#[test]
fn an_agent_refuses_puts_after_its_saved_time_while_no_member_runs() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("maintained") {
        let agent = Agent::start(&left, "");
        let mut client = agent.connect();
        client.expect("use app", "USING app");
        client.expect("put 0 0 60 1\r\nx", "DRAINING");
    }
}
