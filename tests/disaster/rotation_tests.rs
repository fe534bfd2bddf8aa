//! Disasters before and after a key rotation.

use super::scene::{
    App, FOUNDED, MEMBER, back_up, confirmed, create, heir_of, join, log_in, recovery_key,
    remote_status, serve, status,
};
use crate::support::Machine;

#[test]
fn a_backup_after_a_rotation_needs_the_new_key_and_serves_hosts_of_both_cas() {
    let (lost, mut server) = create();
    let (mut app, operator, old_key) = (App::join(&lost), log_in(&lost), recovery_key(&lost));
    app.put();
    app.agent.kill();
    let rotated = operator.json("cluster rotate --wait 0s --profile default");
    let key = rotated["recovery_key"].as_str().unwrap();
    assert_eq!(rotated["hosts_behind"][0], "app");
    assert_eq!(key, recovery_key(&lost));
    let restore = back_up(&lost);
    server.kill();

    let heir = heir_of(&lost);
    let with = |key: &str| heir.on_loopback(&format!("{restore} --recovery-key {key}"));
    let refused = heir.run(&with(&old_key));
    assert!(refused.code != Some(0) && refused.stderr.contains("recovery key"), "{refused:?}");
    let _server = serve(&heir, &with(key), FOUNDED);
    app.restart();
    app.put();
    assert_eq!(remote_status(&operator)["jobs"], 2);
}

#[test]
fn restoring_an_earlier_backup_on_a_member_does_not_undo_the_rotation() {
    let (member, mut server) = create();
    let (operator, old_key) = (log_in(&member), recovery_key(&member));
    let restore = back_up(&member);
    operator.output("cluster rotate --profile default");
    let key = recovery_key(&member);
    server.kill();

    let line = member.on_loopback(&format!("{restore} --recovery-key {old_key}"));
    let _server = serve(&member, &line, FOUNDED);
    assert_eq!(recovery_key(&member), key);
    assert_eq!(remote_status(&operator)["cluster"], status(&member)["cluster"]);
}

#[test]
fn a_recovered_cluster_keeps_its_generation_in_a_rotation_and_takes_back_a_lost_member() {
    let ((lost, server), survivor) = (create(), Machine::new());
    let servers = [server, join(&survivor, &lost, "")];
    let operator = log_in(&survivor);
    drop(servers);
    let recover = confirmed(&survivor, &format!("cluster recover {MEMBER} --foreground"));
    let _recovered = serve(&survivor, &recover, FOUNDED);
    operator.output("cluster rotate --profile default");
    assert_eq!(remote_status(&operator)["cluster"], status(&survivor)["cluster"]);
    let _rejoined = join(&lost, &survivor, "");
    assert_eq!(status(&lost)["cluster"], status(&survivor)["cluster"]);
}
