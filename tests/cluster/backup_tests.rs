//! Restores a cluster from copies of two members that were not made at the same time.

use std::path::Path;
use std::process::Command;

use crate::support::{PATIENCE, cluster_of};

/// The puts between the two copies. There are several, so that a member that used old numbers again would not
/// answer some commands.
const PUTS_BETWEEN: usize = 20;

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp runs").success(), "{from:?} is copied to {to:?}");
}

#[test]
fn each_member_of_a_restored_cluster_answers_its_first_command() {
    let backup = tempfile::tempdir().expect("a temporary directory can be made");
    let mut cluster = cluster_of(3);
    for member in [0, 1] {
        cluster.wait_in_step();
        cluster.terminate(member);
        copy(&cluster.data(member), &backup.path().join(member.to_string()));
        // The later copy knows more incarnations of the first member than that member's own copy.
        cluster.restart(member);
        cluster.kill(0);
        cluster.restart(0);
        for _ in 0..PUTS_BETWEEN {
            let put = cluster.client(0).put("0 0 60", b"between");
            assert!(put.expect("the member serves").starts_with("INSERTED "));
        }
    }
    (0..3).for_each(|member| cluster.kill(member));
    for member in [0, 1] {
        std::fs::remove_dir_all(cluster.data(member)).expect("the directory can be removed");
        copy(&backup.path().join(member.to_string()), &cluster.data(member));
        cluster.spawn(member);
    }
    for member in [0, 1] {
        cluster.wait_for("it to serve", PATIENCE, |it| it.serves(member));
        let put = cluster.client(member).put("0 0 60", b"afterwards");
        let put = put.unwrap_or_else(|error| panic!("{error}\n{}", cluster.logs()));
        assert!(put.starts_with("INSERTED "), "{put}");
    }
}
