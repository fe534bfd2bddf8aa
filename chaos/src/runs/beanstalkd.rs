//! Runs the same clients and checks with Debian's beanstalkd, which syncs every write, and is killed again
//! and again. That shows whether the checks are fair.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use crate::check::Verdict;
use crate::history::{self, Fault, FaultState, Head, Line};
use crate::workload::{Workload, WorkloadOptions};
use beanpole_testbed::MemberSample;
use beanpole_testbed::clock::{Clock, now};
use beanpole_testbed::{Program, Random, Server, ServerOptions, Transport, free_port};

use super::Live;
use super::agents::Agents;
use super::recording::record;
use super::sampler::Leaders;
use super::stage::{Pace, Stage, Subject};
use super::stock::tubes;
use super::verdict::conclude;
use super::watch::Watch;

/// How long beanstalkd runs before each kill, and how long it is down after it, milliseconds.
const RUNS: std::ops::Range<u64> = 3_000..8_000;
const DOWN: std::ops::Range<u64> = 200..1_500;
const KILL: &str = "kill";

/// Runs beanstalkd, and kills it again and again for `live.time`.
///
/// # Errors
///
/// It is not installed, or the run itself failed.
pub fn beanstalkd(live: &Live) -> Result<Verdict> {
    let ended = record(&live.out, |lines| run(live, lines))?;
    conclude(live, ended)
}

fn run(live: &Live, lines: &SyncSender<Line>) -> Result<()> {
    let clock = Clock::start();
    lines.send(Line::Head(Head {
        format: history::FORMAT,
        seed: live.seed,
        command: live.command.clone(),
        server: version(&live.program)?,
        members: 1,
        ..Head::default()
    }))?;
    let server = start(live.program.clone(), live.out.join("binlog"))?;
    let addresses = server.addresses();
    let options = WorkloadOptions {
        tubes: tubes(),
        has_keys: false,
        ..WorkloadOptions::on(addresses, live.seed)
    };
    let workload = Some(Workload::start(options, clock, lines.clone()));
    let random = Random::new(live.seed);
    let watch = Watch::new(clock, Leaders::default());
    let mut stage = Stage {
        subject: server,
        clock,
        lines,
        random,
        workload,
        agents: Agents::default(),
        operator: None,
        backlog: None,
        watch,
    };
    stage.walk(Pace::FULL, |stage| kill_again_and_again(stage, live.time))
}

fn kill_again_and_again(stage: &mut Stage<'_, Server>, time: Duration) -> Result<()> {
    let end = now() + time;
    while now() < end {
        let runs = Duration::from_millis(stage.random.within(RUNS));
        stage.stay(runs);
        let began = stage.clock.now();
        stage.watch.fault_begins(KILL);
        stage.subject.kill();
        let down = Duration::from_millis(stage.random.within(DOWN));
        stage.stay(down);
        stage.subject.try_restart().map_err(|why| anyhow!(why))?;
        stage.watch.fault_ends(KILL, "healed");
        stage.write(Line::Fault(Fault {
            name: KILL.to_owned(),
            target: "the server".to_owned(),
            members: vec![0],
            began,
            healed: Some(stage.clock.now()),
            state: FaultState::Installed,
            note: "SIGKILL, and a start on the same binlog".to_owned(),
        }))?;
    }
    Ok(())
}

/// A beanstalkd that syncs every write to its binlog, and has the same port after each start.
fn start(program: PathBuf, directory: PathBuf) -> Result<Server> {
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    fs::create_dir_all(&directory)?;
    let options = ServerOptions {
        flags: vec!["-f0".to_owned()],
        data: Some(directory),
        transport: Transport::Port(free_port()),
    };
    Server::try_start(Program::Beanstalkd(program), options).map_err(|why| anyhow!(why))
}

fn version(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("-v").output();
    let output = output.context("beanstalkd cannot be started; Debian has it")?;
    Ok(format!("{} -f0", String::from_utf8_lossy(&output.stdout).trim()))
}

impl Subject for Server {
    fn addresses(&self) -> Vec<SocketAddr> {
        let port = self.port().expect("it listens on TCP");
        vec![SocketAddr::from((Ipv4Addr::LOCALHOST, port))]
    }

    /// There are none: beanstalkd has no members.
    fn samples(&self, _: Clock) -> Vec<MemberSample> {
        Vec::new()
    }
}
