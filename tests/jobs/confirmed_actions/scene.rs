//! A cluster, and an operator who uses a follower's command line or its console.

use std::io::Write;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::monitoring::console::{Form, Visitor, flags};
use crate::monitoring::metrics::member_port;
use crate::support::{
    Client, Cluster, ClusterOptions, Machine, PATIENCE, cluster_options, run_to_end, wait_until,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interface {
    CommandLine,
    Console,
}

pub(super) struct Scene {
    pub(super) cluster: Cluster,
    /// The member that the operator uses. It does not lead.
    pub(super) member: usize,
    pub(super) visitor: Visitor,
    host: Machine,
    _dir: TempDir,
}

/// A question that waits for its answer.
pub(super) enum Question {
    Typed(Child),
    Shown(&'static str, Form),
}

impl Scene {
    pub(super) fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let options = ClusterOptions { flags: flags(dir.path()), ..cluster_options() };
        let mut cluster = Cluster::start_with(options).expect("it starts");
        let leader = cluster.leader();
        let member = cluster.follower_beside(leader);
        let visitor = Visitor::new(member_port(&cluster, member));
        Self { cluster, member, visitor, host: Machine::new(), _dir: dir }
    }

    /// Kills the leader during `action`, as soon as `has_begun` holds. Afterwards the operator has a follower again.
    pub(super) fn with_failover<T: Send>(
        &mut self,
        mut has_begun: impl FnMut() -> bool,
        action: impl FnOnce(&Visitor) -> T + Send,
    ) -> T {
        let (leader, visitor) = (self.cluster.leader(), &self.visitor);
        let result = std::thread::scope(|scope| {
            let running = scope.spawn(|| action(visitor));
            while !has_begun() && !running.is_finished() {}
            self.cluster.kill(leader);
            running.join().expect("the action does not panic")
        });
        self.cluster.restart(leader);
        self.cluster.wait_in_step();
        if self.cluster.leader() == self.member {
            let transfer = format!("cluster transfer {}", self.cluster.id(leader));
            assert!(self.command(&transfer).output().expect("it runs").status.success());
        }
        result
    }

    pub(super) fn client(&mut self, tube: &str) -> Client {
        let mut client = self.cluster.client(self.member);
        client.expect_prefix(&format!("use {tube}"), "USING");
        client
    }

    pub(super) fn command(&self, line: &str) -> Command {
        self.host.command(&format!("{line} -b {}", self.cluster.data(self.member).display()))
    }

    #[track_caller]
    pub(super) fn output(&self, line: &str) -> String {
        let ended = run_to_end(&mut self.command(line)).expect("it ends");
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout
    }

    /// Runs a command at a terminal until it asks. Returns what it has printed.
    pub(super) fn type_in(&self, line: &str) -> (Question, String) {
        let command = self.command(line);
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let line = Vec::from_iter(words.map(|it| format!("'{}'", it.display()))).join(" ");
        std::fs::write(self.host.path("log"), "").expect("the directory is writable");
        let mut script = Command::new("script");
        script.args(["-qfec", &line]).arg(self.host.path("log"));
        let child =
            script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("util-linux has it");
        wait_until("the question", PATIENCE, || self.host.log().contains("[y/N]"));
        (Question::Typed(child), self.host.log())
    }

    /// Opens a page with a form for `action`. Returns that page too.
    pub(super) fn open(&self, address: &str, action: &'static str) -> (Question, String) {
        let page = self.visitor.get(address).body;
        (Question::Shown(action, Form::of(&page, action)), page)
    }
}

impl Question {
    /// Confirms it, and returns the result as the operator sees it.
    pub(super) fn confirm(self, visitor: &Visitor) -> String {
        match self {
            Self::Typed(mut child) => {
                let mut input = child.stdin.take().expect("it is piped");
                writeln!(input, "y").expect("it reads");
                String::from_utf8(child.wait_with_output().expect("it runs").stdout)
                    .expect("it is text")
            }
            Self::Shown(action, form) => visitor.result_of(action, &form.to_string()),
        }
    }

    /// The same request once more. A command has none, because it never sends one twice that may have acted.
    pub(super) fn repetition(&self) -> Option<Self> {
        let Self::Shown(action, form) = self else { return None };
        Some(Self::Shown(action, form.clone()))
    }
}

/// A number in the statistics of a tube, which is 0 if the tube does not exist.
pub(super) fn figure(client: &mut Client, tube: &str, key: &str) -> u64 {
    let stats = client.ask(&format!("stats-tube {tube}")).expect("the member answers");
    let value = stats.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
    value.map_or(0, |it| it.parse().expect("a number"))
}
