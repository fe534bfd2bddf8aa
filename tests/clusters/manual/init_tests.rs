//! `cluster init` with addresses asks the other servers before it changes anything.

use crate::support::{Cluster, Ended, PATIENCE, cluster_command, cluster_options, run_to_end};

fn init(cluster: &Cluster) -> Ended {
    let [second, third] = [1, 2].map(|member| cluster.member_address(member));
    run_to_end(&mut cluster_command(&cluster.data(0), &["init", &second, &third])).expect("it ends")
}

fn expect_refusal(cluster: &Cluster, cause: &str) {
    let Ended { code, stdout, .. } = init(cluster);
    assert_eq!(
        (code, cluster.status(0).expect("the member answers").phase.as_str()),
        (Some(1), "waiting"),
        "{stdout}"
    );
    assert!(stdout.contains(cause) && stdout.contains("beanpole cluster replace"), "{stdout}");
    assert!(cluster.refuses(0));
}

#[test]
fn a_repeated_init_on_an_emptied_member_creates_no_second_cluster() {
    let mut cluster = Cluster::waiting(cluster_options()).unwrap();
    let first = init(&cluster);
    assert_eq!(first.code, Some(0), "{}", first.stdout);
    cluster.wait_in_step();
    cluster.begin_anew(0).unwrap();
    expect_refusal(&cluster, "already belongs to cluster");
    cluster.wait_for("its replacement", PATIENCE, |it| it.replace(1, 1, 0).is_ok());
    cluster.wait_serving(0);
}

#[test]
fn init_changes_nothing_while_a_server_is_down() {
    let mut cluster = Cluster::waiting(cluster_options()).unwrap();
    cluster.kill(2);
    expect_refusal(&cluster, "connection refused");
    assert_eq!(cluster.status(1).unwrap().phase, "waiting");
}
