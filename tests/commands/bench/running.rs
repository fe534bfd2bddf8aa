//! A bench that runs until the test interrupts it, and a server for it.

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Client, Machine, PATIENCE, PORT_OFFSETS, Process, wait_until};

pub(super) const TUBE: &str = "beanpole-bench";

pub(super) struct Bench {
    process: Process,
    machine: Machine,
}

/// How a bench has ended.
pub(super) struct Outcome {
    code: Option<i32>,
    json: Value,
    pub(super) output: String,
}

/// A single server that keeps its port and its data across restarts.
pub(super) struct Single {
    pub(super) process: Process,
    pub(super) machine: Machine,
}

impl Bench {
    /// Returns when the first second of the load is over.
    pub(super) fn start(address: &str, options: &str) -> Self {
        let machine = Machine::new();
        let line = format!("bench {address} --seconds 1h --json {options}");
        Self { process: machine.start(&line, " ms"), machine }
    }

    /// Waits for a second that begins after this call, and whose puts and deletes satisfy `is_wanted`.
    pub(super) fn wait_for_second(&self, is_wanted: fn(u64, u64) -> bool) {
        let earlier = self.machine.log().lines().count() + 1;
        wait_until("the bench prints the expected rates", PATIENCE, || {
            self.machine.log().lines().skip(earlier).any(|line| {
                let numbers: Vec<u64> =
                    line.split_whitespace().map_while(|it| it.parse().ok()).collect();
                matches!(numbers[..], [_, puts, deletes] if is_wanted(puts, deletes))
            })
        });
    }

    pub(super) fn wait_for_work(&self) {
        self.wait_for_second(|puts, deletes| puts > 0 && deletes > 0);
    }

    pub(super) fn interrupt(self) -> Outcome {
        self.process.signal(Signal::INT).expect("it is running");
        self.outcome()
    }

    pub(super) fn outcome(mut self) -> Outcome {
        // It deletes a backlog job by job, each with an fsync.
        let code = self.process.wait_for_end(4 * PATIENCE).and_then(|status| status.code());
        let output = self.machine.log();
        let json = output.lines().find_map(|line| serde_json::from_str(line).ok());
        Outcome { code, json: json.unwrap_or_else(|| panic!("no result: {output}")), output }
    }
}

impl Outcome {
    pub(super) fn number(&self, key: &str) -> f64 {
        self.json[key].as_f64().unwrap_or_else(|| panic!("no {key}: {}", self.output))
    }

    /// Checks the exit status, and which counts are above zero.
    #[track_caller]
    pub(super) fn expect(&self, code: i32, above_zero: &[&str], zero: &[&str]) {
        assert_eq!(self.code, Some(code), "{}", self.output);
        for key in above_zero.iter().chain(zero) {
            assert_eq!(self.number(key) > 0.0, above_zero.contains(key), "{key}: {}", self.output);
        }
    }
}

impl Single {
    pub(super) fn start() -> Self {
        let machine = Machine::new();
        Self { process: Self::serve(&machine, "jobs"), machine }
    }

    pub(super) fn serve(machine: &Machine, dir: &str) -> Process {
        machine.start(&Self::flags(machine, dir), "ready, listening")
    }

    pub(super) fn flags(machine: &Machine, dir: &str) -> String {
        format!("-l 127.0.0.1 -p {} -s 2M -b {dir}", port(machine))
    }

    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", port(&self.machine))
    }

    pub(super) fn client(&self) -> Client {
        Client::tcp(port(&self.machine)).expect("it listens")
    }

    /// Runs `beanpole tube`.
    pub(super) fn tube(&self, line: &str) {
        self.machine.output(&format!("tube {line} -b jobs"));
    }
}

/// The number of jobs in all tubes.
pub(super) fn jobs(mut client: Client) -> u64 {
    let stats = client.expect_prefix("stats", "OK");
    let count = |state| -> u64 {
        let key = format!("current-jobs-{state}: ");
        stats.lines().find_map(|line| line.strip_prefix(&key)?.parse().ok()).expect("it is counted")
    };
    ["ready", "reserved", "delayed", "buried"].into_iter().map(count).sum()
}

/// A port that no other test takes, even while its server is down.
pub(super) fn port(machine: &Machine) -> u16 {
    machine.port + PORT_OFFSETS[0]
}
