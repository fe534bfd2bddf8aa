//! A shell whose default cluster is not the one that a test is about.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::{
    CREATED, Machine, PATIENCE, Process, Target, run_to_end, wait_for_log, wait_until,
};

/// The data directory of the server under test, and the profile for its cluster. Both need quotes.
pub(super) const LOCAL: &str = r#"--data-dir "it's mine""#;
pub(super) const REMOTE: &str = "--profile 'my staging'";

pub(super) const READY: &str = "ready, listening";

pub(super) struct Terminal {
    pub(super) host: Machine,
    default_state: Value,
    _default_server: Process,
    _default_member: Machine,
}

impl Terminal {
    pub(super) fn new() -> Self {
        let (member, server) = Machine::created("");
        let host = member.log_in("--admin ops");
        let mut terminal = Self {
            host,
            default_state: Value::Null,
            _default_server: server,
            _default_member: member,
        };
        terminal.default_state = terminal.state_of_default();
        terminal
    }

    /// Creates the cluster of [`LOCAL`] and [`REMOTE`].
    pub(super) fn create(&self) -> Process {
        let line = self.host.on_loopback(&format!("beanpole cluster create {LOCAL}"));
        let server = start(&self.host, &line, CREATED);
        let login = self.run(&format!("beanpole cluster invite --admin ops {LOCAL}"));
        self.run(&format!("{} {REMOTE}", command_in(&login, "beanpole login")));
        self.run(&format!("beanpole token new 'app;1' --allow 'put=mail*' {LOCAL}"));
        self.fill();
        server
    }

    /// Gives the server rules, limits and a job that a command could harm.
    pub(super) fn fill(&self) {
        for line in [
            "tube set '*' max_jobs=77 coalesce=true",
            "tube put 'mail;$(x)' text --delay 1d",
            "cluster limits --tubes 321",
        ] {
            self.run(&format!("beanpole {line} {LOCAL}"));
        }
    }

    /// All output of a line that must succeed.
    #[track_caller]
    pub(super) fn run(&self, line: &str) -> String {
        let ended = run_to_end(&mut shell(&self.host, line)).expect(line);
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout + &ended.stderr
    }

    /// Repeats a line until it advises the command that begins with `start`, and returns that.
    #[track_caller]
    pub(super) fn advised(&self, line: &str, start: &str) -> String {
        let output = || {
            let ended = run_to_end(&mut shell(&self.host, line)).expect(line);
            ended.stdout + &ended.stderr
        };
        command_in(&wait_for_log(output, start), start)
    }

    /// The same for the status.
    #[track_caller]
    pub(super) fn fix(&self, options: &str, start: &str) -> String {
        self.advised(&format!("beanpole cluster status {options}"), start)
    }

    #[track_caller]
    pub(super) fn expect_gone(&self, words: &str) {
        wait_until(&format!("the status has no {words}"), PATIENCE, || {
            !self.run(&format!("beanpole cluster status {LOCAL}")).contains(words)
        });
    }

    /// Runs a line that may change only these parts of the [state](Self::state).
    #[track_caller]
    pub(super) fn paste(&self, line: &str, parts: &[&str]) -> String {
        let (mut expected, output, found) = (self.state(LOCAL), self.run(line), self.state(LOCAL));
        parts.iter().for_each(|part| expected[*part] = found[*part].clone());
        assert_eq!(found, expected, "{line}");
        assert_eq!(self.state_of_default(), self.default_state, "{line}");
        output
    }

    /// The parts of the state that a restore or a recovery keeps.
    pub(super) fn queue(&self, options: &str) -> [Value; 3] {
        let state = self.state(options);
        ["jobs", "rules", "limit"].map(|part| state[part].clone())
    }

    /// A recovery with the word that it asks for.
    pub(super) fn confirmed(&self, line: &str) -> String {
        let rest = self.advised(line, "lost-");
        format!("{line} --confirm {}", rest.split(' ').next().unwrap_or_default())
    }

    fn state(&self, options: &str) -> Value {
        let rows = |command: &str, list: &str, keys: &[&str]| -> Value {
            let reply = self.json(&format!("{command} {options}"));
            let row = |row: &Value| {
                Value::from_iter(keys.iter().map(|key| row.get(key).expect(key).clone()))
            };
            reply[list].as_array().into_iter().flatten().map(row).collect()
        };
        json!({
            "jobs": rows("tube jobs '*'", "jobs", &["id", "tube", "state", "priority"]),
            "rules": rows("tube show", "rules", &["pattern", "values"]),
            "tokens": rows("token list", "tokens", &["name", "allow"]),
            "members": rows("cluster status", "members", &["id", "address"]),
            "limit": self.json(&format!("cluster limits {options}"))["tubes"]["limit"].as_u64().expect("a limit"),
        })
    }

    /// A backup, a dismissal and a rotation show in the advice or the recovery key.
    fn state_of_default(&self) -> Value {
        json!([
            self.state(""),
            self.json("cluster status")["advisories"],
            self.json("cluster recovery-key")
        ])
    }

    fn json(&self, command: &str) -> Value {
        let ended = run_to_end(&mut shell(&self.host, &format!("beanpole {command} --json")))
            .expect(command);
        serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{command}: {ended:?}"))
    }
}

/// The first command that begins with `start`, up to its closing quote or the end of its line.
#[track_caller]
pub(super) fn command_in(text: &str, start: &str) -> String {
    let at = text.find(start).unwrap_or_else(|| panic!("no {start} in {text}"));
    text[at..].chars().take_while(|it| !"`\"\n".contains(*it)).collect()
}

/// Runs a line until it has printed `words`.
#[track_caller]
pub(super) fn start(host: &Machine, line: &str, words: &str) -> Process {
    let process = host.spawn(&mut shell(host, line));
    wait_for_log(|| host.log(), words);
    process
}

fn shell(host: &Machine, line: &str) -> Command {
    let mut command = host.program(Path::new("sh"));
    command.arg("-c").arg(format!("beanpole() {{ exec \"$0\" \"$@\"; }}; {line}"));
    command.arg(Target::Beanpole.program().expect("it was built"));
    command.env("BEANPOLE_SEGMENT_SIZE_MAX", "1M");
    command
}
