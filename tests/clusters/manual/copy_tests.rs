//! A member is started from an older copy of its data directory.

use tempfile::TempDir;

use super::scene::lead;
use crate::support::{Cluster, PATIENCE, cluster_command, cluster_of, run_to_end, wait_for_log};

const EXPELLED: i32 = 78;
const ROLLED_BACK: &str = "member 3 must not vote: its data directory was rolled back";

/// Copies the directory of the third member, as a snapshot of its machine would.
fn snapshot(cluster: &mut Cluster) -> TempDir {
    lead(cluster, 0);
    cluster.snapshot(2).expect("its files can be copied")
}

fn put(cluster: &Cluster, member: usize) {
    let reply = cluster.client(member).put("0 0 60", b"x").expect("the member answers");
    assert!(reply.starts_with("INSERTED "), "{reply}");
}

fn expect_exit(cluster: &mut Cluster, member: usize, reason: &str) {
    let code = cluster.wait_for_end(member, PATIENCE).and_then(|status| status.code());
    assert_eq!(code, Some(EXPELLED), "{}", cluster.logs());
    wait_for_log(|| cluster.log(member), reason);
}

#[test]
fn a_rolled_back_member_exits_at_every_start_until_it_is_replaced() {
    let mut cluster = cluster_of(3);
    let snapshot = snapshot(&mut cluster);
    // Without the second member, the put needs the acknowledgement of the third.
    cluster.kill(1);
    put(&cluster, 2);
    cluster.restart(1);
    cluster.roll_back(2, &snapshot).unwrap();
    expect_exit(&mut cluster, 2, ROLLED_BACK);
    cluster.wait_for("the status to name the cause", PATIENCE, |it| {
        let status = run_to_end(&mut cluster_command(&it.data(1), &["status"])).unwrap().stdout;
        status.contains(&format!("PROBLEM: {ROLLED_BACK}"))
            && status.contains("beanpole cluster replace 3")
    });
    put(&cluster, 1);
    (0..2).for_each(|witness| cluster.kill(witness));
    cluster.spawn(2);
    expect_exit(&mut cluster, 2, ROLLED_BACK);
    (0..2).for_each(|member| cluster.spawn(member));
    cluster.begin_anew(2).unwrap();
    cluster.wait_for("its replacement", PATIENCE, |it| it.replace(0, 3, 2).is_ok());
    put(&cluster, 2);
}
