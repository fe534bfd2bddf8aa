//! Tests that this build works with the files that a release's `cluster create`, `join`, `agent --join` and
//! `login` have written.

use std::fs;
use std::process::Command;

use beanpole_chaos::testbed::ready_port;

use super::{Left, NEWEST, SEGMENT_SIZE, format_of, left, take_turn};
use crate::support::{Client, Machine, PATIENCE, Process, wait_for_log, wait_until};

/// A test that listens here may use the addresses of the members. See `generator/operated_scenes.py`.
const TURN_ADDRESS: &str = "127.0.112.100:11500";
/// Stands for the directory of the archive in its configuration files. See `make.py`.
const ROOT: &str = "@ROOT@";

/// Three running members.
struct Members {
    // Fields are dropped in this order: the servers have to end before their directories are removed.
    _servers: [Process; 3],
    machines: [Machine; 3],
}

#[test]
fn members_rise_to_the_newest_level_and_the_profile_finds_everything() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("created") {
        let (members, operator) = (Members::start(&left), machine(&left, "operator"));
        // Without the variable, commands would prefer a server that is installed on this machine.
        let command = |line: &str| {
            let mut command = operator.command(line);
            command.env("BEANPOLE_PROFILE", "default");
            command
        };
        let socket = members.machines[2].data().join("client.sock");
        left.answers().compare(command, || Client::unix(&socket).expect("the member listens"));
    }
}

#[test]
fn an_agent_starts_with_its_stored_files_and_keeps_its_permissions() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("created") {
        let (_members, app) = (Members::start(&left), machine(&left, "agent"));
        let _agent = app.start("agent --listen 127.0.0.1:0", "ready, listening");
        let port = ready_port(&app.log()).expect("the log names the port");
        let mut client = Client::tcp(port).expect("the agent listens");
        let mut ask = |command: &str| client.ask(command).expect("the agent answers");
        assert_eq!(ask("use early-mail"), "UNKNOWN_COMMAND");
        assert_eq!(ask("use app"), "USING app");
        assert_eq!(ask("watch app"), "WATCHING 2");
        assert!(ask("put 0 0 60 3\r\nnew").starts_with("INSERTED "));
        for body in ["put through the agent", "new"] {
            let reserved = ask("reserve-with-timeout 0");
            assert_eq!(reserved.split_once("\r\n").map(|it| it.1), Some(body), "{reserved}");
            let id = reserved.split(' ').nth(1).expect("it is RESERVED ID BYTES");
            assert_eq!(ask(&format!("delete {id}")), "DELETED");
        }
    }
}

#[test]
fn an_open_invitation_admits_a_new_member_with_the_stored_ca() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("created") {
        let (members, newcomer) = (Members::start(&left), Machine::new());
        let line = format!("join {}", left.answers().secret("member invitation"));
        let _server = newcomer.spawn(&mut server(&newcomer, &newcomer.on_loopback(&line)));
        wait_for_log(|| newcomer.log(), "This host is member 4");
        let jobs = |it: &Machine| it.json("cluster status -b beanpole/member")["jobs"].as_u64();
        let stored = jobs(&members.machines[0]);
        assert!(stored > Some(0), "{stored:?}");
        assert_eq!(jobs(&newcomer), stored);
    }
}

#[test]
fn an_upgraded_cluster_has_a_recovery_key_and_survives_its_loss() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("created") {
        let (members, heir) = (Members::start(&left), Machine::new());
        let (app, operator) = (machine(&left, "agent"), machine(&left, "operator"));
        let _agent = app.start("agent --listen 127.0.0.1:0", "ready, listening");
        let port = ready_port(&app.log()).expect("the log names the port");
        let key = operator.output("cluster recovery-key --profile default");
        for member in &members.machines {
            assert_eq!(member.output("cluster recovery-key -b beanpole/member"), key);
        }
        let status = || operator.json("cluster status --profile default");
        let before = status();
        operator.output("backup --to backup --profile default");
        drop(members);

        let address = before["members"][1]["address"].as_str().expect("an address");
        let (host, member_port) = address.split_once(':').expect("it has a port");
        let line = format!(
            "restore --from {} --recovery-key {} --address {host} --port {} --foreground",
            operator.path("backup").display(),
            key.trim(),
            member_port.parse::<u16>().expect("a port") - 90
        );
        let _server = heir.spawn(&mut server(&heir, &line));
        wait_for_log(|| heir.log(), "beanpole join ");
        let mut client = Client::tcp(port).expect("the agent listens");
        client.expect("watch app", "WATCHING 2");
        let reserved = client.ask("reserve-with-timeout 0").expect("the agent answers");
        assert!(reserved.ends_with("put through the agent"), "{reserved}");
        assert_ne!(status()["cluster"], before["cluster"]);
    }
}

#[test]
fn a_backup_without_keys_becomes_a_cluster_whose_hosts_can_be_invited_again() {
    for left in left("created-backup") {
        let heir = Machine::new();
        let line = format!("restore --from {}", left.home.path().join("backup").display());
        let _server = heir.spawn(&mut server(&heir, &heir.on_loopback(&line)));
        wait_for_log(|| heir.log(), "beanpole join ");
        assert!(heir.log().contains("end with the old CA:\n  app "), "{}", heir.log());
        assert!(heir.json("cluster status -b beanpole/member")["jobs"].as_u64() > Some(0));
        heir.invite("--agent app --allow put=app -b beanpole/member");
    }
}

impl Members {
    /// Starts each member with its own configuration file, and waits until the level has risen.
    fn start(left: &Left) -> Self {
        let machines = ["1", "2", "3"].map(|host| machine(left, host));
        let line = "--config beanpole/member/config.toml";
        let servers = machines.each_ref().map(|it| it.spawn(&mut server(it, line)));
        let members = Self { _servers: servers, machines };
        for machine in &members.machines {
            wait_for_log(|| machine.log(), "ready, listening");
            let status = || machine.json("cluster status -b beanpole/member");
            wait_until("the level has risen", PATIENCE, || status()["level"] == NEWEST);
            assert_eq!(format_of(&machine.data()), NEWEST, "{}", left.name);
        }
        members
    }
}

/// Moves the files of a host in the archive to a machine of its own.
fn machine(left: &Left, host: &str) -> Machine {
    let (machine, state) = (Machine::new(), format!("{host}/beanpole"));
    let moved = machine.path("beanpole");
    fs::rename(left.home.path().join(&state), &moved).expect("both are temporary");
    let config = machine.data().join("config.toml");
    if config.exists() {
        let text = fs::read_to_string(&config).expect("it is text");
        let moved = moved.to_str().expect("a path made here");
        fs::write(config, text.replace(&format!("{ROOT}/{state}"), moved)).expect("it is writable");
    }
    machine
}

/// A command that runs a member. The configured metrics port is on 127.0.0.1, where the turn does not protect it.
fn server(machine: &Machine, line: &str) -> Command {
    let mut command = machine.command(line);
    command.env("BEANPOLE_METRICS", "0").env("BEANPOLE_SEGMENT_SIZE_MAX", SEGMENT_SIZE);
    command
}
