//! Members on the loopback interface, and the hosts that use them.

use std::path::PathBuf;

use serde_json::Value;

use crate::support::{Client, Machine, PATIENCE, Process, free_port, wait_for_log, wait_until};

/// What a first member, a joined member and any server or agent print when they are ready.
pub(super) const FOUNDED: &str = "beanpole join ";
pub(super) const JOINED: &str = "This host is member ";
pub(super) const READY: &str = "ready, listening";
/// In the first line of a server, which may not have a quorum yet.
pub(super) const STARTED: &str = "INFO";

/// Names the member of a [`Machine`], and not one that is installed on this host.
pub(super) const MEMBER: &str = "-b beanpole/member";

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

/// Runs a server until it has printed `words`. Small log segments spare the disk.
#[track_caller]
pub(super) fn serve(machine: &Machine, line: &str, words: &str) -> Process {
    let server = machine.spawn(machine.command(line).env("BEANPOLE_SEGMENT_SIZE_MAX", "1M"));
    wait_for_log(|| machine.log(), words);
    server
}

pub(super) fn create() -> (Machine, Process) {
    let machine = Machine::new();
    let server = serve(&machine, &machine.on_loopback("cluster create"), FOUNDED);
    (machine, server)
}

/// `options` begin with a space, if there are any.
pub(super) fn join(newcomer: &Machine, member: &Machine, options: &str) -> Process {
    serve(newcomer, &(joining(newcomer, member) + options), JOINED)
}

pub(super) fn start(member: &Machine, words: &str) -> Process {
    serve(member, "--config beanpole/member/config.toml", words)
}

/// Another host, at the address of one that is lost.
pub(super) fn heir_of(lost: &Machine) -> Machine {
    let mut machine = Machine::new();
    machine.port = lost.port;
    machine
}

pub(super) fn log_in(member: &Machine) -> Machine {
    let operator = Machine::new();
    operator.output(&format!("login {}", member.invite(&format!("--admin ops {MEMBER}"))));
    operator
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

/// The command with the word that it asks for.
pub(super) fn confirmed(member: &Machine, recover: &str) -> String {
    let refusal = member.run(recover).stderr;
    let word = refusal.split_whitespace().find(|word| word.starts_with("lost-"));
    format!("{recover} --confirm {}", word.unwrap_or_else(|| panic!("no word: {refusal}")))
}

#[track_caller]
pub(super) fn expect_refusal(host: &Machine, line: &str, words: &str) {
    let ended = host.run(line);
    assert!(
        ended.code != Some(0) && [&ended.stdout, &ended.stderr].iter().any(|it| it.contains(words)),
        "{words}: {ended:?}"
    );
}

/// The command that recovers the member in place.
pub(super) fn recovery(member: &Machine) -> String {
    confirmed(member, &format!("cluster recover {MEMBER} --foreground"))
}

/// The command with which `newcomer` joins, with a new token.
pub(super) fn joining(newcomer: &Machine, member: &Machine) -> String {
    newcomer.on_loopback(&format!("join {}", member.invite(MEMBER)))
}
