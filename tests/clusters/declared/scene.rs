//! Hosts that run `beanpole member` with one declaration, under a supervisor.

use std::cell::RefCell;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Client, Lock, Machine, PATIENCE, Process, one_of, wait_for_log, wait_until};
use beanpole_testbed::ready_port;

/// The exit status of a member that starts over.
const RESTART: i32 = 75;

pub(super) const APP: &str =
    "[agents.app]\nsecret_file = 'app'\nallow = ['put=*', 'work=*', 'look=*']\n";
pub(super) const OPERATOR: &str = "[operators.alice]\nsecret_file = 'alice'\nallow = ['admin']\n";

/// Unoptimized members time out in their TLS handshakes if more clusters than this form at once on two cores.
const SCENES_AT_ONCE: u64 = 2;

pub(super) struct Scene {
    /// It has the declaration and the secrets.
    pub(super) shared: Machine,
    pub(super) hosts: Vec<Machine>,
    pub(super) options: String,
    running: RefCell<Vec<Option<Process>>>,
    _slot: Lock,
}

pub(super) struct Agent {
    pub(super) machine: Machine,
    port: u16,
    _process: Process,
}

impl Scene {
    /// Nothing runs yet. The declaration lists the first three hosts.
    pub(super) fn new(hosts: usize) -> Self {
        let scene = Self {
            _slot: one_of("declared", SCENES_AT_ONCE),
            shared: Machine::new(),
            hosts: (0..hosts).map(|_| Machine::new()).collect(),
            options: String::new(),
            running: RefCell::new((0..hosts).map(|_| None).collect()),
        };
        ["members", "app", "alice"].iter().for_each(|name| scene.set_secret(name, name));
        scene.declare(3, APP);
        scene
    }

    pub(super) fn formed(hosts: usize) -> Self {
        let scene = Self::new(hosts);
        scene.form();
        scene
    }

    pub(super) fn form(&self) {
        (0..3).for_each(|host| self.start(host));
        self.until_voting(3);
    }

    pub(super) fn set_secret(&self, name: &str, word: &str) {
        let path = self.shared.path(name);
        fs::write(&path, format!("{word:-<40}\n")).expect("the directory is writable");
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("it is ours");
    }

    /// Lists the first `count` hosts. `rest` follows them in the file.
    pub(super) fn declare(&self, count: usize, rest: &str) {
        let peers: Vec<_> = (0..count).map(|host| self.address(host)).collect();
        let draft = self.shared.path("draft");
        fs::write(&draft, format!("peers = {peers:?}\nsecret_file = 'members'\n{rest}"))
            .expect("it is writable");
        fs::rename(draft, self.shared.path("cluster.toml")).expect("it is writable");
    }

    pub(super) fn address(&self, host: usize) -> String {
        format!("127.0.0.1:{}", self.hosts[host].port + 90)
    }

    /// The options of an agent or an operator with this secret.
    pub(super) fn access(&self, secret: &str) -> String {
        let peers: Vec<_> = (0..3).map(|host| self.address(host)).collect();
        format!("--peers {} --secret-file {}", peers.join(","), self.shared.path(secret).display())
    }

    pub(super) fn start(&self, host: usize) {
        let (machine, declaration) = (&self.hosts[host], self.shared.path("cluster.toml"));
        let line = format!(
            "member --declaration {} --address {} {}",
            declaration.display(),
            self.address(host),
            self.options
        );
        let log = File::options()
            .create(true)
            .append(true)
            .open(machine.path("log"))
            .expect("it is writable");
        let process = Process::logging(&mut machine.command(line.trim_end()), log);
        self.running.borrow_mut()[host] = Some(process.expect("the program can be started"));
    }

    pub(super) fn kill(&self, host: usize) {
        self.running.borrow_mut()[host].take().expect("it was started").kill();
    }

    pub(super) fn wipe(&self, host: usize) {
        self.kill(host);
        fs::remove_dir_all(self.hosts[host].data()).expect("it has run");
    }

    pub(super) fn terminate(&self, host: usize) {
        self.signal(host, Signal::TERM);
    }

    pub(super) fn signal(&self, host: usize, signal: Signal) {
        let running = self.running.borrow();
        running[host].as_ref().expect("it was started").signal(signal).expect("it runs");
    }

    /// The exit status of a host's process, if it ends within `limit`.
    pub(super) fn end_within(&self, host: usize, limit: Duration) -> Option<i32> {
        let status = self.running.borrow_mut()[host].as_mut()?.wait_for_end(limit)?;
        self.running.borrow_mut()[host] = None;
        status.code()
    }

    /// Null unless it answers.
    pub(super) fn status(&self, host: usize) -> Value {
        let line = format!("cluster status --json -b {}", self.hosts[host].data().display());
        serde_json::from_str(&self.hosts[host].run(&line).stdout).unwrap_or_default()
    }

    /// The output of a command for the member on this host.
    pub(super) fn command(&self, host: usize, line: &str) -> String {
        self.hosts[host].output(&format!("{line} -b {}", self.hosts[host].data().display()))
    }

    pub(super) fn id(&self, host: usize) -> u64 {
        self.status(host)["this_member"].as_u64().expect("it answers")
    }

    /// Waits until the first `count` hosts are the only members, and all vote and serve.
    #[track_caller]
    pub(super) fn until_voting(&self, count: usize) {
        wait_until("the membership matches the list", 2 * PATIENCE, || {
            // Each look starts a process for each host.
            std::thread::sleep(Duration::from_millis(100));
            for host in 0..count {
                let ended = self.running.borrow_mut()[host].as_mut().and_then(Process::ended);
                if let Some(status) = ended {
                    assert_eq!(status.code(), Some(RESTART), "{}", self.hosts[host].log());
                    self.start(host);
                }
            }
            let all: Vec<_> = (0..count).map(|host| self.status(host)).collect();
            let mut ids: Vec<_> = all.iter().filter_map(|it| it["this_member"].as_u64()).collect();
            ids.sort_unstable();
            all.iter().all(|it| {
                it["phase"] == "serving"
                    && it["voters"] == serde_json::json!([ids])
                    && it["members"].as_array().is_some_and(|it| it.len() == count)
            })
        });
    }

    #[track_caller]
    pub(super) fn until_logged(&self, host: usize, words: &str) -> String {
        wait_for_log(|| self.hosts[host].log(), words)
    }

    pub(super) fn agent(&self) -> Agent {
        self.agent_with("")
    }

    pub(super) fn agent_with(&self, options: &str) -> Agent {
        let machine = Machine::new();
        let line = format!("agent --listen 127.0.0.1:0 {} {options}", self.access("app"));
        let process = machine.start(line.trim_end(), "listening on");
        Agent {
            port: ready_port(&machine.log()).expect("it has logged it"),
            machine,
            _process: process,
        }
    }
}

impl Agent {
    pub(super) fn connect(&self) -> Client {
        Client::tcp(self.port).expect("it listens")
    }

    /// Waits until a new connection gets this reply, or one that begins like it.
    #[track_caller]
    pub(super) fn until_reply(&self, command: &str, reply: &str) {
        wait_until(reply, PATIENCE, || {
            self.connect().ask(command).is_ok_and(|it| it.starts_with(reply))
        });
    }
}
