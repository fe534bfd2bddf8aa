//! The set-up commands catch common mistakes, and a container can run without logging a secret.

use std::path::Path;

use serde_json::Value;

use super::scene::{AGENT, AGENT_READY, JOINED};
use crate::support::{
    Ended, MEMBER, Machine, PATIENCE, Target, left_out, run_to_end, wait_for_log, wait_until,
};

/// Runs the shell command `$0` as an ordinary user. Only its own mount namespace has the units.
const WITH_UNITS: &str = r#"
    mount -n -t tmpfs none /run && mount -n -t tmpfs none /lib/systemd &&
    mkdir -p /run/systemd/system /lib/systemd/system &&
    for unit in beanpole beanpole-agent beanpole-monitor; do touch /lib/systemd/system/$unit.service; done &&
    exec unshare --user sh -c "$0""#;

const QUESTION: &str = "Continue without sudo?";

fn without_sudo(host: &Machine, script: &str) -> Ended {
    let mut command = host.program(Path::new("env"));
    command.args([
        "unshare",
        "--mount",
        "--propagation",
        "private",
        "sh",
        "-c",
        WITH_UNITS,
        script,
    ]);
    command
        .env("PROGRAM", Target::Beanpole.program().expect("it was built"))
        .env("SHELL", "/bin/sh");
    run_to_end(&mut command).expect("it ends")
}

#[test]
fn a_person_who_forgets_sudo_is_asked_before_a_token_is_spent() {
    let host = Machine::new();
    if without_sudo(&host, "script -qec true /dev/null").code != Some(0) {
        return left_out("the file system going down, or read-only: nothing can be mounted");
    }
    let typed = |line: &str, answer: &str| {
        let command = format!("timeout --foreground 10 \"$PROGRAM\" {line}");
        without_sudo(&host, &format!("echo {answer} | script -qec '{command}' /dev/null"))
    };
    let (member, _server) = Machine::created("");
    let place = format!("--address 127.0.0.1 --port {}", host.port);
    let join = format!("join {} {place}", member.invite(MEMBER));
    let restore = format!("restore --from missing {place}");
    for line in [
        &join,
        &restore,
        &format!("cluster create {place}"),
        &format!("agent --listen 127.0.0.1:0 --join {}", member.invite(AGENT)),
        &format!("monitor --listen 127.0.0.1:0 --join {}", member.invite("--monitor prometheus")),
    ] {
        let ended = typed(line, "n");
        assert!(ended.code == Some(1) && ended.stdout.contains(QUESTION), "{line}: {ended:?}");
        assert!(!host.path("beanpole").exists(), "{line}");
    }
    // Each of these gets as far as the backup.
    for (ended, is_asked) in [
        (typed(&restore, "y"), true),
        (typed(&format!("{restore} --foreground"), "n"), false),
        (without_sudo(&host, &format!("\"$PROGRAM\" {restore} 2>&1")), false),
    ] {
        assert!(ended.stdout.contains("missing"), "{ended:?}");
        assert_eq!(ended.stdout.contains(QUESTION), is_asked, "{ended:?}");
    }
    assert!(typed("cluster recover", "").stdout.contains("with sudo"));
    let other = Machine::new();
    let _joined = other.serve(&format!("{join} --foreground"), JOINED);
}

#[test]
fn the_first_of_two_members_is_told_to_remove_the_lost_one() {
    let ((first, _server), second) = (Machine::created(""), Machine::new());
    let mut joined = second.join(&first, "");
    first.output("tube put mail x");
    let cluster = first.json("cluster status")["cluster"].clone();
    joined.kill();
    let status = wait_for_log(|| first.run("cluster status").stdout, "lost for good");
    assert_ne!(first.json("cluster status")["phase"], "serving", "{status}");
    assert!(
        status.contains("`beanpole cluster remove 2`") && !status.contains("cluster recover"),
        "{status}"
    );
    first.output("cluster remove 2");
    wait_until("it serves", PATIENCE, || first.run("cluster status").code == Some(0));
    let status = first.json("cluster status");
    assert_eq!((&status["cluster"], status["jobs"].as_u64()), (&cluster, Some(1)));
}

#[test]
fn a_new_member_that_cannot_be_reached_is_told_to_check_its_address() {
    let ((member, _server), host) = (Machine::created(""), Machine::new());
    let ended = member.run(&format!("cluster add 127.0.0.1:{}", host.port + 90));
    assert!(format!("{ended:?}").contains("--address of `join`"), "{ended:?}");
    // The unknown member ends the command before anybody dials this address.
    let join = format!("join {}", member.invite(MEMBER));
    let ended = host
        .run(&format!("{join} --address 192.0.2.1 --port {} --foreground --replace 99", host.port));
    assert!(ended.stderr.contains("--address takes the name of the host that joins"), "{ended:?}");
    let _joined = host.serve(&host.on_loopback(&join), JOINED);
    assert!(!host.log().contains("is not an address of this host"));
}

#[test]
fn containers_log_json_without_a_secret_or_its_hash() {
    let (member, mut created) = Machine::created("");
    created.kill();
    let _server = member.serve("--config beanpole/member/config.toml -VV", "ready, listening");
    wait_until("it serves", PATIENCE, || member.run("cluster status").code == Some(0));
    let [peer, app, monitor] = [(); 3].map(|()| Machine::new());
    let _peer = peer.join(&member, "");
    let start = |host: &Machine, command: &str, invitation: &str| {
        let flags = "--foreground --listen 127.0.0.1:0 --log-format json";
        host.start(&format!("{command} {flags} --join {}", member.invite(invitation)), AGENT_READY)
    };
    let _agent = start(&app, "agent -V", &format!("{AGENT} --fleet"));
    let _monitor = start(&monitor, "monitor", "--monitor prometheus");
    let operator = member.log_in("--admin ops");
    for line in ["token new script --allow put=*", "cluster recovery-key", "backup --to backup"] {
        operator.output(line);
    }
    let is_json = |line: &str| serde_json::from_str::<Value>(line).is_ok_and(|it| it.is_object());
    assert!(app.log().lines().all(is_json));
    assert!(monitor.log().lines().any(is_json));
    // Apart from the cluster's id, only secrets and hashes have so many hexadecimal digits.
    let status = member.json("cluster status");
    for host in [&member, &peer, &app, &monitor] {
        let log = host.log().replace(status["cluster"].as_str().unwrap(), "");
        assert_eq!(log.split(|it: char| !it.is_ascii_hexdigit()).find(|it| it.len() >= 32), None);
    }
}
