//! All members are lost.

use std::fs;

use super::scene::{
    AGENT_INVITATION, App, FOUNDED, MEMBER, READY, address, back_up, expect_refusal, heir_of,
    log_in, recovery_key, remote_status, start, status,
};
use crate::support::{Machine, PATIENCE, wait_for_log, wait_until};

#[test]
fn with_the_key_and_one_old_address_agents_and_operators_continue_untouched() {
    let (lost, mut server) = Machine::created("");
    let (mut app, operator, key) = (App::join(&lost), log_in(&lost), recovery_key(&lost));
    let token = |host: &Machine| {
        let created = host.json(&host.on_loopback("cluster create"));
        created["token"].as_str().unwrap().split('@').next().unwrap().to_owned()
    };
    let old_token = token(&lost);
    app.put();
    operator.output("backup --to remote --profile default");
    let old_id = status(&lost)["cluster"].clone();
    server.kill();

    // The old address goes to a member that joins later.
    let (first, second) = (Machine::new(), heir_of(&lost));
    fs::write(first.path("key"), format!("{key}\r\n")).unwrap();
    let line = format!("restore --from {} --recovery-key key", operator.path("remote").display());
    let _first = first.serve(&first.on_loopback(&line), FOUNDED);
    let _second = second.join(&first, "");
    assert_ne!(token(&first), old_token);

    app.put();
    let seen = remote_status(&operator);
    assert_eq!((&seen["jobs"], &seen["cluster"]), (&2.into(), &status(&first)["cluster"]));
    assert_ne!(seen["cluster"], old_id);
    assert_eq!(recovery_key(&second), key);
    assert!(
        !second.output("cluster status").contains("ADVICE (upgrade)"),
        "it has joined by snapshot"
    );
    assert_eq!(app.agent.ended(), None);
    let generation = fs::read_to_string(first.data().join("credentials/generation")).unwrap();
    assert_eq!(fs::read_to_string(app.file("generation")).unwrap(), generation);
}

#[test]
fn one_command_points_a_running_agent_and_an_operator_at_a_new_address() {
    let (lost, mut server) = Machine::created("");
    let (app, operator, key) = (App::join(&lost), log_in(&lost), recovery_key(&lost));
    let restore = back_up(&lost);
    server.kill();
    let (heir, (stranger, _stranger)) = (Machine::new(), Machine::created(""));
    let _server =
        heir.serve(&heir.on_loopback(&format!("{restore} --recovery-key {key}")), FOUNDED);

    let members = fs::read(app.file("members")).unwrap();
    assert_eq!(app.machine.run(&format!("point {}", address(&stranger))).code, Some(69));
    assert_eq!(fs::read(app.file("members")).unwrap(), members);
    for host in [&app.machine, &operator] {
        host.output(&format!("point {}", address(&heir)));
    }
    fs::rename(operator.path("beanpole/profiles/default"), operator.path("state")).unwrap();
    operator.output(&format!("point {} --state-dir state", address(&heir)));
    fs::rename(operator.path("state"), operator.path("beanpole/profiles/default")).unwrap();
    app.put();
    assert_eq!(remote_status(&operator)["jobs"], 1);
}

#[test]
fn a_large_tokens_file_does_not_cost_a_backup_its_keys() {
    let (lost, mut server) = Machine::created("");
    let (operator, key) = (log_in(&lost), recovery_key(&lost));
    let tokens = lost.data().join("credentials/tokens");
    fs::write(&tokens, fs::read_to_string(&tokens).unwrap() + &"#\n".repeat(32 << 10)).unwrap();
    let restore = back_up(&lost);
    server.kill();

    let heir = heir_of(&lost);
    let _server =
        heir.serve(&heir.on_loopback(&format!("{restore} --recovery-key {key}")), FOUNDED);
    assert!(heir.log().contains("lacks the tokens file"), "{}", heir.log());
    assert_eq!(remote_status(&operator)["cluster"], status(&heir)["cluster"]);
}

#[test]
fn a_backup_without_keys_does_not_displace_one_with_them() {
    let (member, _server) = Machine::created("");
    fs::create_dir(member.path("backups")).unwrap();
    member.output(&format!("backup --to backups/1 {MEMBER}"));
    // The running server does not read this file again, except for a backup.
    fs::remove_file(member.data().join("credentials/ca.key")).unwrap();
    for number in [2, 3] {
        member.output(&format!("backup --to backups/{number} --keep 1 {MEMBER}"));
    }
    let is_kept = |name: &str| member.path("backups").join(name).exists();
    assert_eq!(["1", "2", "3"].map(is_kept), [true, false, true]);
    let checked = member.run("backup check backups/3");
    assert!((checked.stdout + &checked.stderr).contains("contains no keys"));
}

#[test]
fn a_new_host_gets_the_settings_of_the_lost_cluster() {
    let lost = Machine::new();
    let create = lost.on_loopback("cluster create -z 256K --certificate-life 2d");
    let mut server = lost.serve(&create, FOUNDED);
    let (restore, key) =
        (back_up(&lost) + " --address 127.0.0.1 --foreground", recovery_key(&lost));
    server.kill();
    let heir = Machine::new();
    drop(heir.serve(&restore, FOUNDED));
    for change in [format!("--recovery-key \"{key}\""), format!("--port {}", lost.port + 2)] {
        expect_refusal(&heir, &format!("{restore} {change}"), "pass --again");
    }
    let config = fs::read_to_string(heir.data().join("config.toml")).unwrap();
    for setting in ["job_size_max = 262144", "tls_certificate_life = \"2d\"", &address(&lost)] {
        assert!(config.contains(setting), "{config}");
    }
}

#[test]
fn a_backup_reveals_no_key_and_a_wrong_key_changes_nothing() {
    let ((member, mut server), (other, _other)) = (Machine::created(""), Machine::created(""));
    let (restore, key) = (back_up(&member), recovery_key(&member));
    let note = fs::read_to_string(member.path("backup/backup.json")).unwrap();
    for name in ["ca.key", "secret"] {
        let text = fs::read_to_string(member.data().join("credentials").join(name)).unwrap();
        let line = text.lines().find(|it| !it.starts_with('-')).unwrap();
        let digits = beanpole_system::text::hex(line.as_bytes());
        assert!(!note.contains(line) && !note.contains(&digits), "{name}");
    }
    let refusal = |host: &Machine, key: &str| {
        let ended = host.run(&host.on_loopback(&format!("{restore} --recovery-key {key}")));
        assert!(matches!(ended.code, Some(1 | 5)) && !ended.stderr.contains(key), "{ended:?}");
        ended.stderr
    };
    assert!(refusal(&member, &key).contains("a server is running"));
    server.kill();

    let names = || fs::read_dir(member.data()).unwrap().count();
    let (before, empty) =
        ((names(), fs::read(member.data().join("identity")).unwrap()), Machine::new());
    for host in [&member, &empty] {
        assert!(refusal(host, &recovery_key(&other)).contains("wrong recovery key"));
        assert!(refusal(host, &key[..key.len() - 1]).contains("invalid recovery key"));
    }
    let changed = note.replacen("\"sealed\": \"", "\"sealed\": \"00", 1);
    fs::write(member.path("backup/backup.json"), changed).unwrap();
    assert!(refusal(&member, &key).contains("damaged"));
    assert_eq!((names(), fs::read(member.data().join("identity")).unwrap()), before);
    assert!(!empty.path("beanpole").exists());
}

#[test]
fn without_the_key_each_host_is_invited_again_under_its_old_name() {
    let (lost, mut server) = Machine::created("");
    let (mut app, operator) = (App::join(&lost), log_in(&lost));
    app.put();
    let restore = back_up(&lost);
    server.kill();
    let heir = heir_of(&lost);
    heir.output(&format!("{restore} {MEMBER}"));
    let _server = heir.serve(&heir.on_loopback("cluster create"), FOUNDED);
    assert_eq!(operator.run("cluster status --profile default").code, Some(69));

    let token = heir.invite(AGENT_INVITATION);
    app.machine
        .output(&format!("agent --join {token} --foreground --listen 127.0.0.1:{}", app.port));
    operator.output(&format!("login {}", heir.invite(&format!("--admin ops {MEMBER}"))));
    app.put();
    assert_eq!(remote_status(&operator)["jobs"], 2);
    assert_eq!(app.agent.ended(), None);
}

#[test]
fn a_restore_lists_the_credentials_that_it_brings_back() {
    let (member, _server) = Machine::created("");
    member.output(&format!("token new shop --allow put=mail {MEMBER}"));
    member.invite(MEMBER);
    member.invite(&format!("--admin late --expires 1s {MEMBER}"));
    let restore = back_up(&member);
    member.output(&format!("token revoke shop {MEMBER}"));
    let has_expired = || member.output(&format!("token list {MEMBER}")).contains("expired");
    wait_until("the invitation expires", PATIENCE, has_expired);
    let said = member.run(&format!("{restore} -b first")).stderr;
    assert!(!said.contains("invitation for late"), "{said}");
    assert!(said.contains("\n  shop put=mail\n") && said.contains("(member invitation)"), "{said}");
    let listed = &member.json(&format!("{restore} -b second"))["credentials"];
    assert!(listed.as_array().unwrap().contains(&"shop".into()), "{listed}");
}

#[test]
fn a_restore_in_place_keeps_the_old_data_and_repeating_it_loses_nothing() {
    let (member, mut server) = Machine::created("");
    let app = App::join(&member);
    let restore = member.on_loopback(&back_up(&member));
    app.put();
    server.kill();
    let identity = fs::read(member.data().join("identity")).unwrap();

    // The keys are on this host.
    for (options, jobs) in [("", 0), ("", 1), (" --again", 0)] {
        let _server = member.serve(&format!("{restore}{options}"), FOUNDED);
        assert_eq!(status(&member)["jobs"], jobs);
        app.put();
    }
    assert_eq!(fs::read(member.data().join("previous-1/identity")).unwrap(), identity);
    assert!(member.data().join("previous-2/wal").exists());
    assert!(!member.data().join("previous-3").exists());

    drop(member.serve(&member.recovery(), FOUNDED));
    let mut server = member.serve(&restore, FOUNDED);
    assert_eq!(status(&member)["jobs"], 1);
    fs::remove_dir_all(member.path("backup")).unwrap();
    back_up(&member);
    server.kill();
    expect_refusal(&member, &restore, "already restored from another backup");
}

#[test]
fn a_trial_attracts_no_agent_even_at_the_address_of_a_member() {
    let (member, mut server) = Machine::created("");
    let (app, key) = (App::join(&member), recovery_key(&member));
    app.put();
    let trial = member.on_loopback(&format!("{} --recovery-key {key} --trial", back_up(&member)));
    server.kill();
    assert!(member.run(&trial).stderr.contains("a trial must not replace"));

    let bench = heir_of(&member);
    expect_refusal(&bench, &format!("{trial} --config production.toml"), "--config");
    let mut tried = bench.serve(&trial, "The trial is running");
    assert!(!["beanpole-recovery-", FOUNDED, "old CA"].iter().any(|it| bench.log().contains(it)));
    assert_eq!(status(&bench)["jobs"], 1);
    assert_ne!(recovery_key(&bench), key);
    wait_for_log(|| app.machine.log(), "not signed by a trusted CA");
    tried.kill();

    let _server = start(&member, READY);
    app.put();
    wait_until("the member has both jobs", PATIENCE, || status(&member)["jobs"] == 2);
}

#[test]
fn a_single_server_is_restored_in_place() {
    let host = Machine::new();
    let config = format!("data_dir = \"data\"\nlisten = \"127.0.0.1\"\nport = {}\n", host.port);
    fs::write(host.path("config.toml"), config).unwrap();
    let mut server = host.serve("--config config.toml", READY);
    host.output("tube put mail kept -b data");
    host.output("backup --to backup -b data");
    host.output("tube put mail later -b data");
    server.kill();
    fs::write(host.path("empty.toml"), "").unwrap();
    expect_refusal(&host, "restore --from backup --config empty.toml", "has no `data_dir`");
    let line = "restore --from backup --config config.toml --foreground";
    let _server = host.serve(line, "The server is running");
    assert_eq!(host.json("cluster status -b data")["jobs"], 1);
    assert!(host.path("data/previous-1/identity").exists());
}

#[test]
fn a_backup_has_the_secret_and_the_tokens_that_the_settings_name() {
    let (lost, mut server) = Machine::created("");
    server.kill();
    let config = lost.data().join("config.toml");
    let files = [("secret", "a secret that was changed by hand"), ("tokens", "# moved\n")];
    for (name, text) in files {
        let old = format!("credentials/{name}");
        fs::copy(lost.data().join(&old), lost.data().join(name)).unwrap();
        fs::write(lost.data().join(name), text).unwrap();
        fs::write(&config, fs::read_to_string(&config).unwrap().replace(&old, name)).unwrap();
    }
    let (_lost, heir) = (start(&lost, READY), Machine::new());
    let restore = format!("{} --force --recovery-key {}", back_up(&lost), recovery_key(&lost));
    let _heir = heir.serve(&heir.on_loopback(&restore), FOUNDED);
    for (name, text) in files {
        assert_eq!(fs::read_to_string(heir.data().join("credentials").join(name)).unwrap(), text);
    }
}

#[test]
fn the_hosts_of_the_old_ca_end_however_the_member_is_started() {
    let (lost, _server) = Machine::created("");
    let (_operator, heir) = (log_in(&lost), Machine::new());
    let place = format!("--address 127.0.0.1 --port {} {MEMBER}", heir.port);
    heir.output(&format!("{} --no-start {place}", back_up(&lost)));
    let _restored = start(&heir, READY);
    assert_eq!(heir.json(&format!("token list {MEMBER}"))["tokens"], serde_json::json!([]));
}
