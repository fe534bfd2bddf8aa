//! A cluster of one member in a control group, with samples of its memory and disk space. It can be killed
//! and started again with the same data.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use beanpole_testbed::Cluster;

use super::{
    Fallible,
    client::Client,
    clock,
    footprint::{Bounds, Footprint},
    section::Section,
    server::confined_cluster,
    watch::{Watch, bytes_below},
};

/// The longest start. A restart may have to read a long log.
const READY_TIMEOUT: Duration = Duration::from_secs(900);
const READY: &str = "ready, listening on";
const LOG_LINES_SHOWN: usize = 6;
/// The index of the member in its cluster.
const ONLY: usize = 0;

/// The server, running or not.
pub(crate) struct Member {
    bounds: Bounds,
    watch: Watch,
    cluster: Cluster,
    /// Where the output of the latest start begins in its log, bytes.
    log_offset: usize,
}

/// The result of a start.
#[derive(Debug)]
pub(crate) struct Start {
    /// The time from the start of the process to its first reply.
    pub(crate) took: Duration,
    /// What it logged before it was ready. Only the last lines if there are many.
    pub(crate) said: Vec<String>,
    /// The entries of its data directory before the start, with their sizes.
    pub(crate) found: Vec<(String, u64)>,
}

impl Member {
    /// Starts an empty server, and waits until it serves.
    pub(crate) fn start(bounds: Bounds) -> Fallible<Self> {
        let cluster = confined_cluster(1, bounds)?;
        let watch = Watch::start(cluster.data(ONLY));
        watch.follow(cluster.pid(ONLY));
        Ok(Self { bounds, watch, cluster, log_offset: 0 })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.cluster.address(ONLY)
    }

    /// The samples of its memory and disk space.
    pub(crate) fn watch(&self) -> &Watch {
        &self.watch
    }

    /// How many run files it has.
    pub(crate) fn run_files(&self) -> Fallible<usize> {
        Ok(fs::read_dir(self.cluster.data(ONLY).join("runs"))?.count())
    }

    /// Kills it with SIGKILL, and waits for its end.
    ///
    /// # Errors
    ///
    /// It had ended by itself.
    pub(crate) fn kill(&mut self) -> Fallible<()> {
        self.check_runs()?;
        self.watch.let_go();
        self.cluster.kill(ONLY);
        Ok(())
    }

    /// Starts it, and waits for its first reply.
    pub(crate) fn start_again(&mut self) -> Fallible<Start> {
        let found = parts(&self.cluster.data(ONLY))?;
        let started = clock::now();
        self.launch();
        let offset = self.log_offset;
        self.cluster.wait_until("the restart", READY_TIMEOUT, |cluster| {
            !cluster.is_running(ONLY) || cluster.log(ONLY)[offset..].contains(READY)
        })?;
        self.check_runs()?;
        let mut client = Client::connect(self.address())?;
        client.send(b"list-tube-used\r\n")?;
        client.receive()?;
        Ok(Start { took: clock::now() - started, said: self.said_at_start(), found })
    }

    /// Starts it, without waiting.
    pub(crate) fn launch(&mut self) {
        self.log_offset = self.cluster.log(ONLY).len();
        self.cluster.spawn(ONLY);
        self.watch.follow(self.cluster.pid(ONLY));
    }

    /// Whether it has logged that it is ready since its latest start.
    pub(crate) fn has_said_ready(&self) -> bool {
        self.latest_log().contains(READY)
    }

    /// Checks that it runs.
    pub(crate) fn check_runs(&mut self) -> Fallible<()> {
        if self.cluster.is_running(ONLY) { Ok(()) } else { Err("the server has exited".into()) }
    }

    /// Details for an error message: whether the kernel killed it, and the last lines of its log.
    pub(crate) fn post_mortem(&mut self) -> String {
        let runs = self.check_runs().err().map_or_else(String::new, |error| format!("{error}; "));
        let kills = self.cluster.memory_group(ONLY).map_or(0, |group| group.oom_kills());
        format!("{runs}killed for memory {kills} times; its log ends:\n{}", self.cluster.logs())
    }

    /// Adds the rows about memory. Adds broken promises to `broken`.
    pub(crate) fn report_memory(&self, section: &mut Section, broken: &mut Vec<String>) {
        let footprint = Footprint {
            whose: "",
            peaks: self.watch.peaks().memory,
            limit_bytes: self.bounds.limit_bytes,
            group: self.cluster.memory_group(ONLY),
        };
        footprint.report(section, broken);
    }

    fn said_at_start(&self) -> Vec<String> {
        let log = self.latest_log();
        let lines: Vec<_> = log.lines().take_while(|line| !line.contains(READY)).collect();
        let shown = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
        shown.iter().map(|&line| line.to_owned()).collect()
    }

    fn latest_log(&self) -> String {
        self.cluster.log(ONLY).split_off(self.log_offset)
    }
}

/// The entries of a directory with the sizes of their blocks, bytes, the largest first.
fn parts(dir: &Path) -> Fallible<Vec<(String, u64)>> {
    let mut parts = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        parts.push((name, bytes_below(&entry.path())));
    }
    parts.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
    Ok(parts)
}
