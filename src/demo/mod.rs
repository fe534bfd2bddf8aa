//! `beanpole demo`: a cluster of three members on this machine, to try failures.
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

use serde::Serialize;
use tokio::signal::unix::SignalKind;

use crate::cli::DemoArguments;
use crate::config::shell_word;
use crate::signals::Signals;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk, replace_file};
pub use error::DemoError;
use layout::{Layout, Place};
use process::Process;
pub use process::end_with_parent;
use screen::tell;
use watch::Watcher;

/// The file that names the members while the demo runs.
const LIST_NAME: &str = "demo.json";

/// The pause between two checks of the members.
const WATCH_PAUSE: Duration = Duration::from_millis(200);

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

/// Runs until SIGINT, SIGTERM or SIGHUP. The members have ended when it returns.
///
/// # Errors
///
/// [`DemoError`], if there is no cluster.
pub fn run(arguments: &DemoArguments) -> Result<(), DemoError> {
    let failed = |source| DemoError::Io { action: "run in", path: arguments.dir.clone(), source };
    // This thread starts the members, and must not end before them: the kernel would kill them.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(failed)?.block_on(async {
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
    for place in &layout.places {
        processes.push(Process::start(place)?);
    }
    tell(&format!("starting three members in {}", layout.dir.display()));
    let mut check = || processes.iter_mut().try_for_each(Process::check);
    let ids = formation::form(&layout.places, &mut check).await?;
    formation::serving(&layout.places, &mut check).await?;
    let listed: Vec<_> = layout.places.iter().zip(&ids).zip(&*processes).map(listed).collect();
    write_list(&layout.dir, &listed)?;
    introduce(&listed);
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

fn introduce(listed: &[Listed<'_>]) {
    for member in listed {
        let Listed { id, client_address, pid, log, .. } = member;
        let log = log.display();
        tell(&format!("member {id}: clients on {client_address}, pid {pid}, log {log}"));
    }
    let Some(Listed { id, config, .. }) = listed.first() else { return };
    let config = shell_word(config);
    let program = shell_word(&program());
    tell(
        "Kill one (kill -9 PID) to see a failover. Ctrl-C stops the members that the demo started. \
         In another terminal:",
    );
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
    written.map_err(|source| DemoError::Io { action: "write", path, source })
}

/// The file exists only while a demo runs, because its process ids may belong to others later.
fn remove_list(dir: &Path) -> Result<(), DemoError> {
    let path = dir.join(LIST_NAME);
    match RealDisk.remove(&path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(DemoError::Io { action: "remove", path, source })
        }
        _ => Ok(()),
    }
}
