//! Measures the jobs per second of one Go worker, whose goroutines share a few connections.
//!
//! The worker is `worker.go`, a consumer of prep/beanstalk with a backlog of jobs that do no work. It reaches a created
//! cluster through an agent, or beanstalkd directly. The exit status is 1 if the library reports an error, and 77 if a
//! prerequisite is missing. Debian has all of them except the library itself:
//!
//! ```text
//! apt install golang-go golang-go.opencensus-dev golang-gopkg-yaml.v2-dev
//! git clone --branch v1.4.7 https://github.com/prep/beanstalk ~/go/src/github.com/prep/beanstalk
//! ```

use std::{
    any::Any,
    env,
    io::{self, Write},
    net::SocketAddr,
    path::Path,
    process::{Command, ExitCode, Stdio},
    time::Duration,
};

use beanpole_testbed::{
    Agent, Cluster, ClusterOptions, Program, Server, ServerOptions, SlowVolume, Transport,
};
use clap::Parser;
use tempfile::TempDir;

use crate::common::{
    Fallible,
    launch::{self, Ending},
    machine,
    server::{self, ServerKind},
    spread::Spread,
};

const TABLE_HEAD: &str = "
Jobs per second: median [least-most].

| disk writes | connections | beanstalkd -b | beanstalkd -b -f0 | three members through the agent |
|---|---|---|---|---|
";

/// The processes of a measurement, and the address for the worker.
type Started = (Box<dyn Any>, SocketAddr);

/// Starts servers whose data is in the given directory.
type Start = fn(&Path) -> Fallible<Started>;

/// The columns of the table.
const SERVERS: [Start; 3] =
    [|dir| start_beanstalkd(&[], dir), |dir| start_beanstalkd(&["-f0"], dir), start_cluster];

/// Compares a Go worker on beanstalkd and on a cluster of this build.
#[derive(Debug, Parser)]
#[command(name = "go_worker")]
struct Options {
    /// Milliseconds of each write. 0 stands for the local disk.
    #[arg(long, value_delimiter = ',', default_value = "0,2,20", value_parser = clap::value_parser!(u8).range(..=100))]
    write_ms: Vec<u8>,
    /// Numbers of the worker's connections.
    #[arg(long, value_delimiter = ',', default_value = "1,4,16", value_parser = clap::value_parser!(u8).range(1..=64))]
    connections: Vec<u8>,
    /// Measurements of each server.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=60))]
    seconds: u8,
}

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(compare)
}

fn compare(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    let dir = TempDir::new()?;
    let worker = dir.path().join("worker");
    if let Err(why) = options.check_machine().and_then(|()| build(&worker)) {
        return Ok(Ending::Skipped(why));
    }
    let kinds = [ServerKind::BeanstalkdF0, ServerKind::BeanpoleThree];
    write!(io::stdout(), "{}{TABLE_HEAD}", machine::report_head("go_worker", arguments, &kinds))?;
    for &write_ms in &options.write_ms {
        let disk = if write_ms == 0 { "local".to_owned() } else { format!("{write_ms} ms") };
        for &connections in &options.connections {
            let mut rates = SERVERS.map(|_| Vec::new());
            for _ in 0..options.rounds {
                for (start, rates) in SERVERS.into_iter().zip(&mut rates) {
                    rates.push(options.measure(&worker, start, write_ms, connections)?);
                }
            }
            let cells = rates.map(|rates| format!("{:.0}", Spread::of(rates.into_iter())));
            writeln!(io::stdout(), "| {disk} | {connections} | {} |", cells.join(" | "))?;
        }
    }
    Ok(Ending::Passed)
}

impl Options {
    fn check_machine(&self) -> Result<(), String> {
        if !server::is_installed(ServerKind::BeanstalkdF0) {
            return Err("beanstalkd is not installed".to_owned());
        }
        self.write_ms.iter().try_for_each(|&write_ms| slow_volume(write_ms).map(drop))
    }

    /// The jobs per second with new servers.
    fn measure(&self, worker: &Path, start: Start, write_ms: u8, connections: u8) -> Fallible<f64> {
        let (local, slow) = (TempDir::new_in(server::bench_dir()?)?, slow_volume(write_ms)?);
        let (_processes, address) = start(slow.as_ref().map_or(local.path(), SlowVolume::path))?;
        let output = Command::new(worker)
            .arg(format!("-address={address}"))
            .arg(format!("-connections={connections}"))
            .arg(format!("-duration={}s", self.seconds))
            .stderr(Stdio::inherit())
            .output()?;
        if !output.status.success() {
            return Err(format!("the worker has failed: {}", output.status).into());
        }
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    }
}

/// Compiles the worker without modules, which is how Debian's Go libraries are found.
fn build(worker: &Path) -> Result<(), String> {
    let home = env::home_dir().ok_or("there is no home directory")?;
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/go_worker/worker.go");
    let mut go = Command::new("go");
    go.env("GO111MODULE", "off").env("GOPATH", format!("{}/go:/usr/share/gocode", home.display()));
    beanpole_testbed::run(go.args(["build", "-o"]).arg(worker).arg(source))
}

fn slow_volume(write_ms: u8) -> Result<Option<SlowVolume>, String> {
    (write_ms > 0).then(|| SlowVolume::mount(Duration::from_millis(write_ms.into()))).transpose()
}

fn start_beanstalkd(flags: &[&str], dir: &Path) -> Fallible<Started> {
    let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
    let options = ServerOptions { flags, data: Some(dir.to_owned()), transport: Transport::Tcp };
    let program = Program::Beanstalkd(ServerKind::BeanstalkdF0.program().to_owned());
    let server = Server::try_start(program, options)?;
    let address = server.address().parse()?;
    Ok((Box::new(server), address))
}

fn start_cluster(dir: &Path) -> Fallible<Started> {
    let program = launch::beanpole();
    let cluster = Cluster::try_start(ClusterOptions {
        is_created: true,
        place: Some(dir.to_owned()),
        ..server::cluster_options(program)?
    })?;
    let agent = Agent::join(program, &cluster, "app", &dir.join("agent.log"))?;
    let address = agent.address();
    Ok((Box::new((agent, cluster)), address))
}
