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

use beanpole_chaos::{
    program::released,
    testbed::{Cluster, ClusterOptions, Program, Server, ServerOptions, SlowVolume, Transport},
};
use clap::Parser;

use self::load::{Arrivals, Load};
use crate::common::{
    Fallible, floor,
    launch::{self, Ending},
    machine,
    server::{ServerKind, cluster_options},
};

/// The goal for the mean wait of this build, in writes.
const GOAL: f64 = 1.3;

const TABLE_HEAD: &str = "
The wait of a put, in writes.

| server | members | arrivals | mean | 99th percentile | puts/s | disk writes/s | goal |
|---|---|---|---|---|---|---|---|
";

/// Compares the wait of a put on a slow disk for the released beanpole, this build and the floor.
#[derive(Debug, Parser)]
#[command(name = "slow_disk")]
struct Options {
    /// Milliseconds of each write.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=100))]
    write_ms: u8,
    /// Connections, which use the members in turn.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u8).range(1..))]
    clients: u8,
    /// Sizes of the cluster.
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = clap::value_parser!(u8).range(1..=3))]
    members: Vec<u8>,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..=60))]
    seconds: u8,
    /// The absolute path of the released server [default: built from its commit].
    #[arg(long)]
    released: Option<PathBuf>,
}

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(compare)
}

fn compare(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    let write_time = Duration::from_millis(options.write_ms.into());
    if let Err(why) = SlowVolume::mount(write_time) {
        return Ok(Ending::Skipped(why));
    }
    let old = match released(options.released.as_deref())? {
        Ok(old) => old,
        Err(why) => return Ok(Ending::Skipped(why)),
    };
    let head = machine::report_head("slow_disk", arguments, &[ServerKind::BeanpoleB]);
    write!(io::stdout(), "{head}{TABLE_HEAD}")?;
    let new = Some(launch::beanpole());
    let duration = Duration::from_secs(options.seconds.into());
    for &members in &options.members {
        for (name, program) in [("released", Some(&*old)), ("this build", new), ("floor", None)] {
            let disk = SlowVolume::mount(write_time)?;
            let (_servers, addresses) = start(program, members, disk.path())?;
            for arrivals in [Arrivals::ClosedLoop, Arrivals::Random] {
                let load = Load { clients: options.clients, arrivals, write_time, duration };
                let waits = load.measure(&addresses, &disk)?;
                let goal = match waits.mean <= GOAL {
                    _ if name != "this build" => String::new(),
                    true => format!("{GOAL}: met"),
                    false => format!("{GOAL}: **missed**"),
                };
                writeln!(io::stdout(), "| {name} | {members} | {arrivals} | {waits} | {goal} |")?;
            }
        }
    }
    Ok(Ending::Passed)
}

/// Starts `program`, or the floor for `None`, in `dir`. Returns the processes and their addresses.
fn start(
    program: Option<&Path>,
    members: u8,
    dir: &Path,
) -> Fallible<(Box<dyn Any>, Vec<SocketAddr>)> {
    let Some(program) = program else {
        let (processes, address) = floor::start(dir, usize::from(members) - 1)?;
        return Ok((Box::new(processes), vec![address]));
    };
    if members == 1 {
        let data = Some(dir.join("data"));
        let options = ServerOptions { flags: Vec::new(), data, transport: Transport::Tcp };
        let server = Server::try_start(Program::Beanpole(program.to_owned()), options)?;
        let address = server.address().parse()?;
        return Ok((Box::new(server), vec![address]));
    }
    let place = Some(dir.to_owned());
    let cluster =
        Cluster::try_start(ClusterOptions { members, place, ..cluster_options(program)? })?;
    let addresses = (0..cluster.member_count()).map(|member| cluster.address(member)).collect();
    Ok((Box::new(cluster), addresses))
}
