//! What the set-up commands print when they are done, and a load of PHP clients.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::support::{Machine, PATIENCE, Process, wait_for_log};

pub(super) use crate::support::{CREATED, JOINED};

pub(super) const AGENT_READY: &str = "listening";

pub(super) const AGENT: &str = "--agent app --allow put=lasting work=lasting";

const PHP_CLIENT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/libraries/pheanstalk_lasting.php");
const PUT_INTERVAL: Duration = Duration::from_millis(20);

/// The worker needs two commits per job, so on a slow machine it would fall ever further behind the producer.
const BACKLOG_MAX: u64 = 10;

/// The join token that `cluster create` prints when it is repeated beside its server.
pub(super) fn printed_token(machine: &Machine) -> String {
    let printed = machine.output(&machine.on_loopback("cluster create"));
    let command = printed
        .lines()
        .find_map(|line| line.strip_prefix("beanpole join "))
        .expect("it was printed");
    command.split(' ').next().expect("a token").trim_matches('\'').to_owned()
}

/// A producer and a worker with pheanstalk, which end at the first error or lost connection.
pub(super) struct PhpLoad<'a> {
    machine: &'a Machine,
    producer: Child,
    worker: Process,
    /// The feeder stops when this is the only reference.
    sent: Arc<AtomicU64>,
    feeder: Option<JoinHandle<u64>>,
}

impl<'a> PhpLoad<'a> {
    pub(super) fn is_installed() -> bool {
        Path::new("/usr/share/php/Pheanstalk/autoload.php").exists()
    }

    pub(super) fn start(machine: &'a Machine, port: u16) -> Self {
        let php = |role: &str| {
            let mut command = machine.program(Path::new("php"));
            command.args([PHP_CLIENT, role, &port.to_string()]);
            (command, File::create(machine.path(role)).expect("the directory is writable"))
        };
        let ((mut work, worked), (mut put, acknowledged)) = (php("work"), php("put"));
        let worker = Process::logging(&mut work, worked).expect("PHP starts");
        let mut producer =
            put.stdin(Stdio::piped()).stdout(acknowledged).spawn().expect("PHP starts");
        let (mut input, sent) =
            (producer.stdin.take().expect("a pipe"), Arc::new(AtomicU64::new(0)));
        let counter = Arc::downgrade(&sent);
        let work_log = machine.path("work");
        let feeder = thread::spawn(move || {
            let mut last = 0;
            while let Some(sent) = counter.upgrade() {
                let deleted =
                    fs::read_to_string(&work_log).unwrap_or_default().matches("deleted").count();
                if last < deleted as u64 + BACKLOG_MAX {
                    last = sent.fetch_add(1, Ordering::Relaxed) + 1;
                    drop(writeln!(input, "{last}"));
                }
                drop(sent);
                thread::sleep(PUT_INTERVAL);
            }
            drop(writeln!(input, "end"));
            last
        });
        Self { machine, producer, worker, sent, feeder: Some(feeder) }
    }

    /// Waits until a job that is put from now on has been processed.
    #[track_caller]
    pub(super) fn progress(&self) {
        let next = self.sent.load(Ordering::Relaxed) + 10;
        wait_for_log(|| self.output("put") + &self.output("work"), &format!("deleted {next} "));
    }

    /// Checks that no client had an error, and that each job was deleted once.
    pub(super) fn finish(mut self) {
        self.sent = Arc::default();
        let count = self.feeder.take().expect("it runs").join().expect("it does not panic");
        let ended = self.worker.wait_for_end(PATIENCE);
        let worked = self.output("work");
        assert!(ended.is_some_and(|it| it.success()), "{ended:?}: {:?}", worked.lines().last());
        assert!(self.producer.wait().expect("it ends").success(), "{}", self.output("put"));
        let number = |line: &str| line.strip_prefix("deleted ")?.split(' ').next()?.parse().ok();
        let mut deleted: Vec<u64> = worked.lines().filter_map(number).collect();
        deleted.sort_unstable();
        assert_eq!(deleted, Vec::from_iter(1..=count));
    }

    fn output(&self, role: &str) -> String {
        fs::read_to_string(self.machine.path(role)).unwrap_or_default()
    }
}

impl Drop for PhpLoad<'_> {
    fn drop(&mut self) {
        drop((self.producer.kill(), self.producer.wait()));
    }
}
