//! Runs the producers and workers of docs/use/plain.md, with its tube rules, while their agents restart, and moves the jobs
//! of several servers into one cluster.

use std::collections::BTreeSet;
use std::env;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use beanpole_testbed::manual::{repository_file, snippet};
use beanpole_testbed::run;
use rustix::process::Signal;
use tempfile::TempDir;

use super::library::{GREENSTALK, PHEANSTALK};
use crate::clients::frameworks::deployment::{agent_command, cluster_with_rules, shell, succeed};
use crate::support::{
    Cluster, PATIENCE, Process, Server, ServerOptions, Target, Transport, cluster_of, free_port,
    left_out, wait_for_log, wait_until,
};

/// The page's `max_deliveries`.
const DELIVERIES_MAX: usize = 5;

#[test]
#[ignore = "release: long"]
fn the_python_programs_outlast_restarts_and_give_up_a_bad_job() {
    if GREENSTALK.is_there_for("plain programs") {
        let scene = Scene::new();
        scene.write("jobs.py", &scene.program("# jobs.py"));
        scene.check(|| GREENSTALK.script("plain"));
    }
}

/// The pheanstalk of Debian 12 has an older interface.
#[test]
#[ignore = "release: recipes"]
fn current_pheanstalk_programs_outlast_restarts_and_give_up_a_bad_job() {
    if PHEANSTALK.is_there_for("plain programs") {
        let scene = Scene::new();
        scene.write("jobs.php", &format!("<?php {}", scene.program("// jobs.php")));
        scene.check(|| PHEANSTALK.script("plain"));
    }
}

#[test]
#[ignore = "release: long"]
fn the_go_programs_outlast_restarts_and_give_up_a_bad_job() {
    if run(go().args(["list", "-deps", "github.com/prep/beanstalk"])).is_err() {
        return left_out("plain programs: go with prep/beanstalk is not installed");
    }
    let scene = Scene::new();
    scene.write("jobs.go", &scene.program("// jobs.go"));
    scene.write("main.go", &repository_file("tests/clients/libraries/prep_plain.go"));
    run(go().args(["build", "-o", "jobs", "jobs.go", "main.go"]).current_dir(scene.dir())).unwrap();
    scene.check(|| Command::new(scene.dir().join("jobs")));
}

#[test]
#[ignore = "release: long"]
fn jobs_with_equal_ids_on_several_servers_arrive_once_and_in_order() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("several source servers: beanstalkd is not installed");
    }
    let mut sources = ["a", "b", "c"].map(|name| {
        let options = ServerOptions { transport: Transport::Tcp, ..Default::default() };
        let mut source = Server::start(Target::Beanstalkd, options);
        for body in ["same", name] {
            source.connect().put("0 0 60", body.as_bytes()).unwrap();
        }
        source
    });
    // The order is that of the moves, not that of the puts.
    sources.reverse();
    let cluster = cluster_of(3);
    for source in sources.iter().chain(&sources) {
        let line = format!("beanpole move --from {}", source.address());
        succeed(shell(Path::new("/"), &line).env("BEANPOLE_DATA_DIR", cluster.data(0)));
    }
    let mut worker = cluster.client(0);
    for body in ["same", "c", "same", "b", "same", "a"] {
        let reply = worker.ask("reserve-with-timeout 0").unwrap();
        assert_eq!(reply.lines().nth(1), Some(body), "{reply}");
    }
    worker.expect("reserve-with-timeout 0", "TIMED_OUT");
}

/// Go without modules, which finds the libraries that `benches/src/go_worker` says how to install.
fn go() -> Command {
    let home = env::home_dir().expect("a home directory");
    let mut go = Command::new("go");
    go.env("GO111MODULE", "off").env("GOPATH", format!("{}/go:/usr/share/gocode", home.display()));
    go
}

struct Scene {
    cluster: Cluster,
    /// The ports of the page's three servers. Nothing listens on the first.
    ports: [u16; 3],
    dir: TempDir,
}

impl Scene {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let cluster = cluster_with_rules(dir.path(), &snippet("# Set the tube rules for plain"));
        Self { cluster, ports: [(); 3].map(|()| free_port()), dir }
    }

    /// A code block of the page, with this scene's addresses.
    fn program(&self, title: &str) -> String {
        let text = (1..).zip(self.ports).fold(snippet(title), |text, (host, port)| {
            text.replace(&format!("10.0.0.{host}:11300"), &format!("127.0.0.1:{port}"))
        });
        assert!(!text.contains(":11300"), "an address is left in {text}");
        text
    }

    /// Restarts each agent under a producer and a worker, neither of which may exit.
    fn check(&self, program: impl Fn() -> Command) {
        let ports = [self.ports[1], self.ports[2]];
        let mut agents = ports.map(|port| self.start_agent(port));
        let [mut producer, _worker] = ["put", "work"].map(|role| self.start(program(), role));
        self.wait_for_jobs();
        for (agent, port) in agents.iter_mut().zip(ports) {
            agent.signal(Signal::TERM).expect("it runs");
            agent.wait_for_end(PATIENCE).expect("it exits");
            self.wait_for_jobs();
            *agent = self.start_agent(port);
        }
        self.write("stop", "");
        let status = producer.wait_for_end(PATIENCE);
        assert!(status.is_some_and(|it| it.success()), "{}", self.read("log"));
        wait_until("only the bad job is left", 6 * PATIENCE, || self.has_only_a_dead_letter());

        let (put, received) = (self.read("put"), self.read("work"));
        assert_eq!(BTreeSet::from_iter(put.lines()), BTreeSet::from_iter(received.lines()));
        let bad = received.lines().filter(|body| *body == "bad").count();
        assert_eq!(bad, DELIVERIES_MAX, "{}", self.read("log"));
        let repeated = received.lines().count() - put.lines().count() - (bad - 1);
        assert!(
            repeated <= agents.len(),
            "a restart can repeat only the put in flight: {received}"
        );
    }

    fn start_agent(&self, port: u16) -> Process {
        let earlier = self.read("log").len();
        let mut command = agent_command(&self.cluster, self.dir(), port);
        let agent = Process::logging(&mut command, self.append_to("log")).expect("it starts");
        wait_for_log(|| self.read("log").split_off(earlier), "listening on");
        agent
    }

    /// The program's output goes to the file `role`.
    fn start(&self, mut program: Command, role: &str) -> Process {
        program.arg(role).current_dir(self.dir());
        program.stdout(self.append_to(role)).stderr(self.append_to("log"));
        Process::start(&mut program).expect("it starts")
    }

    /// Waits until the worker has received a job that is yet to be put.
    fn wait_for_jobs(&self) {
        let job = format!("job-{}\n", self.read("put").lines().count() + 10);
        wait_for_log(|| self.read("log") + &self.read("work"), &job);
    }

    fn has_only_a_dead_letter(&self) -> bool {
        let ask = |command| self.cluster.client(0).ask(command).expect("a reply");
        let (all, failed) = (ask("stats"), ask("stats-tube failed"));
        let counts = ["ready: 1", "reserved: 0", "delayed: 0", "buried: 0"];
        let has = |stats: &str, count| stats.contains(&format!("current-jobs-{count}\n"));
        counts.iter().all(|count| has(&all, count) && has(&failed, count))
    }

    fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir().join(file)).unwrap_or_default()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.dir().join(file), text).expect("it is writable");
    }

    fn append_to(&self, file: &str) -> File {
        let file = File::options().create(true).append(true).open(self.dir().join(file));
        file.expect("it is writable")
    }
}
