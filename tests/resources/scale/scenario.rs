//! The steps that are measured. Each works on the whole backlog, and its effect is checked.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use super::measure::{self, Cost, STEP_LIMIT};
use crate::support::{Client, Random, Server, ServerOptions, Target, Transport, now};

/// The smallest budget that a server accepts.
pub(super) const BUDGET_MIB: u64 = 96;

const TUBES: u64 = 200;
const PRIORITIES: u64 = 1000;
const BODY_BYTES: usize = 200;

/// The number of puts that are sent before their replies are read.
const PIPELINED: u64 = 500;

struct Scenario<'a> {
    dir: &'a Path,
    jobs: u64,
    costs: Vec<(String, Cost)>,
}

/// The cost of each step with a backlog of this size.
pub(super) fn run(jobs: u64) -> Vec<(String, Cost)> {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut scenario = Scenario { dir: scratch.path(), jobs, costs: Vec::new() };
    let mut server = scenario.start("data");
    fill(&mut server.connect(), jobs, TUBES);
    scenario.command("backup -b data --to backup", 0);
    scenario.in_many_tubes(&mut server);
    server.kill();
    scenario.disaster_recovery();
    let mut server = scenario.start("restored");
    scenario.between_tubes(&mut server);
    server.kill();
    scenario.rules_for_many_tubes();
    scenario.costs
}

impl Scenario<'_> {
    fn in_many_tubes(&mut self, server: &mut Server) {
        let jobs = self.jobs;
        self.bulk(server, "search absent -b data", ("stats", "ready", jobs));
        self.bulk(server, "pause t* -b data", ("stats", "ready", jobs));
        self.bulk(server, "resume t* -b data", ("stats", "ready", jobs));
        self.bulk(server, "bury t* --yes -b data", ("stats", "buried", jobs));
        self.bulk(server, "kick t* --yes -b data", ("stats", "ready", jobs));
    }

    fn between_tubes(&mut self, server: &mut Server) {
        let jobs = self.jobs;
        self.bulk(
            server,
            "copy t* --to copy --yes -b restored",
            ("stats-tube copy", "ready", jobs),
        );
        self.bulk(server, "clear copy --yes -b restored", ("stats", "ready", jobs));
        let expire = "set t* expire=1s failed_to=old -b restored";
        self.bulk(server, expire, ("stats-tube old", "ready", jobs));
        self.bulk(server, "move old --to new --yes -b restored", ("stats-tube new", "ready", jobs));
    }

    /// Sets a rule for one tube per 12 jobs: 83,333 tubes need most of the default limit, and a larger budget.
    fn rules_for_many_tubes(&mut self) {
        let tubes = self.jobs / 12;
        let options = ServerOptions { data: Some(self.dir.join("tubes")), ..Default::default() };
        let mut server = Server::start(Target::Beanpole, options);
        fill(&mut server.connect(), tubes, tubes);
        self.bulk(&mut server, "set * max_failures=3 -b tubes", ("stats", "ready", tubes));
        let (name, cost) = self.costs.last_mut().expect("it was just measured");
        name.push_str(": many tubes");
        cost.peak_bytes = 0;
    }

    fn disaster_recovery(&mut self) {
        let (cost, _) = self.command("backup check backup", 0);
        self.costs.push(("backup check".to_owned(), cost));
        self.rebuild("restore", "--from backup -b", "restored");
        let (_, refusal) = self.command("cluster recover -b data --to survivor", 1);
        let word = refusal.split_whitespace().find(|word| word.starts_with("lost-"));
        let word = word.unwrap_or_else(|| panic!("{refusal}"));
        self.rebuild("cluster recover", &format!("-b data --confirm {word} --to"), "survivor");
        fs::remove_file(self.dir.join("data/identity")).expect("it exists");
        self.rebuild("recover", "--from data --to", "recovered");
    }

    /// Measures a `tube` command until the statistics show `count` jobs in `state`.
    fn bulk(&mut self, server: &mut Server, line: &str, (stats, state, count): (&str, &str, u64)) {
        let mut client = server.connect();
        let cost = measure::server(server, || {
            self.command(&format!("tube {line}"), 0);
            let deadline = now() + STEP_LIMIT;
            while !has_jobs(&mut client, stats, state, count) {
                assert!(now() < deadline, "{line}: never {count} {state} jobs");
                thread::sleep(Duration::from_millis(20));
            }
        });
        let (name, _) = line.split_once(' ').expect("it has arguments");
        self.costs.push((format!("tube {name}"), cost));
    }

    /// Measures a command that creates the data directory `to`, and the first start there.
    fn rebuild(&mut self, name: &str, flags: &str, to: &str) {
        let (cost, _) = self.command(&format!("{name} {flags} {to}"), 0);
        self.costs.push((name.to_owned(), cost));
        let mut server = self.start(to);
        self.costs.push((format!("{name}: first start"), measure::process(server.pid())));
        assert!(has_jobs(&mut server.connect(), "stats", "ready", self.jobs), "{name} lost jobs");
    }

    fn start(&self, data: &str) -> Server {
        let flags = vec![format!("--memory={BUDGET_MIB}M")];
        // With a Unix socket the test bed does not wait for the start, which can exceed its usual limit.
        let options =
            ServerOptions { flags, data: Some(self.dir.join(data)), transport: Transport::Unix };
        let mut server = Server::start(Target::Beanpole, options);
        let deadline = now() + STEP_LIMIT;
        while !server.log().contains("ready, listening") {
            let ended = server.wait_for_end(Duration::from_millis(20));
            assert!(ended.is_none() && now() < deadline, "{}", server.log());
        }
        server
    }

    fn command(&self, line: &str, code: i32) -> (Cost, String) {
        let program = Target::Beanpole.program().expect("the tests have built it");
        let mut command = Command::new(std::path::absolute(program).expect("it is a path"));
        measure::command(command.args(line.split(' ')).current_dir(self.dir), code)
    }
}

/// Puts jobs with random priorities into this many tubes in turn.
pub(super) fn fill(client: &mut Client, jobs: u64, tubes: u64) {
    let mut random = Random::new(1);
    for first in (0..jobs).step_by(PIPELINED as usize) {
        let numbers = first..jobs.min(first + PIPELINED);
        let put = |number: u64| {
            let (tube, priority) = (number % tubes, random.within(0..PRIORITIES));
            format!("use t{tube}\r\nput {priority} 0 60 {BODY_BYTES}\r\n{number:0BODY_BYTES$}\r\n")
        };
        let puts: String = numbers.clone().map(put).collect();
        client.send(puts.as_bytes()).expect("the server reads");
        for expected in numbers.flat_map(|_| ["USING", "INSERTED"]) {
            let reply = client.reply(STEP_LIMIT).expect("the server answers");
            assert!(reply.starts_with(expected.as_bytes()), "{}", String::from_utf8_lossy(&reply));
        }
    }
}

pub(super) fn has_jobs(client: &mut Client, stats: &str, state: &str, count: u64) -> bool {
    let reply = client.ask(stats).expect("the server answers");
    reply.contains(&format!("\ncurrent-jobs-{state}: {count}\n"))
}
