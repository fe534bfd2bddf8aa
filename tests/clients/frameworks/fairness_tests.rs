//! The manual's recipe against one customer's burst, with Laravel behind an agent of a created cluster.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use beanpole_testbed::manual::{repository_file, snippet};
use beanpole_testbed::php;

use super::application::Framework;
use super::deployment::{shell, succeed};
use crate::support::{
    Client, Cluster, ClusterOptions, PATIENCE, Process, Server, ServerOptions, Target, Transport,
    alone, cluster_options, free_port, left_out, number_from_environment, wait_for_log, wait_until,
};

const WORKERS: usize = 8;

/// As in `shops.php`.
const SHOPS: usize = 50;
const JOB: Duration = Duration::from_millis(50);

/// For how many seconds the small shops dispatch jobs in each phase.
const SECONDS: usize = 20;

/// The processes that dispatch the burst.
const PRODUCERS: u64 = 4;

/// A job that has run. Times are on the host's monotonic clock.
struct Run {
    shop: u64,
    dispatched: Duration,
    started: Duration,
    ended: Duration,
}

/// The application with its workers.
struct Shops<'a> {
    dir: &'a Path,
    _workers: Vec<Process>,
}

#[test]
#[ignore = "release: pools"]
fn the_burst_of_one_shop_does_not_delay_the_others() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let _alone = alone();
    report("| Small shops | p99 wait without the burst | As it arrives | Behind it |");
    beside_beanstalkd();
    for is_serial in [false, true] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (_cluster, _agent, port) = deploy(dir.path(), is_serial);
        let shops = Shops::start(dir.path(), port, &snippet("// Dispatch to the shop's tube"));
        let calm = p99(&shops.phase());
        let burst = shops.start_burst();
        let arriving = p99(&shops.phase());
        finish(burst);
        let behind = p99(&shops.phase());
        let rules = if is_serial { "pool, max_reserved=1" } else { "pool" };
        report(&format!("| {rules} | {calm:.0?} | {arriving:.0?} | {behind:.0?} |"));
        assert!(arriving.max(behind) <= calm + 3 * JOB);
        let mut runs = shops.runs();
        runs.sort_by_key(|run| (run.shop, run.started));
        let overlaps =
            runs.windows(2).any(|it| it[0].shop == it[1].shop && it[1].started < it[0].ended);
        assert_eq!(overlaps, !is_serial, "whether a shop had two jobs at once");
        assert!(
            runs.iter().filter(|run| run.shop == 0).count() > 10 * SECONDS,
            "the large shop starves"
        );
        let monitor =
            succeed(&mut shell(dir.path(), "php artisan queue:monitor orders --max=1000"));
        assert!(monitor.contains("ALERT"), "the pool's backlog is not seen: {monitor}");
    }
}

/// All shops share one tube. The small ones would wait for many minutes, so their wait is extrapolated.
fn beside_beanstalkd() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("a burst in beanstalkd: it is not installed");
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let options = ServerOptions { transport: Transport::Tcp, ..Default::default() };
    let server = Server::start(Target::Beanstalkd, options);
    let port = server.port().expect("it has a port");
    let shops = Shops::start(dir.path(), port, "SendMail::dispatch($order)->onQueue('orders');");
    let calm = p99(&shops.phase());
    finish(shops.start_burst());
    let before = shops.runs().len();
    shops.dispatch();
    let runs = shops.runs().split_off(before);
    let served = runs.iter().filter(|run| run.shop > 0).count();
    let ahead = burst_jobs() as usize + SHOPS * SECONDS - before;
    let wait = ahead * SECONDS / runs.len();
    report(&format!("| beanstalkd | {calm:.0?} | | {served} ran in {SECONDS} s; about {wait} s |"));
}

/// A created cluster with the manual's rules, an agent, and its port.
fn deploy(dir: &Path, is_serial: bool) -> (Cluster, Process, u16) {
    let cluster = Cluster::start_with(ClusterOptions { is_created: true, ..cluster_options() });
    let cluster = cluster.expect("the cluster starts");
    let rules = snippet("# Let the shops take turns");
    let rules = if is_serial { rules } else { rules.replace(" max_reserved=1", "") };
    for line in rules.lines() {
        succeed(shell(dir, line).env("BEANPOLE_DATA_DIR", cluster.data(0)));
    }
    let allow = ["--agent", "app", "--allow", "put=orders.*", "--allow", "work=orders,orders.*"];
    let (token, port) = (cluster.invite(0, &allow).expect("an invitation"), free_port());
    let join = format!("beanpole agent --join {token} --state-dir agent --listen 127.0.0.1:{port}");
    let log = dir.join("agent.log");
    let agent = spawn(&mut shell(dir, &join), &log);
    wait_for_log(|| fs::read_to_string(&log).expect("it exists"), "listening on");
    (cluster, agent, port)
}

impl<'a> Shops<'a> {
    fn start(dir: &'a Path, port: u16, dispatch: &str) -> Self {
        Framework::Laravel.install(dir, port);
        php::write(dir, "workload.php", &repository_file("tests/clients/frameworks/shops.php"));
        php::write(dir, "dispatch.php", &format!("<?php {dispatch}"));
        // Builds the framework's caches, which the workers would otherwise race to write.
        succeed(shell(dir, "php artisan produce").env("DURATION", "0"));
        let command = snippet("# Run a worker of the pool");
        let worker =
            |number| spawn(&mut shell(dir, &command), &dir.join(format!("worker-{number}.log")));
        let workers = (0..WORKERS).map(worker).collect();
        wait_until("the workers wait", PATIENCE, || {
            let stats = Client::tcp(port).and_then(|mut client| client.ask("stats-tube orders"));
            stats.is_ok_and(|it| it.contains(&format!("current-waiting: {WORKERS}\n")))
        });
        Self { dir, _workers: workers }
    }

    fn start_burst(&self) -> Vec<Process> {
        let mut command = shell(self.dir, "php artisan produce");
        command.env("BURST", (burst_jobs() / PRODUCERS).to_string());
        (0..PRODUCERS).map(|_| spawn(&mut command, &self.dir.join("burst.log"))).collect()
    }

    fn dispatch(&self) {
        succeed(shell(self.dir, "php artisan produce").env("DURATION", SECONDS.to_string()));
    }

    /// Has the small shops dispatch jobs, and returns them when all have run.
    fn phase(&self) -> Vec<Run> {
        let small = || self.runs().into_iter().filter(|run| run.shop > 0);
        let before = small().count();
        self.dispatch();
        wait_until("the small shops' jobs have run", PATIENCE, || {
            small().count() == before + SHOPS * SECONDS
        });
        small().skip(before).collect()
    }

    fn runs(&self) -> Vec<Run> {
        let text = fs::read_to_string(self.dir.join("done")).expect("it exists");
        let run = |line: &str| {
            let numbers: Vec<u64> =
                line.split(' ').map(|it| it.parse().expect("a number")).collect();
            let [dispatched, started, ended] =
                [1, 2, 3].map(|at| Duration::from_nanos(numbers[at]));
            Run { shop: numbers[0], dispatched, started, ended }
        };
        text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(run).collect()
    }
}

fn burst_jobs() -> u64 {
    number_from_environment("BEANPOLE_JOBS").unwrap_or(100_000)
}

fn spawn(command: &mut Command, log: &Path) -> Process {
    Process::logging(command, File::create(log).expect("it is writable")).expect("it starts")
}

fn finish(producers: Vec<Process>) {
    for mut producer in producers {
        assert!(producer.wait_for_end(Duration::from_secs(600)).is_some_and(|it| it.success()));
    }
}

fn p99(runs: &[Run]) -> Duration {
    let mut waits: Vec<_> = runs.iter().map(|run| run.started - run.dispatched).collect();
    waits.sort_unstable();
    waits[waits.len() * 99 / 100]
}

/// The output of `eprintln!` is hidden if the test passes.
fn report(row: &str) {
    writeln!(std::io::stderr(), "\n{row}").expect("stderr is open");
}
