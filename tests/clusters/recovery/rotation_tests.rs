//! Disasters before and after a key rotation.

use super::scene::{
    AGENT_INVITATION, App, FOUNDED, JOINED, MEMBER, READY, back_up, heir_of, log_in, recovery_key,
    remote_status, status,
};
use crate::support::Machine;
use beanpole_admin::ask_to_the_end;
use beanpole_protocol::admin::{Request, RotationRequest};

#[test]
fn a_backup_after_a_rotation_needs_the_new_key_and_serves_hosts_of_both_cas() {
    let (lost, mut server) = Machine::created("");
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
    let _server = heir.serve(&with(key), FOUNDED);
    app.restart();
    app.put();
    assert_eq!(remote_status(&operator)["jobs"], 2);
}

#[test]
fn restoring_an_earlier_backup_on_a_member_does_not_undo_the_rotation() {
    let (member, mut server) = Machine::created("");
    let (operator, old_key) = (log_in(&member), recovery_key(&member));
    let cancelled = member.invite(MEMBER);
    let id = cancelled.split('-').nth(3).unwrap();
    assert!(operator.output("token list --profile default").contains(id));
    let restore = back_up(&member);
    operator.output("cluster rotate --profile default");
    let key = recovery_key(&member);
    server.kill();

    let line = member.on_loopback(&format!("{restore} --recovery-key {old_key}"));
    let mut server = member.serve(&line, FOUNDED);
    assert_eq!(recovery_key(&member), key);
    assert!(!operator.output("token list --profile default").contains(id));
    server.kill();

    // Only the CA's predecessors still connect this host with the backup.
    std::fs::remove_dir_all(member.data().join("previous-1")).unwrap();
    let _server = member.serve(&member.on_loopback(&format!("{restore} --again")), FOUNDED);
    assert_eq!(recovery_key(&member), key);
    assert_eq!(remote_status(&operator)["cluster"], status(&member)["cluster"]);
}

#[test]
fn a_recovered_cluster_keeps_its_generation_in_a_rotation_and_takes_back_a_lost_member() {
    let ((lost, server), survivor) = (Machine::created(""), Machine::new());
    let line = survivor.joining(&lost);
    let servers = [server, survivor.serve(&line, JOINED)];
    let operator = log_in(&survivor);
    drop(servers);
    let recover = survivor.recovery();
    let mut recovered = survivor.serve(&recover, FOUNDED);
    operator.output("cluster rotate --profile default");
    assert_eq!(remote_status(&operator)["cluster"], status(&survivor)["cluster"]);
    recovered.kill();
    let _recovered = survivor.serve(&line, READY);
    let mut rejoined = lost.join(&survivor, "");
    survivor.output(&format!("cluster remove {} {MEMBER}", status(&lost)["this_member"]));
    rejoined.kill();
    operator.output("cluster rotate --profile default");
    let _rotated_out = lost.join(&survivor, "");
    assert_eq!(status(&lost)["cluster"], status(&survivor)["cluster"]);
}

#[tokio::test]
async fn a_restore_keeps_an_unfinished_rotation_and_invites_nobody() {
    let (member, mut server) = Machine::created("");
    let (operator, key) = (log_in(&member), recovery_key(&member));
    let restore = member.on_loopback(&format!("{} --recovery-key {key}", back_up(&member)));
    let ca = member.json(&format!("cluster rotate --status {MEMBER}"))["ca"]
        .as_str()
        .unwrap()
        .to_owned();
    let advance = Request::Rotation(RotationRequest::Advance { ca, retired_max: 0 });
    for _ in 0..3 {
        ask_to_the_end(&member.data(), &advance, |_| {}).await.unwrap();
    }
    // The profile follows to the new CA.
    remote_status(&operator);
    server.kill();

    let _server = member.serve(&restore, "a key rotation is unfinished");
    assert!(!member.log().contains(FOUNDED) && !member.log().contains(&key));
    operator.output("cluster rotate --profile default");
}

#[test]
fn each_way_to_restore_a_backup_from_before_a_rotation_leads_to_a_working_cluster() {
    let (lost, mut server) = Machine::created("");
    let (app, old_key, restore) = (App::join(&lost), recovery_key(&lost), back_up(&lost));
    lost.output(&format!("cluster rotate --wait 0s {MEMBER}"));
    app.put();
    let key = recovery_key(&lost);
    server.kill();

    let heir = heir_of(&lost);
    let restore = heir.on_loopback(&restore);
    heir.expect_harmless_refusal(
        &format!("{restore} --recovery-key {key}"),
        "do not use the older key",
    );
    heir.serve(&format!("{restore} --recovery-key {old_key}"), FOUNDED).kill();
    assert!(heir.log().contains("elsewhere, and repeat this command without --recovery-key"));
    std::fs::rename(heir.data(), heir.path("elsewhere")).unwrap();
    let _server = heir.serve(&restore, FOUNDED);
    assert!(heir.log().contains("its `credentials`, or invite them again"));
    app.machine.output(&format!("agent --join {} --foreground", heir.invite(AGENT_INVITATION)));
    app.put();
}
