//! Runs producers and workers of unchanged libraries on the application's host, and notes when they report what.
//!
//! Each script takes `put` or `work`, and addresses. A producer begins a request every 100 ms, whether or not the last one has
//! ended, as a web server does. A request connects to the first address of a shuffled list that accepts, and puts one job. It prints
//! `begin N`, and then `put N` or `failed N`. A worker prints `got N` for each job, and reconnects after an error.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, pipe};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use beanpole_testbed::run;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::lan::{APP, Group, Lan};
use crate::support::{PATIENCE, now, wait_until};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agents/shared");

/// Enough that HAProxy gives some to each agent.
const WORKERS: usize = 3;

/// A put that takes longer has not been served. A failover of the leader alone is quicker.
const SLOW: Duration = Duration::from_secs(1);

/// The command of each library's script.
pub(super) struct Libraries {
    commands: [(&'static str, Vec<PathBuf>); 3],
    _scratch: TempDir,
}

/// The processes of one library.
pub(super) struct Application {
    pub(super) library: &'static str,
    producer: Script,
    workers: Vec<Script>,
}

/// What an application has noticed of a fault.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noticed {
    pub(super) failed_puts: usize,
    pub(super) longest_put: Duration,
    /// Until the first request had ended after which none was slow or failed. `None` if the last ones still were.
    pub(super) served_after: Option<Duration>,
    /// The longest time in which one of the workers got no job.
    pub(super) worker_pause: Duration,
}

struct Script {
    process: Option<Group>,
    lines: Arc<Mutex<Vec<Line>>>,
}

#[derive(Clone)]
struct Line {
    at: Instant,
    word: String,
    number: u64,
}

impl Libraries {
    /// benches/src/go_worker/mod.rs says how to install prep/beanstalk.
    pub(super) fn find() -> Result<Self, String> {
        let (scratch, scripts) =
            (tempfile::tempdir().expect("a temporary directory can be made"), Path::new(SCRIPTS));
        let (built, home) = (scratch.path().join("prep"), std::env::home_dir().unwrap_or_default());
        let mut go = Command::new("go");
        go.env("GO111MODULE", "off")
            .env("GOPATH", format!("{}/go:/usr/share/gocode", home.display()));
        run(go.args(["build", "-o"]).arg(&built).arg(scripts.join("prep.go")))?;
        run(Command::new("python3").args(["-c", "import greenstalk"]))?;
        run(Command::new("php").args(["-r", "require 'Pheanstalk/autoload.php';"]))?;
        let commands = [
            ("greenstalk", vec!["python3".into(), scripts.join("green.py")]),
            ("pheanstalk", vec!["php".into(), scripts.join("phean.php")]),
            ("prep/beanstalk", vec![built]),
        ];
        Ok(Self { commands, _scratch: scratch })
    }

    /// Returns when each worker has had a job.
    pub(super) fn start(&self, lan: &Lan) -> Vec<Application> {
        let start = |(library, words): &(&'static str, Vec<PathBuf>)| {
            let script = |role: &str| {
                let mut command = lan.hosts[APP].machine.program(&words[0]);
                Script::start(command.args(&words[1..]).arg(role).args(lan.addresses()))
            };
            let workers = (0..WORKERS).map(|_| script("work")).collect();
            Application { library, workers, producer: script("put") }
        };
        let all: Vec<_> = self.commands.iter().map(start).collect();
        wait_until("each worker has had a job", PATIENCE, || {
            all.iter().flat_map(|it| &it.workers).all(|it| !it.said("got").is_empty())
        });
        all
    }
}

impl Application {
    /// Judges the requests that began from `fault` until `end`. Those that are still open count as failed.
    pub(super) fn noticed(&self, fault: Instant, end: Instant) -> Noticed {
        let (puts, mut noticed) = (self.producer.said("put"), Noticed::default());
        let begun =
            self.producer.said("begin").into_iter().filter(|it| (fault..end).contains(&it.at));
        for begin in begun {
            let ended = puts.iter().find(|it| it.number == begin.number).map(|it| it.at);
            let wait = ended.map(|it| it - begin.at);
            noticed.failed_puts += usize::from(ended.is_none());
            noticed.longest_put = noticed.longest_put.max(wait.unwrap_or_default());
            noticed.served_after = match wait.is_some_and(|it| it <= SLOW) {
                true => noticed.served_after.or(ended.map(|it| it - fault)),
                false => None,
            };
        }
        for worker in &self.workers {
            let jobs = worker
                .said("got")
                .into_iter()
                .map(|it| it.at)
                .filter(|it| (fault..end).contains(it));
            let times = Vec::from_iter([fault].into_iter().chain(jobs).chain([end]));
            let pauses = times.windows(2).map(|it| it[1] - it[0]);
            noticed.worker_pause = pauses.fold(noticed.worker_pause, Duration::max);
        }
        noticed
    }

    pub(super) fn stop_producer(&mut self) {
        self.producer.process = None;
    }

    /// The acknowledged jobs that no worker has got yet.
    pub(super) fn missing(&self) -> Vec<u64> {
        let got = self.workers.iter().flat_map(|it| it.said("got"));
        let got = BTreeSet::from_iter(got.map(|it| it.number));
        self.producer
            .said("put")
            .iter()
            .map(|it| it.number)
            .filter(|it| !got.contains(it))
            .collect()
    }
}

impl Script {
    fn start(command: &mut Command) -> Self {
        let ((output, input), lines) =
            (pipe().expect("a pipe can be made"), Arc::<Mutex<Vec<Line>>>::default());
        let process = Some(Group::start(command.env("PYTHONDONTWRITEBYTECODE", "1").stdout(input)));
        let noted = Arc::clone(&lines);
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let (word, number) = line.split_once(' ').expect(&line);
                let number = number.parse().expect(&line);
                noted.lock().push(Line { at: now(), word: word.to_owned(), number });
            }
        });
        Self { process, lines }
    }

    fn said(&self, word: &str) -> Vec<Line> {
        self.lines.lock().iter().filter(|it| it.word == word).cloned().collect()
    }
}
