//! Tests that the cluster of each release serves when one of its members never returns. It must reach the lowest level at
//! which this build serves without that member.

use super::declared_tests::member_line;
use super::hosts::{self, machine, server};
use super::{Left, NEWEST, TURN_ADDRESS, format_of, left, take_turn};
use crate::support::{MEMBER, wait_for_log};

#[test]
fn a_manual_cluster_gives_out_all_its_jobs_whichever_member_is_missing() {
    let _turn = take_turn(TURN_ADDRESS);
    for missing in 0..3 {
        for left in left("members") {
            let members = left.members_without(Some(missing));
            let mut members: Vec<_> = members.into_iter().map(|member| left.look(member)).collect();
            left.take_all(members.pop().expect("there are two"));
        }
    }
}

#[test]
fn a_created_or_declared_cluster_serves_its_operator_without_one_member() {
    let _turn = take_turn(hosts::TURN_ADDRESS);
    let created = |_: &Left, _| "--config beanpole/member/config.toml".to_owned();
    for scene in ["created", "rotated", "maintained", "declared"] {
        let line = if scene == "declared" { member_line } else { created };
        for (round, left) in left(scene).iter().enumerate() {
            let present = [round % 3, (round + 1) % 3];
            let machines = present.map(|at| (machine(left, &(at + 1).to_string()), line(left, at)));
            let _servers = machines.each_ref().map(|(it, line)| it.spawn(&mut server(it, line)));
            for (member, _) in &machines {
                wait_for_log(|| member.log(), "ready, listening");
                assert_eq!(format_of(&member.data()), NEWEST - 1, "{}", left.name);
            }
            let operator = machine(left, "operator");
            left.answers()
                .compare_jobs(|line| operator.command(&format!("{line} --profile default")));
            machines[0].0.output(&format!("tube put app body {MEMBER}"));
        }
    }
}
