//! Runs rounds of load and crash, and judges the history.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use beanpole_chaos::history::{History, Outcome, Record, Reply};

use crate::support::{
    Load, PATIENCE, Random, Server, ServerOptions, Target, Traffic, Transport, Verdict, Work,
    free_port,
};

/// How long the load lasts before a crash, milliseconds.
const LOAD_MILLISECONDS: std::ops::Range<u64> = 20..250;

/// The options of a test.
#[derive(Clone)]
pub(super) struct Course {
    pub(super) target: Target,
    pub(super) flags: Vec<String>,
    pub(super) rounds: usize,
    /// The load of a round lasts for at least this many acknowledged writes.
    pub(super) writes: u64,
    pub(super) clients: u32,
    pub(super) seed: u64,
}

/// A kind of crash: ends a server, and prepares its directory for the next start.
pub(super) trait Crash {
    /// The data directory.
    fn data(&self) -> &Path;
    /// Crashes the server. It has ended when this returns.
    ///
    /// # Errors
    ///
    /// The server does not behave as it must in this case.
    fn crash(&mut self, server: &mut Server) -> Result<(), String>;
    /// Whether the server may refuse commands before it ends.
    fn may_refuse(&self) -> bool {
        false
    }
}

/// SIGKILL: the kernel keeps everything that was written, synced or not.
pub(super) struct Kill(pub(super) tempfile::TempDir);

impl Crash for Kill {
    fn data(&self) -> &Path {
        self.0.path()
    }

    fn crash(&mut self, server: &mut Server) -> Result<(), String> {
        server.kill();
        Ok(())
    }
}

/// Runs all rounds, and judges the history.
///
/// # Errors
///
/// The server does not behave as it must, or its tubes do not become empty.
pub(super) fn run(course: &Course, crash: &mut dyn Crash) -> Result<Verdict, String> {
    let mut random = Random::new(course.seed);
    let data = crash.data().join("data");
    let make_data = || fs::create_dir_all(&data).map_err(|error| error.to_string());
    make_data()?;
    let port = free_port();
    let options = ServerOptions {
        flags: course.flags.clone(),
        data: Some(data.clone()),
        transport: Transport::Port(port),
    };
    let mut server = Server::start(course.target, options);
    let address = ([127, 0, 0, 1], port).into();
    let is_forgetful = course.target == Target::Beanstalkd;
    let work = Work::OwnJobs { seed: course.seed, is_forgetful };
    let load = Load { addresses: vec![address], connections: course.clients, work };
    let traffic = Traffic::start(&load);
    for round in 0..course.rounds {
        let in_round = |why| format!("round {round}: {why}");
        traffic.wait_for_writes(course.writes, PATIENCE).map_err(in_round)?;
        thread::sleep(Duration::from_millis(random.within(LOAD_MILLISECONDS)));
        crash.crash(&mut server).map_err(in_round)?;
        make_data()?;
        server.restart();
    }
    let history = traffic.finish(address).map_err(|why| format!("{why}\n{}", server.log()))?;
    match refusal(&history).filter(|_| !crash.may_refuse()) {
        Some(record) => Err(format!("a command was refused: {record:?}")),
        None => Ok(Verdict::of(&history)),
    }
}

fn refusal(history: &History) -> Option<&Record> {
    let is_refusal = |reply: &Reply| matches!(reply, Reply::OutOfMemory | Reply::InternalError);
    history
        .records
        .iter()
        .find(|record| matches!(&record.outcome, Outcome::Replied(reply) if is_refusal(reply)))
}
