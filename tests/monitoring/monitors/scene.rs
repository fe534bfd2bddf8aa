//! A created cluster, a monitor and an operator's console.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::monitoring::console::Visitor;
use crate::monitoring::metrics::{Answer, get};
use crate::support::{Client, Machine, PATIENCE, Process, wait_for_log};

pub(super) struct Member {
    pub(super) server: Process,
    pub(super) machine: Machine,
}

/// A command that serves a loopback port.
pub(super) struct Served {
    pub(super) process: Process,
    pub(super) machine: Machine,
    pub(super) port: u16,
}

impl Member {
    pub(super) fn first(options: &str) -> Self {
        let (machine, server) = Machine::created(options);
        Self { server, machine }
    }

    /// Another member of this one's cluster.
    pub(super) fn invite(&self, options: &str) -> Self {
        let machine = Machine::new();
        Self { server: machine.join(&self.machine, options), machine }
    }

    /// The first member of a restored cluster.
    pub(super) fn restore(machine: Machine, backup: &Path, key: &str) -> Self {
        Self { server: machine.restore(backup, key), machine }
    }

    /// Its member address.
    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.machine.port + 90)
    }

    pub(super) fn restart(&mut self) {
        self.server =
            self.machine.serve("--config beanpole/member/config.toml", "ready, listening");
    }

    /// Sends a request to its admin socket.
    pub(super) fn ask(&self, request: &Value) -> Value {
        let mut socket = Client::unix(&self.machine.data().join("admin.sock")).expect("it listens");
        socket.send(format!("{request}\n").as_bytes()).expect("it reads");
        serde_json::from_slice(&socket.line(b"\n", PATIENCE).expect("it answers"))
            .expect("it is JSON")
    }

    pub(super) fn agent(&self, name: &str) -> Served {
        let (machine, token) = (
            Machine::new(),
            self.machine.invite(&format!("--agent {name} --allow put=* --allow work=*")),
        );
        let port = machine.port + 1;
        let process = machine.start(
            &format!("agent --join {token} --listen 127.0.0.1:{port} --foreground"),
            "ready, listening",
        );
        Served { process, machine, port }
    }

    pub(super) fn monitor(&self) -> Served {
        let command = self.machine.output("cluster invite --monitor prometheus");
        let token = command.trim().strip_prefix("beanpole monitor --join ").expect("the command");
        let line = format!("monitor --join {} --listen 0 --foreground", token.trim_matches('\''));
        Served::start(Machine::new(), &line)
    }

    /// The console of a new operator, whom `cluster invite --admin` gets these arguments for.
    pub(super) fn console(&self, operator: &str) -> Served {
        Served::start(self.machine.log_in(&format!("--admin {operator}")), "console")
    }
}

impl Served {
    pub(super) fn start(machine: Machine, line: &str) -> Self {
        let file = |name| File::create(machine.path(name)).expect("the directory is writable");
        let mut command = machine.command(line);
        command.stdin(Stdio::null()).stdout(file("stdout")).stderr(file("log"));
        let process = Process::start(&mut command).expect("the program can be started");
        let mut served = Self { process, machine, port: 0 };
        let printed = wait_for_log(|| served.stdout(), "http://127.0.0.1:");
        let (_, rest) = printed.split_once("http://127.0.0.1:").expect("it was printed");
        served.port = rest.split('/').next().and_then(|it| it.parse().ok()).expect("a port");
        served
    }

    pub(super) fn connect(&self) -> Client {
        Client::tcp(self.port).expect("the agent listens")
    }

    pub(super) fn stdout(&self) -> String {
        fs::read_to_string(self.machine.path("stdout")).expect("it was created")
    }

    /// The instances that a monitor offers to Prometheus, sorted.
    pub(super) fn instances(&self) -> Vec<String> {
        let targets: Vec<Value> =
            serde_json::from_str(&get(self.port, "/targets").body).expect("a JSON array");
        let instance = |it: &Value| it["labels"]["instance"].as_str().expect("a text").to_owned();
        let mut instances: Vec<_> = targets.iter().map(instance).collect();
        instances.sort();
        instances
    }

    pub(super) fn scrape(&self, member: &Member) -> Answer {
        get(self.port, &format!("/metrics?member={}", member.address()))
    }

    /// The path and query of the last link that a console has printed.
    pub(super) fn link(&self) -> String {
        let printed = self.stdout();
        let (_, query) = printed.rsplit_once("/login").expect("a link was printed");
        format!("/login{}", query.trim())
    }

    pub(super) fn log_in(&self) -> Visitor {
        Visitor::by_link(&format!("http://127.0.0.1:{}{}", self.port, self.link()))
    }
}

pub(super) fn addresses(members: &[&Member]) -> Vec<String> {
    let mut addresses: Vec<_> = members.iter().map(|it| it.address()).collect();
    addresses.sort();
    addresses
}
