//! The commands that a cluster from `cluster create` advises.

use std::fs;

use beanpole_testbed::ready_port;

use super::terminal::{LOCAL, READY, REMOTE, Terminal, command_in, start};
use crate::support::{CREATED, Client, JOINED, Machine, Process, wait_for_log};

const ALERTS: &str = include_str!("../../../packaging/prometheus/beanpole.rules.yml");

#[test]
fn a_pasted_command_changes_the_cluster_whose_message_named_it() {
    let terminal = Terminal::new();
    let _server = terminal.create();
    let top = "beanpole top --once --every 1";
    let backups = [
        format!("{top} {LOCAL}"),
        format!("{top} {REMOTE}"),
        format!(r#"export BEANPOLE_DATA_DIR="it's mine"; {top}"#),
        format!("export BEANPOLE_PROFILE='my staging'; {top}"),
    ];
    let backups = backups.map(|line| terminal.advised(&line, "beanpole backup"));
    for (at, backup) in backups.iter().enumerate() {
        // The directory may have a longer series.
        assert!(!backup.contains("--keep"), "{backup}");
        terminal.paste(&backup.replace("DIR", &format!("copy-{at}")), &[]);
    }
    terminal.expect_gone("(backup)");
}

#[test]
#[ignore = "release: long"]
fn pasted_commands_change_only_the_access_that_they_are_about() {
    let terminal = Terminal::new();
    let _server = terminal.create();
    let fleet = format!(
        "beanpole cluster invite --agent 'web;(eu)' --fleet --idle 9d --expires 1d {REMOTE}"
    );
    let join = terminal.advised(&format!("{fleet} --allow put=a"), "beanpole agent --join");
    let renewal = terminal.fix(REMOTE, "beanpole cluster invite --agent");
    assert!(terminal.paste(&renewal.replace("..", "put=a"), &[]).contains(&join));
    terminal.expect_gone("(fleet-invitation)");

    let host = Machine::new();
    let _agent = start(&host, &format!("{join} --listen 127.0.0.1:0"), READY);
    let tokens = terminal.run(&format!("beanpole token list {LOCAL}"));
    assert!(tokens.contains("in 8 d") || tokens.contains("in 9 d"), "--idle was reset: {tokens}");
    let port = ready_port(&host.log()).unwrap();
    let can_put =
        || Client::tcp(port).unwrap().put("0 9999 60", b"job").unwrap().starts_with("INSERTED");
    assert!(!can_put());
    let grant = command_in(&wait_for_log(|| host.log(), "token set"), "beanpole token set");
    terminal.paste(&format!("{grant} {LOCAL}"), &["tokens"]);
    assert!(can_put());

    let wider = format!("{fleet} --allow 'put=*' 'work=$b'");
    terminal.paste(&terminal.advised(&wider, "beanpole token set"), &["tokens"]);
    assert!(!terminal.run(&wider).contains("old permissions"));
    terminal.paste(&format!("{} {LOCAL}", command_in(ALERTS, "beanpole cluster dismiss")), &[]);
    terminal.expect_gone("(fleet-invitation)");

    let again = format!("beanpole token new 'app;1' --allow put=sms {REMOTE}");
    let change = terminal.advised(&again, "beanpole token set").replace("..", "put=sms");
    assert!(terminal.paste(&change, &["tokens"]).contains("added: put=sms"));

    terminal.run(&format!("beanpole token new former --allow admin {LOCAL}"));
    let rotate = terminal
        .advised(&format!("beanpole token revoke former {REMOTE}"), "beanpole cluster rotate");
    assert!(terminal.paste(&rotate, &["tokens"]).contains("beanpole-recovery-"));
}

#[test]
#[ignore = "release: long"]
fn pasted_commands_add_replace_and_recover_the_members_of_a_created_cluster() {
    let (terminal, hosts) = (Terminal::new(), [(); 3].map(|()| Machine::new()));
    let mut first = terminal.create();
    let before = terminal.queue(LOCAL);
    let invite = terminal.fix(REMOTE, "beanpole cluster invite");
    let invited = || command_in(&terminal.paste(&invite, &["tokens"]), "beanpole join");
    let [mut second, mut third] = [0, 1].map(|it| join(&hosts[it], &invited()));
    terminal.expect_gone("(no-redundancy)");

    third.kill();
    let replace = terminal.fix(LOCAL, "beanpole join").replace("ID", "3");
    let mut fourth =
        join(&hosts[2], &replace.replace("TOKEN", invited().split(' ').nth(2).unwrap()));
    terminal.expect_gone("PROBLEM");
    let dismiss = terminal.fix(REMOTE, "beanpole cluster dismiss removed-member");
    terminal.paste(&dismiss, &[]);
    terminal.expect_gone("(removed-member)");
    terminal.run(&format!("{dismiss} --undo"));
    terminal.paste(&terminal.fix(REMOTE, "beanpole cluster rotate"), &["tokens"]);
    terminal.expect_gone("(removed-member)");

    second.kill();
    fourth.kill();
    let recover = terminal.fix(LOCAL, "beanpole cluster recover");
    first.kill();
    let _first = start(&terminal.host, &terminal.confirmed(&recover), CREATED);
    assert_eq!(terminal.queue(REMOTE), before);
    // On the member, a rotation would wait for the idle operator.
    let rotation = |text: &str| command_in(text, "beanpole cluster rotate") + " --wait 0s";
    let rotate = rotation(&terminal.host.log());
    assert!(terminal.paste(&rotate, &["tokens"]).contains("beanpole-recovery-"));

    join(&Machine::new(), &invited()).kill();
    let removed = terminal.run(&terminal.fix(LOCAL, "beanpole cluster remove"));
    terminal.paste(&terminal.fix(REMOTE, "beanpole cluster dismiss no-redundancy"), &[]);
    terminal.expect_gone("PROBLEM");
    assert_eq!(terminal.queue(LOCAL), before);
    terminal.paste(&rotation(&removed), &["tokens"]);
    terminal.expect_gone("(removed-member)");
}

#[test]
fn advice_for_a_reinstalled_host_neither_adds_a_member_nor_ends_a_fleet() {
    let (member, _server) = Machine::created("");
    let login = format!("login {}", member.invite("--admin alice"));
    let (laptop, reinstalled) = (Machine::new(), Machine::new());
    laptop.output(&login);
    let used_up = reinstalled.run(&login).stderr;
    assert!(
        used_up.contains("--admin") && !used_up.contains("beanpole cluster invite"),
        "{used_up}"
    );

    laptop.output("cluster invite --agent web --fleet --allow put=*");
    let taken = member.run("cluster invite --admin alice").stderr;
    assert!(taken.contains("use another name") && !taken.contains("token revoke"), "{taken}");

    let replaced = laptop.run(&format!("login {}", member.invite("--backup nightly"))).stderr;
    assert!(replaced.contains("has replaced your login as alice"), "{replaced}");
}

#[test]
#[ignore = "release: long"]
fn a_member_that_is_replaced_on_its_own_host_keeps_its_ports() {
    let ((first, _server), second, third) = (Machine::created(""), Machine::new(), Machine::new());
    let _second = second.join(&first, "");
    third.join(&first, "").kill();
    let line = format!("join {} --address 127.0.0.1 --replace 3", first.invite(""));
    let on_wrong_host = second.run(&line).stderr;
    assert!(on_wrong_host.contains("is already member 2"), "{on_wrong_host}");
    let _fourth = third.serve(&line, "is member 4");
    assert!(first.output("cluster status").contains(&format!("127.0.0.1:{}", third.port + 90)));
}

fn join(host: &Machine, command: &str) -> Process {
    start(host, &host.on_loopback(&command.replace(" --address HOST", "")), JOINED)
}

#[test]
fn starts_without_the_configuration_are_no_crash_loop() {
    let ((first, _first), second) = (Machine::created(""), Machine::new());
    let mut server = second.join(&first, "");
    server.signal(rustix::process::Signal::TERM).unwrap();
    server.wait_for_end(crate::support::PATIENCE).unwrap();
    let unconfigured = second.run("-b beanpole/member -l unix:socket");
    assert!(unconfigured.stderr.contains("with --config"), "{unconfigured:?}");
    // Without its credentials, as in a manual setup, only the log shows that this is a member.
    let (credentials, aside) = (second.data().join("credentials"), second.path("credentials"));
    fs::rename(&credentials, &aside).unwrap();
    for _ in 0..4 {
        let refused = second.run("-b beanpole/member -l unix:socket");
        assert!(refused.stderr.contains("belongs to member 2"), "{refused:?}");
    }
    fs::rename(aside, credentials).unwrap();
    let _server = second.serve("--config beanpole/member/config.toml", "ready, listening");
    assert!(!first.output("cluster status").contains("has crashed"));
}

#[test]
fn the_only_member_does_not_serve_without_its_cluster_table() {
    let (member, mut server) = Machine::created("");
    server.kill();
    fs::write(member.path("plain.toml"), "data_dir = 'beanpole/member'\n").unwrap();
    for options in ["--config plain.toml", "--config /dev/null -b beanpole/member"] {
        let line = format!("{options} -l unix:socket");
        member.expect_harmless_refusal(&line, "has the queue of a cluster member");
    }
}

#[test]
fn a_login_does_not_hide_that_the_member_of_its_host_is_down() {
    let ((host, mut server), (other, _other)) = (Machine::created(""), Machine::created(""));
    host.output(&format!("login {}", other.invite("--admin ann")));
    server.signal(rustix::process::Signal::TERM).unwrap();
    server.wait_for_end(crate::support::PATIENCE).unwrap();
    for check in ["health --ready", "cluster status --fail-on problem"] {
        assert_eq!(host.run(check).code, Some(69), "{check}");
    }
    let listed = host.run("tube list");
    assert!(listed.code == Some(0) && listed.stderr.contains("is not running"), "{listed:?}");
    assert_eq!(host.run("tube list --profile default").stderr, "");
}
