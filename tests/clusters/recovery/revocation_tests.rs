//! A restore or a recovery does not bring back the access that the host knows to be revoked.

use std::fs;

use super::scene::{FOUNDED, MEMBER, READY, back_up, heir_of, log_in, recovery_key, remote_status};
use crate::support::Machine;

/// The names and permissions of the tokens of a member, without invitations.
fn tokens(member: &Machine) -> Vec<String> {
    let list = member.output(&format!("token list {MEMBER}"));
    let rows = list.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    rows.filter(|row| row.get(1) == Some(&"token"))
        .map(|row| format!("{} {}", row[0], row[row.len() - 1]))
        .collect()
}

fn change(member: &Machine, line: &str) {
    member.output(&format!("token {line} {MEMBER}"));
}

#[test]
fn a_restore_on_a_member_keeps_its_later_revocations_permissions_and_hosts() {
    let (member, mut server) = Machine::created("");
    let (revoked, key) = (log_in(&member), recovery_key(&member));
    let used = member.invite(&format!("--admin late {MEMBER}"));
    change(&member, "new shop --allow put=*");
    let file = member.data().join("credentials/tokens");
    let lines = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{lines}old: sha256:{} admin\n", "0".repeat(64))).unwrap();
    let restore = member.on_loopback(&back_up(&member));
    fs::write(&file, &lines).unwrap();
    change(&member, "revoke ops");
    change(&member, "set shop --allow put=mail");
    let late = Machine::new();
    late.output(&format!("login {used}"));
    server.kill();

    let mut server = member.serve(&format!("{restore} --recovery-key {key}"), FOUNDED);
    assert!(member.log().contains("stay revoked, as in the newer data on this host: ops\n"));
    let refused = revoked.run("cluster recovery-key --profile default");
    assert!(refused.stderr.contains("wrong, revoked or expired"), "{refused:?}");
    assert!(Machine::new().run(&format!("login {used}")).stderr.contains("used up"));
    assert_eq!(fs::read_to_string(&file).unwrap(), lines);
    assert_eq!(tokens(&member), ["late admin", "shop put=mail"]);
    remote_status(&late);

    // The revocations are now spread over the data of two clusters.
    change(&member, "revoke shop");
    server.kill();
    let _server = member.serve(&format!("{restore} --again"), FOUNDED);
    assert_eq!(tokens(&member), ["late admin"]);
}

#[test]
fn a_revocation_in_a_restored_cluster_survives_another_restore_and_a_rotation() {
    let (lost, mut server) = Machine::created("");
    change(&lost, "new shop --allow put=*");
    let (restore, key, heir) = (back_up(&lost), recovery_key(&lost), heir_of(&lost));
    server.kill();
    let restore = heir.on_loopback(&restore);
    let mut server = heir.serve(&format!("{restore} --recovery-key {key}"), FOUNDED);
    change(&heir, "revoke shop");
    heir.output(&format!("cluster rotate {MEMBER}"));
    server.kill();
    let _server = heir.serve(&format!("{restore} --again"), FOUNDED);
    assert_eq!(tokens(&heir), [""; 0]);
}

#[test]
fn a_newer_backup_keeps_its_tokens_and_the_changes_of_a_cluster_from_an_older_one() {
    let (lost, mut server) = Machine::created("");
    for name in ["mail", "shop", "x"] {
        change(&lost, &format!("new {name} --allow admin"));
    }
    lost.output(&format!("backup --to older {MEMBER}"));
    change(&lost, "set mail --allow put=mail");
    ["a", "b", "c"].iter().for_each(|name| change(&lost, &format!("new {name} --allow put=*")));
    let (newer, key, heir) = (back_up(&lost), recovery_key(&lost), heir_of(&lost));
    server.kill();
    let older = format!("restore --from {} --recovery-key {key}", lost.path("older").display());
    let mut server = heir.serve(&heir.on_loopback(&older), FOUNDED);
    change(&heir, "revoke x");
    change(&heir, "set shop --allow put=shop");
    server.kill();

    let again = heir.on_loopback(&format!("{newer} --recovery-key {key} --again"));
    let mut server = heir.serve(&again, FOUNDED);
    assert_eq!(tokens(&heir), ["a put=*", "b put=*", "c put=*", "mail put=mail", "shop put=shop"]);
    assert!(heir.log().contains("stay revoked, as in the newer data on this host: x\n"));

    // The revocation outlives the data of the cluster that has made it.
    server.kill();
    fs::remove_dir_all(heir.data().join("previous-1")).unwrap();
    let _server = heir.serve(&again, FOUNDED);
    assert!(!tokens(&heir).contains(&"x admin".to_owned()));
}

#[test]
fn undoing_a_restore_keeps_the_revocations_of_the_restored_cluster() {
    let (member, mut server) = Machine::created("");
    change(&member, "new shop --allow put=*");
    change(&member, "new kept --allow put=*");
    let restore = member.on_loopback(&back_up(&member));
    server.kill();
    let mut server = member.serve(&restore, FOUNDED);
    change(&member, "revoke shop");
    server.kill();

    let (dir, undone) = (member.data(), member.data().join("previous-undone-0000"));
    fs::create_dir(&undone).unwrap();
    for (from, to) in [(&dir, &undone), (&dir.join("previous-1"), &dir)] {
        for name in Vec::from_iter(fs::read_dir(from).unwrap().map(|it| it.unwrap().file_name())) {
            if name != "config.toml" && !name.to_string_lossy().starts_with("previous-") {
                fs::rename(from.join(&name), to.join(&name)).unwrap();
            }
        }
    }
    let _server = member.serve(&member.recovery(), FOUNDED);
    assert_eq!(tokens(&member), ["kept put=*"]);
}

#[test]
fn the_tokens_of_an_unrelated_cluster_on_the_host_do_not_count() {
    let (lost, mut server) = Machine::created("");
    change(&lost, "new shop --allow put=*");
    let (restore, key) = (back_up(&lost), recovery_key(&lost));
    server.kill();
    let (other, mut server) = Machine::created("");
    ["a", "b"].iter().for_each(|name| change(&other, &format!("new {name} --allow put=*")));
    // Its logical time must be later than that of the backup.
    other.output(&format!("backup --to backup {MEMBER}"));
    change(&other, "new c --allow put=*");
    server.kill();
    let _server =
        other.serve(&other.on_loopback(&format!("{restore} --recovery-key {key}")), FOUNDED);
    assert_eq!(tokens(&other), ["shop put=*"]);
}

#[test]
fn a_trial_has_no_tokens() {
    let ((member, _server), bench) = (Machine::created(""), Machine::new());
    change(&member, "new shop --allow work=*");
    let trial = bench.on_loopback(&format!("{} --trial", back_up(&member)));
    let _trial = bench.serve(&trial, "The trial is running");
    assert_eq!(tokens(&member), ["shop work=*"]);
    assert_eq!(tokens(&bench), [""; 0]);
}

#[test]
fn a_restore_without_an_address_and_a_salvage_up_to_an_entry_keep_revocations() {
    let (member, mut server) = Machine::created("");
    change(&member, "new shop --allow put=*");
    change(&member, "new kept --allow put=*");
    let entry = member.json(&format!("backup --to backup {MEMBER}"))["entry"].as_u64().unwrap();
    change(&member, "revoke shop");
    server.kill();
    let salvage = format!("recover --from beanpole/member --to new --until {}", entry + 1);
    assert_eq!(member.json(&salvage)["credentials"], serde_json::json!(["kept"]));

    // The same data, as that of a single server.
    fs::remove_dir_all(member.data().join("credentials")).unwrap();
    let config = format!("data_dir = {:?}\nlisten = \"127.0.0.1\"\nport = 0\n", member.data());
    fs::write(member.data().join("config.toml"), config).unwrap();
    let restore = "restore --from backup --config beanpole/member/config.toml --foreground";
    let _server = member.serve(restore, READY);
    assert!(member.log().contains("stay revoked, as in the newer data on this host: shop\n"));
}
