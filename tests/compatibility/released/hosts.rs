//! Runs this build on the members, agents and operators of a release's cluster.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use beanpole_testbed::ready_port;

use super::{Left, NEWEST, SEGMENT_SIZE, format_of};
use crate::support::{Client, Machine, PATIENCE, Process, wait_for_log, wait_until};

/// The addresses of the members, which are in their data. See `generator/operated_scenes.py`.
pub(super) const PEERS: [&str; 3] = ["127.0.112.1:11590", "127.0.112.2:11590", "127.0.112.3:11590"];
/// A test that listens here may use those addresses.
pub(super) const TURN_ADDRESS: &str = "127.0.112.100:11500";
/// The port of the shared agents, on the hosts of [`PEERS`].
const SHARED_AGENT_PORT: u16 = 11500;
/// Stands for the directory of the archive in its configuration files. See `make.py`.
const ROOT: &str = "@ROOT@";

/// Three running members.
pub(super) struct Members {
    // Fields are dropped in this order: the servers have to end before their directories are removed.
    pub(super) servers: [Process; 3],
    pub(super) machines: [Machine; 3],
}

/// A running agent that may use the tube `app`.
pub(super) struct Agent {
    _process: Process,
    machine: Machine,
}

impl Members {
    /// Starts each member with its own configuration file, and finishes the upgrade.
    pub(super) fn start(left: &Left) -> Self {
        Self::start_with(left, |_| "--config beanpole/member/config.toml".to_owned())
    }

    /// The same, with the command `line` for each place in [`PEERS`].
    pub(super) fn start_with(left: &Left, line: impl Fn(usize) -> String) -> Self {
        let machines = ["1", "2", "3"].map(|host| machine(left, host));
        let servers = [0, 1, 2].map(|at| machines[at].spawn(&mut server(&machines[at], &line(at))));
        let members = Self { servers, machines };
        members.machines.iter().for_each(|it| drop(wait_for_log(|| it.log(), "ready, listening")));
        members.machines[0].output("cluster finish-upgrade -b beanpole/member");
        for machine in &members.machines {
            let status = || machine.json("cluster status -b beanpole/member");
            wait_until("the level has risen", PATIENCE, || status()["level"] == NEWEST);
            assert_eq!(format_of(&machine.data()), NEWEST, "{}", left.name);
        }
        members
    }

    /// Repeats the recorded commands with the operator's profile, and the conversations with a member.
    pub(super) fn compare_answers(&self, left: &Left) {
        let operator = machine(left, "operator");
        // Without the variable, commands would prefer a server that is installed on this machine.
        let command = |line: &str| {
            let mut command = operator.command(line);
            command.env("BEANPOLE_PROFILE", "default");
            command
        };
        let socket = self.machines[2].data().join("client.sock");
        left.answers().compare(command, || Client::unix(&socket).expect("the member listens"));
    }

    /// Starts the shared agent of a member's host from its stored files, and connects to its stored address.
    pub(super) fn shared_agent(&self, at: usize) -> (Process, Client) {
        let (machine, log) = (&self.machines[at], self.machines[at].path("agent.log"));
        let file = File::create(&log).expect("the directory is writable");
        let agent = Process::logging(&mut machine.command("agent"), file).expect("it starts");
        wait_for_log(|| fs::read_to_string(&log).unwrap_or_default(), "ready, listening");
        let mut address: SocketAddr = PEERS[at].parse().expect("an address");
        address.set_port(SHARED_AGENT_PORT);
        (agent, Client::to(address).expect("the agent listens"))
    }
}

impl Agent {
    /// Starts the agent of the scene with its stored files and these options.
    pub(super) fn start(left: &Left, options: &str) -> Self {
        let machine = machine(left, "agent");
        let line = format!("agent --listen 127.0.0.1:0 {options}");
        Self { _process: machine.start(line.trim_end(), "ready, listening"), machine }
    }

    pub(super) fn connect(&self) -> Client {
        let port = ready_port(&self.machine.log()).expect("the log names the port");
        Client::tcp(port).expect("the agent listens")
    }

    /// Checks its permissions, and works off the job of the release and a new one.
    pub(super) fn expect_work(&self) {
        let mut client = self.connect();
        client.expect("use early-mail", "UNKNOWN_COMMAND");
        client.expect("use app", "USING app");
        client.expect("watch app", "WATCHING 2");
        client.expect_prefix("put 0 0 60 3\r\nnew", "INSERTED ");
        for body in ["put through the agent", "new"] {
            let reserved = client.ask("reserve-with-timeout 0").expect("the agent answers");
            assert_eq!(reserved.split_once("\r\n").map(|it| it.1), Some(body), "{reserved}");
            let id = reserved.split(' ').nth(1).expect("it is RESERVED ID BYTES");
            client.expect(&format!("delete {id}"), "DELETED");
        }
    }
}

/// Moves the files of a host in the archive to a machine of its own.
pub(super) fn machine(left: &Left, host: &str) -> Machine {
    let (machine, state) = (Machine::new(), format!("{host}/beanpole"));
    let moved = machine.path("beanpole");
    fs::rename(left.home.path().join(&state), &moved).expect("both are temporary");
    let configs = ["config.toml", "declared.toml"].map(|name| machine.data().join(name));
    for config in configs.iter().filter(|it| it.exists()) {
        let text = fs::read_to_string(config).expect("it is text");
        let moved = moved.to_str().expect("a path made here");
        fs::write(config, text.replace(&format!("{ROOT}/{state}"), moved)).expect("it is writable");
    }
    machine
}

/// A command that runs a member. The configured metrics port is on 127.0.0.1, where the turn does not protect it.
pub(super) fn server(machine: &Machine, line: &str) -> Command {
    let mut command = machine.command(line);
    command.env("BEANPOLE_METRICS", "0").env("BEANPOLE_SEGMENT_SIZE_MAX", SEGMENT_SIZE);
    command
}

/// The command that makes a backup the first member of a cluster, at one of [`PEERS`].
pub(super) fn restore_line(backup: &Path, key: &str, peer: &str) -> String {
    let (host, member_port) = peer.split_once(':').expect("it has a port");
    format!(
        "restore --from {} --recovery-key {key} --address {host} --port {} --foreground",
        backup.display(),
        member_port.parse::<u16>().expect("a port") - 90
    )
}
