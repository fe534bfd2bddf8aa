//! Measures how many disk writes a `put` waits for, on a disk that is slow but parallel.
//!
//! The disk is a [`SlowVolume`], which all members share. The least possible wait is one write. The exit status
//! is 1 if a put is refused, and 77 if a prerequisite is missing.

mod load;

use std::{
    any::Any,
    io::{self, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use beanpole_chaos::program::{Profile, released};
use beanpole_testbed::{
    Agent, Cluster, ClusterOptions, Program, Server, ServerOptions, SlowVolume, Transport,
};
use clap::{Parser, ValueEnum};

use self::load::{Arrivals, Load, Waits};
use crate::common::{
    Fallible, floor,
    launch::{self, Ending},
    machine,
    server::{ServerKind, cluster_options},
};

/// The goals for this build, in writes. Those for the percentiles apply to random arrivals.
const MEAN_GOAL: f64 = 1.3;
const PERCENTILE_99_GOAL: f64 = 1.6;
const PERCENTILE_99_9_GOAL: f64 = 3.0;

const THIS_BUILD: &str = "this build";

const TABLE_HEAD: &str = "
The wait of a put, in writes. The share is of the puts per second of the floor, which has no agent.

| server | members | route | arrivals | mean | p99 | p99.9 | puts/s | disk writes/s | share | goals |
|---|---|---|---|---|---|---|---|---|---|---|
";

/// How clients reach the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Route {
    /// Connections use the members in turn.
    Direct,
    /// All connections use one agent.
    Agent,
}

/// The processes of a measurement, and the addresses for its clients.
type Started = (Box<dyn Any>, Vec<SocketAddr>);

/// Compares the wait of a put on a slow disk for the released beanpole, this build and the floor.
#[derive(Debug, Parser)]
#[command(name = "slow_disk")]
struct Options {
    /// Milliseconds of each write.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=100))]
    write_ms: u8,
    /// Connections.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u8).range(1..))]
    clients: u8,
    /// Sizes of the cluster.
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = clap::value_parser!(u8).range(1..=3))]
    members: Vec<u8>,
    /// How clients reach the members.
    #[arg(long, value_delimiter = ',', default_value = "direct,agent")]
    routes: Vec<Route>,
    /// When a client sends its next put.
    #[arg(long, value_delimiter = ',', default_value = "closed-loop,random")]
    arrivals: Vec<Arrivals>,
    /// The size of a log segment, in MiB. Small ones show the cost of a new segment in a short run.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..))]
    segment_mib: u8,
    /// Seconds of each measurement. p99.9 needs about a minute.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=600))]
    seconds: u16,
    /// The absolute path of the released server [default: built from its commit].
    #[arg(long)]
    released: Option<PathBuf>,
}

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(compare)
}

fn compare(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    if let Err(why) = SlowVolume::mount(options.write_time()) {
        return Ok(Ending::Skipped(why));
    }
    let old = match released(options.released.as_deref(), Profile::OWN)? {
        Ok(old) => old,
        Err(why) => return Ok(Ending::Skipped(why)),
    };
    let head = machine::report_head("slow_disk", arguments, &[ServerKind::BeanpoleB]);
    write!(io::stdout(), "{head}{TABLE_HEAD}")?;
    for &members in &options.members {
        let floor = options.measure(|dir| start_floor(members, dir))?;
        options.print(("floor", members, Route::Direct), &floor, &floor)?;
        for &route in &options.routes {
            for (name, program) in [("released", &*old), (THIS_BUILD, launch::beanpole())] {
                let waits = options.measure(|dir| options.start(program, members, route, dir))?;
                options.print((name, members, route), &waits, &floor)?;
            }
        }
    }
    Ok(Ending::Passed)
}

impl Options {
    fn write_time(&self) -> Duration {
        Duration::from_millis(self.write_ms.into())
    }

    /// Starts servers on a new disk, and measures each kind of arrivals.
    fn measure(&self, start: impl FnOnce(&Path) -> Fallible<Started>) -> Fallible<Vec<Waits>> {
        let (write_time, duration) = (self.write_time(), Duration::from_secs(self.seconds.into()));
        let disk = SlowVolume::mount(write_time)?;
        let (_processes, addresses) = start(disk.path())?;
        let load = |&arrivals| Load { clients: self.clients, arrivals, write_time, duration };
        self.arrivals.iter().map(load).map(|load| load.measure(&addresses, &disk)).collect()
    }

    fn start(&self, program: &Path, members: u8, route: Route, dir: &Path) -> Fallible<Started> {
        let segment_bytes = u32::from(self.segment_mib) << 20;
        let (servers, addresses) = start_members(program, members, segment_bytes, dir)?;
        if route == Route::Direct {
            return Ok((servers, addresses));
        }
        let agent = Agent::before(program, &addresses)?;
        let address = agent.address();
        Ok((Box::new((agent, servers)), vec![address]))
    }

    fn print(&self, row: (&str, u8, Route), waits: &[Waits], floor: &[Waits]) -> io::Result<()> {
        let (name, members, route) = row;
        let route = if route == Route::Agent { "agent" } else { "direct" };
        for ((&arrivals, waits), floor) in self.arrivals.iter().zip(waits).zip(floor) {
            let share = waits.puts_per_second / floor.puts_per_second;
            let goals = if name == THIS_BUILD { goals(arrivals, waits) } else { String::new() };
            let case = format!("{name} | {members} | {route} | {arrivals}");
            writeln!(io::stdout(), "| {case} | {waits} | {share:.2} | {goals} |")?;
        }
        Ok(())
    }
}

/// Says which goals are met.
fn goals(arrivals: Arrivals, waits: &Waits) -> String {
    let mut goals = vec![("mean", waits.mean, MEAN_GOAL)];
    if arrivals == Arrivals::Random {
        goals.push(("p99", waits.percentile_99, PERCENTILE_99_GOAL));
        goals.push(("p99.9", waits.percentile_99_9, PERCENTILE_99_9_GOAL));
    }
    let judge = |(name, measured, goal): (&str, f64, f64)| {
        format!("{name} {goal}: {}", if measured <= goal { "met" } else { "**missed**" })
    };
    goals.into_iter().map(judge).collect::<Vec<_>>().join(", ")
}

fn start_floor(members: u8, dir: &Path) -> Fallible<Started> {
    let (processes, address) = floor::start(dir, usize::from(members) - 1)?;
    Ok((Box::new(processes), vec![address]))
}

fn start_members(program: &Path, members: u8, segment_bytes: u32, dir: &Path) -> Fallible<Started> {
    if members == 1 {
        let (flags, data) = (vec![format!("-s{segment_bytes}")], Some(dir.join("data")));
        let options = ServerOptions { flags, data, transport: Transport::Tcp };
        let server = Server::try_start(Program::Beanpole(program.to_owned()), options)?;
        let address = server.address().parse()?;
        return Ok((Box::new(server), vec![address]));
    }
    let cluster = Cluster::try_start(ClusterOptions {
        members,
        place: Some(dir.to_owned()),
        segment_size: Some(segment_bytes),
        ..cluster_options(program)?
    })?;
    let addresses = (0..cluster.member_count()).map(|member| cluster.address(member)).collect();
    Ok((Box::new(cluster), addresses))
}
