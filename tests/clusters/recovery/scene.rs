//! Members on the loopback interface, and the hosts that use them.

use std::path::PathBuf;

use serde_json::Value;

use crate::support::{Client, Machine, PATIENCE, Process, free_port, wait_until};

pub(super) use crate::support::{CREATED as FOUNDED, JOINED, MEMBER};

/// What any server or agent prints when it is ready.
pub(super) const READY: &str = "ready, listening";
/// In the first line of a server, which may not have a quorum yet.
pub(super) const STARTED: &str = "INFO";

pub(super) const AGENT_INVITATION: &str = "--agent app --allow put=* -b beanpole/member";

/// An application host with a running agent.
pub(super) struct App {
    // The agent has to end before its directory is removed.
    pub(super) agent: Process,
    pub(super) machine: Machine,
    pub(super) port: u16,
}

impl App {
    pub(super) fn join(member: &Machine) -> Self {
        let (machine, port) = (Machine::new(), free_port());
        let token = member.invite(AGENT_INVITATION);
        let line = format!("agent --join {token} --foreground --listen 127.0.0.1:{port}");
        Self { agent: machine.start(&line, READY), machine, port }
    }

    pub(super) fn restart(&mut self) {
        self.agent.kill();
        self.agent = self.machine.start(&format!("agent --listen 127.0.0.1:{}", self.port), READY);
    }

    /// Puts a job, on as many new connections as that takes.
    pub(super) fn put(&self) {
        wait_until("the agent takes a job", PATIENCE, || {
            let reply = Client::tcp(self.port).and_then(|mut it| it.put("0 0 60", b"job"));
            reply.is_ok_and(|it| it.starts_with("INSERTED"))
        });
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.machine.path("beanpole/agent").join(name)
    }
}

pub(super) fn start(member: &Machine, words: &str) -> Process {
    member.serve("--config beanpole/member/config.toml", words)
}

/// Another host, at the address of one that is lost.
pub(super) fn heir_of(lost: &Machine) -> Machine {
    let mut machine = Machine::new();
    machine.port = lost.port;
    machine
}

pub(super) fn log_in(member: &Machine) -> Machine {
    member.log_in(&format!("--admin ops {MEMBER}"))
}

pub(super) fn status(member: &Machine) -> Value {
    member.json(&format!("cluster status {MEMBER}"))
}

pub(super) fn remote_status(operator: &Machine) -> Value {
    operator.json("cluster status --profile default")
}

pub(super) fn address(member: &Machine) -> String {
    format!("127.0.0.1:{}", member.port + 90)
}

/// Makes a backup, and returns the beginning of the command that restores it.
pub(super) fn back_up(member: &Machine) -> String {
    member.output(&format!("backup --to backup {MEMBER}"));
    format!("restore --from {}", member.path("backup").display())
}

pub(super) fn recovery_key(member: &Machine) -> String {
    member.output(&format!("cluster recovery-key {MEMBER}")).trim().to_owned()
}

#[track_caller]
pub(super) fn expect_refusal(host: &Machine, line: &str, words: &str) {
    let ended = host.run(line);
    assert!(
        ended.code != Some(0) && [&ended.stdout, &ended.stderr].iter().any(|it| it.contains(words)),
        "{words}: {ended:?}"
    );
}
