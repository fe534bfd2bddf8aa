//! A command names a risk at the moment when it arises, and says nothing of it otherwise.

use std::fs;

use crate::support::{Machine, PATIENCE, wait_until};

#[track_caller]
fn expect_only_from(host: &Machine, (risky, safe): (&str, &str), words: &str) {
    for (line, is_risky) in [(risky, true), (safe, false)] {
        let ended = host.run(line);
        assert_eq!(
            (ended.code, ended.stderr.contains(words)),
            (Some(0), is_risky),
            "{line}: {ended:?}"
        );
    }
}

#[test]
fn a_check_names_what_would_fail_or_be_exposed() {
    let host = Machine::with_variables(&[("BEANPOLE_DATA_DIR", "/exported")]);
    fs::write(host.path("file"), "data_dir = '/configured'").unwrap();
    for file in ["damaged/identity", "lost/wal"] {
        fs::create_dir(host.path(file).parent().unwrap()).unwrap();
        fs::write(host.path(file), "x").unwrap();
    }
    for (common, risky, safe, words) in [
        ("-l", "192.0.2.1", "127.0.0.2", "192.0.2.1, which is not an address of this host"),
        ("-b", "damaged", "new", "damaged/identity"),
        ("-b", "lost", "new", "lost/identity"),
        ("-u", "no-such-user", "root", "the user no-such-user does not exist"),
        ("-b", "file/jobs", "new", "file is not a directory"),
        ("-b", "new/jobs", "new", "new does not exist"),
        ("-b new", "--must-exist", "-V", "new has no data"),
        ("--metrics 11300 -l", "0.0.0.0", "127.0.0.2", "listen and metrics both use port 11300"),
        ("--config file", "-V", "-b new", "is /exported, not /configured"),
        (
            "--console --console-password file --metrics",
            "0.0.0.0:80",
            "80",
            "can read its password",
        ),
    ] {
        let [risky, safe] = [risky, safe].map(|it| format!("--check-config {common} {it}"));
        expect_only_from(&host, (&risky, &safe), words);
    }
}

#[test]
fn permissions_fleets_and_rules_come_with_their_advice() {
    let (host, _server) = Machine::created("");
    host.output("token new app --allow put=* -b beanpole/member");
    for (common, risky, safe, words) in [
        (
            "cluster invite --agent",
            "a --allow work=*",
            "b --allow work=* put=*",
            "without the permission put",
        ),
        ("token set app --allow", "work=*", "look=*", "without the permission put"),
        ("cluster invite --allow put=* --agent", "c --fleet", "d", "at its first boot"),
        ("backup --keep 1 --to", "one", "many/", "becomes one backup"),
        ("tube set a", "expire=1h", "expire=", "batched or unique"),
        ("tube set a", "coalesce=true", "coalesce=false", "batched or unique"),
    ] {
        expect_only_from(&host, (&format!("{common} {risky}"), &format!("{common} {safe}")), words);
    }
}

#[test]
fn an_agent_without_options_gives_no_advice() {
    let host = Machine::new();
    let line =
        format!("agent --members 127.0.0.1:{} --listen 127.0.0.1:{}", host.port + 1, host.port);
    let _agent = host.start(&line, "ready, listening");
    assert!(!host.log().contains("--fail-after"), "{}", host.log());
    assert!(!host.log().contains("every host"), "{}", host.log());
}

#[test]
fn a_trial_on_localhost_is_closed_to_other_hosts() {
    let ((member, _server), host) = (Machine::created(""), Machine::new());
    member.output(&format!("backup --to {}", host.path("backup").display()));
    let line =
        format!("restore --trial --from backup --address localhost --port {} -b trial", host.port);
    let _trial = host.start(&line, "The trial is running");
    for port in [host.port + 1, host.port + 90] {
        let is_open = |address| std::net::TcpStream::connect((address, port)).is_ok();
        // The client port opens just after the member has begun to answer operators.
        wait_until("the port opens", PATIENCE, || is_open("127.0.0.1"));
        assert!(!is_open("127.0.0.2"));
    }
}

#[test]
fn a_check_notices_the_key_of_another_ca() {
    let (host, _server) = Machine::created("");
    let is_noticed = || {
        host.run("--config beanpole/member/config.toml --check-config")
            .stderr
            .contains("not the key of the CA")
    };
    assert!(!is_noticed());
    let dir = host.data().join("credentials");
    fs::copy(dir.join("member.key"), dir.join("ca.key")).unwrap();
    assert!(is_noticed());
}

#[test]
fn the_placeholder_of_a_printed_command_is_refused() {
    Machine::new()
        .expect_harmless_refusal("cluster create --address HOST", "replace this placeholder");
}
