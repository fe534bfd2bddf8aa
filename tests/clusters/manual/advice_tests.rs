//! What a member without its cluster says, and that its advice can be followed.

use std::process::Command;

use crate::support::{Cluster, Ended, PATIENCE, Target, cluster_command, cluster_of, run_to_end};

fn ask(cluster: &Cluster, words: &[&str]) -> Ended {
    run_to_end(&mut cluster_command(&cluster.data(0), words)).expect("it ends")
}

fn run(cluster: &Cluster, words: &[&str]) -> Ended {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    run_to_end(command.args(words).arg("-b").arg(cluster.data(0))).expect("it ends")
}

#[test]
fn an_emptied_member_creates_no_second_cluster_while_its_peers_expect_it() {
    let mut cluster = cluster_of(3);
    cluster.begin_anew(0).unwrap();
    let advice = format!("beanpole cluster replace 1 {}", cluster.member_address(0));
    let refused = ask(&cluster, &["init"]);
    assert!(refused.code == Some(1) && refused.stdout.contains(&advice), "{refused:?}");
    let status = ask(&cluster, &["status"]).stdout;
    assert!(status.contains(&advice) && !status.contains("init"), "{status}");
    cluster.wait_for("its replacement", PATIENCE, |it| it.replace(1, 1, 0).is_ok());
    cluster.wait_serving(0);
}

fn restarted_alone() -> Cluster {
    let mut cluster = cluster_of(3);
    cluster.client(0).put("0 0 60", b"job").expect("a reply");
    assert_eq!(run(&cluster, &["tube", "list"]).stderr, "");
    (0..3).for_each(|member| cluster.kill(member));
    cluster.spawn(0);
    cluster.wait_for("its status", PATIENCE, |it| it.status(0).is_ok());
    cluster
}

#[test]
fn a_member_without_a_quorum_gives_advice_that_works() {
    let status = ask(&restarted_alone(), &["status"]).stdout;
    assert!(status.contains("cluster recover") && !status.contains("--replace"), "{status}");
}

#[test]
fn a_member_that_has_restarted_alone_says_that_its_state_is_old() {
    let cluster = restarted_alone();
    let listed = run(&cluster, &["tube", "list"]);
    assert!(listed.code == Some(0) && listed.stderr.contains("out of date"), "{listed:?}");
    let scratch = tempfile::tempdir().unwrap();
    let refused = run(&cluster, &["backup", "--stale", "--to", scratch.path().to_str().unwrap()]);
    assert!(refused.code == Some(1) && refused.stderr.contains("cluster recover"), "{refused:?}");
}
