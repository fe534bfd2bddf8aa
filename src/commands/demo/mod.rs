//! `beanpole demo`: a cluster of three members with an agent and the console on this machine, to try failures.
//!
//! `layout` makes the files, `process` starts and stops the members, `formation` forms the cluster, and `watch`
//! prints what happens. The members run as in production: the demo uses only their admin sockets, and restarts
//! none of them.

mod error;
mod formation;
mod layout;
mod process;
mod screen;
mod watch;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::signal::unix::SignalKind;

use super::exit::{self, Step};
use crate::http::link_users;
use crate::signals::Signals;
use beanpole_admin::{AtMember, Client, Route};
use beanpole_config::{path_parser, shell_word};
use beanpole_system::chain::Chain;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{RealDisk, remove_if_there, replace_file};
use beanpole_system::task;
use error::{DemoError, io_error};
use layout::{Layout, MEMBERS, Place};
use process::Process;
pub(super) use process::end_with_parent;
use screen::tell;
use watch::Watcher;

/// The file that names the members while the demo runs.
const LIST_NAME: &str = "demo.json";

/// The pause between two checks of the members.
const WATCH_PAUSE: Duration = Duration::from_millis(200);

/// Run a local three-member cluster with an agent and the console, and show its state; Ctrl-C stops it
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The directory for the members' data; existing jobs are kept
    #[arg(long, value_name = "DIR", default_value = "beanpole-demo", value_parser = path_parser())]
    dir: PathBuf,

    /// The client port of the first member; the others use the next two, the agent PORT+3, and the console
    /// PORT+80. 0 chooses free ports (default: those in DIR, else 11300)
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
}

/// A member in `demo.json`.
#[derive(Serialize)]
struct Listed<'a> {
    id: u64,
    client_address: String,
    member_address: String,
    pid: u32,
    config: &'a Path,
    data_dir: &'a Path,
    log: &'a Path,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        run_until_signal(&self).map_err(|error| exit::failed(Chain(&error)))
    }
}

/// Runs until SIGINT, SIGTERM or SIGHUP. The members have ended when it returns.
///
/// # Errors
///
/// [`DemoError`], if there is no cluster.
fn run_until_signal(arguments: &Arguments) -> Result<(), DemoError> {
    let failed = |source| DemoError::Io { action: "run in", path: arguments.dir.clone(), source };
    // This thread starts the members, and must not end before them: the kernel would kill them.
    let runtime = task::runtime();
    task::block_on(&runtime.map_err(failed)?, async {
        let stop = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let mut signals = Signals::new(&stop).map_err(failed)?;
        let layout = Layout::prepare(&arguments.dir, arguments.port)?;
        remove_list(&layout.dir)?;
        let mut processes = Vec::new();
        let result = tokio::select! {
            result = show(&layout, &mut processes) => result,
            () = signals.next() => Ok(()),
        };
        tell("shutting down: each member finishes its in-flight commands");
        process::stop(&mut processes).await;
        screen::finish();
        remove_list(&layout.dir)?;
        result
    })
}

/// Starts the members, makes them a cluster, and prints what happens to it. Completes only with an error.
async fn show(layout: &Layout, processes: &mut Vec<Process>) -> Result<(), DemoError> {
    let console = address_for("the console", &layout.console_port);
    for place in &layout.places {
        // The first member starts as the leader, so it is the one that gets killed.
        let console = console.as_deref().filter(|_| place.number == MEMBERS);
        processes.push(Process::member(place, console)?);
    }
    tell(&format!("starting three members in {}", layout.dir.display()));
    let check =
        || processes.iter_mut().zip(&layout.places).try_for_each(|(it, place)| it.check(place));
    let ids = formation::form(&layout.places, check).await?;
    let listed: Vec<_> = layout.places.iter().zip(&ids).zip(&*processes).map(listed).collect();
    let agent = start_agent(layout, processes).await?;
    let agent_port = layout.agent_port.as_ref().ok().copied().filter(|_| agent.is_some());
    let mut others = Vec::from_iter(agent);
    if let Some(member) = listed.last().filter(|_| console.is_some()) {
        others.push(console_line(member).await);
    }
    write_list(&layout.dir, &listed)?;
    introduce(&listed, &others, agent_port);
    let clock = SystemClock::new(None);
    let start = clock.boot_nanos();
    let mut watcher = Watcher::default();
    loop {
        let seen = watch::look(&layout.places, &ids, processes).await;
        for line in watcher.changes(seen) {
            let seconds = Duration::from_nanos(clock.boot_nanos() - start).as_secs_f64();
            tell(&format!("{seconds:8.1} s  {line}"));
        }
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

/// The line that introduces the console, which `member` serves.
async fn console_line(member: &Listed<'_>) -> String {
    let Listed { id, config, data_dir, .. } = member;
    let client = Client(AtMember { route: Route::Socket(data_dir.into()), limit: None });
    let link = client.console_link(link_users()).await.unwrap_or_else(|error| error.to_string());
    let (program, config) = (shell_word(&program()), shell_word(config));
    format!(
        "console: {link} (read-only, served by member {id})\n  \
         {program} console --config {config}  # prints another link, because each works once"
    )
}

/// The address with this port, or a warning.
fn address_for(what: &str, port: &Result<u16, DemoError>) -> Option<String> {
    let warn = |error: &_| tell(&format!("warning: the demo runs without {what}: {error}"));
    port.as_ref().map(|port| format!("127.0.0.1:{port}")).map_err(warn).ok()
}

/// Adds the agent to `processes`, after the members. Returns the line that introduces it.
async fn start_agent(
    layout: &Layout,
    processes: &mut Vec<Process>,
) -> Result<Option<String>, DemoError> {
    let Some(address) = address_for("an agent", &layout.agent_port) else { return Ok(None) };
    let log = layout.dir.join("agent.log");
    let mut agent = Process::agent(&layout.places, &address, &log)?;
    if !formation::accepts(&address, || agent.ended().is_some()).await {
        tell(&format!("warning: the demo runs without an agent: see {}", log.display()));
        return Ok(None);
    }
    let (pid, log) = (agent.pid(), log.display());
    processes.push(agent);
    Ok(Some(format!("agent: clients on {address} survive a failover, pid {pid}, log {log}")))
}

fn listed<'a>(((place, id), process): ((&'a Place, &u64), &Process)) -> Listed<'a> {
    Listed {
        id: *id,
        client_address: place.client_address(),
        member_address: place.member_address(),
        pid: process.pid(),
        config: &place.config,
        data_dir: &place.data,
        log: &place.log,
    }
}

fn introduce(listed: &[Listed<'_>], others: &[String], agent_port: Option<u16>) {
    for member in listed {
        let Listed { id, client_address, pid, log, .. } = member;
        let log = log.display();
        tell(&format!("member {id}: clients on {client_address}, pid {pid}, log {log}"));
    }
    others.iter().for_each(|line| tell(line));
    let Some(Listed { id, config, .. }) = listed.first() else { return };
    let config = shell_word(config);
    let program = shell_word(&program());
    tell(
        "Kill one (kill -9 PID) to see a failover. Ctrl-C stops the members that the demo started. \
         In another terminal:",
    );
    if let Some(port) = agent_port {
        tell(&format!("  {program} bench 127.0.0.1:{port} --seconds 30  # counts lost jobs"));
    }
    tell(&format!("  {program} --config {config}                 # starts member {id} again"));
    tell(&format!("  {program} cluster status --config {config}  # shows the cluster status"));
}

/// The program, as it can be called from any directory.
fn program() -> PathBuf {
    let called = std::env::args_os().next().map_or_else(|| "beanpole".into(), PathBuf::from);
    match called.components().count() {
        1 => called,
        _ => std::path::absolute(&called).unwrap_or(called),
    }
}

fn write_list(dir: &Path, listed: &[Listed<'_>]) -> Result<(), DemoError> {
    let path = dir.join(LIST_NAME);
    let written = serde_json::to_vec_pretty(listed)
        .map_err(io::Error::from)
        .and_then(|text| replace_file(&RealDisk, dir, LIST_NAME, &text));
    written.map_err(io_error("write", &path))
}

/// The file exists only while a demo runs, because its process ids may belong to others later.
fn remove_list(dir: &Path) -> Result<(), DemoError> {
    let path = dir.join(LIST_NAME);
    remove_if_there(&RealDisk, &path).map_err(io_error("remove", &path))
}
