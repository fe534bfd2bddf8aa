//! Tests this build beside the real program of 0.6.0, which it no longer supports. `OLDER_PROGRAM` is its path.

use std::env;
use std::path::PathBuf;

use crate::support::{
    Agent, Cluster, ClusterOptions, MEMBER, Machine, PATIENCE, Target, cluster_of, run_to_end,
    wait_for_log,
};

const CLIENT_REFUSAL: &str =
    "do not serve clients before 0.7.0: upgrade beanpole on the client's host";
/// The exit status of a member that the cluster has refused.
const EXPELLED: i32 = 78;

fn older_program() -> PathBuf {
    env::var_os("OLDER_PROGRAM").expect("`.ci/run older` sets it").into()
}

fn older_cluster(members: u8) -> Cluster {
    let options = ClusterOptions { members, ..ClusterOptions::of(older_program()) };
    let mut cluster = Cluster::start_with(options).expect("it starts");
    cluster.wait_for("level 6", PATIENCE, |it| it.status(0).is_ok_and(|it| it.level == Some(6)));
    cluster
}

fn upgrade(cluster: &mut Cluster, member: usize) {
    cluster.terminate(member);
    cluster.set_program(member, &Target::Beanpole.program().expect("it was built"));
    cluster.spawn(member);
    wait_for_log(|| cluster.log(member), "cannot serve yet");
}

/// Makes the first member, which is old, hand the lead to `member`.
fn elect(cluster: &mut Cluster, member: usize) {
    let (id, term) =
        (cluster.id(member).to_string(), |it: &Cluster| it.status(0).map_or(0, |it| it.term));
    let before = term(cluster);
    cluster.wait_for("an election", PATIENCE, |it| {
        run_to_end(&mut it.command(0, &["cluster", "transfer", &id])).is_some() && term(it) > before
    });
}

#[test]
#[ignore = "release: older"]
fn a_minority_that_was_upgraded_too_early_leaves_the_old_cluster_serving() {
    for (members, upgraded) in [(3, &[2][..]), (5, &[3, 4])] {
        let mut cluster = older_cluster(members);
        upgraded.iter().for_each(|member| upgrade(&mut cluster, *member));
        elect(&mut cluster, upgraded[0]);
        for member in 0..upgraded[0] {
            cluster.wait_serving(member);
            cluster.client(member).expect_prefix("put 0 0 60 1\r\nx", "INSERTED ");
            assert_eq!(cluster.status(member).expect("it runs").level, Some(6));
        }
        let problems = cluster.problems(upgraded[0]).expect("it answers");
        assert!(problems.iter().any(|it| it.kind == "too-old"), "{}", cluster.logs());
    }
}

#[test]
#[ignore = "release: older"]
fn an_upgraded_majority_keeps_the_jobs_and_refuses_the_old_member() {
    let mut cluster = older_cluster(3);
    cluster.client(0).expect("put 0 0 60 3\r\nold", "INSERTED 1");
    upgrade(&mut cluster, 2);
    cluster.terminate(0);
    cluster.terminate(1);
    cluster.set_program(1, &Target::Beanpole.program().expect("it was built"));
    cluster.restart(1);
    cluster.wait_serving(2);
    cluster.client(2).expect("peek 1", "FOUND 1 3\r\nold");
    cluster.spawn(0);
    assert_eq!(cluster.wait_for_end(0, PATIENCE).and_then(|it| it.code()), Some(EXPELLED));
    let refusal = "runs beanpole 0.6.0, which does not support the cluster's level 7: upgrade it";
    assert!(cluster.log(0).contains(refusal), "{}", cluster.log(0));
}

#[test]
#[ignore = "release: older"]
fn an_old_agent_and_an_old_command_are_refused() {
    let cluster = cluster_of(1);
    let _agent = Agent::before(&older_program(), &[cluster.address(0)]).expect("it starts");
    wait_for_log(|| cluster.log(0), CLIENT_REFUSAL);
    assert!(cluster.problems(0).expect("it answers").iter().any(|it| it.kind == "too-old"));

    let ((member, _server), operator) = (Machine::created(""), Machine::new());
    let token = member.invite(&format!("--admin ann {MEMBER}"));
    let login =
        run_to_end(operator.program(&older_program()).args(["login", &token])).expect("it ends");
    let printed = format!("{}{}", login.stdout, login.stderr);
    assert!(login.code == Some(1) && printed.contains(CLIENT_REFUSAL), "{login:?}");
}
