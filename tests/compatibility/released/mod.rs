//! Tests that this build can read the data directories of all releases.
//!
//! `format-N/` was written by the first release with format N. For each scene, it has an archive of the
//! directories, and what that release said about a copy of them: a transcript, answers to commands, or both.
//! Users have such data, so these files must never be changed: if a test fails, the code is wrong. A new format
//! gets a new folder, written by `make.py` with the program of that release. The tests use all folders.

mod answers;
mod created_tests;
mod declared_tests;
mod hosts;
mod level_tests;
mod maintained_tests;
mod missing_member_tests;
mod old_program_tests;
mod opening_tests;
mod rotated_tests;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use flate2::read::GzDecoder;
use serde_json::Value;
use tempfile::TempDir;

use self::answers::{Answers, SKIPPED_IDS};
pub(crate) use self::level_tests::rewrite_day;
use crate::clients::conformance::converse;
use crate::support::{
    Host, Lock, PATIENCE, Server, ServerOptions, Target, now, one_of, run_to_end,
};

/// The level and data format of this build.
const NEWEST: u32 = 8;
/// From this level, pools share their workers' time. They then deliver in another order than earlier releases have recorded.
const TIME_SHARES: u32 = 7;

/// The addresses of the members, which are in their data. See `generator/queue_scenes.py`.
const MEMBER_ADDRESSES: [&str; 3] = ["127.0.111.1:11400", "127.0.111.2:11400", "127.0.111.3:11400"];
/// A test that listens here may use those addresses.
const TURN_ADDRESS: &str = "127.0.111.100:11400";
/// Tests of another run may be ahead of one that waits for its turn, each with a cluster for every format.
const TURN_TIMEOUT: Duration = PATIENCE.saturating_mul(10);
/// The size of a log segment, bytes. It is small, because filling new segments with zeros keeps the disk busy.
const SEGMENT_SIZE: &str = "1048576";
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A copy of the data directories of a release.
struct Left {
    /// The format and the scene, for messages.
    name: String,
    home: TempDir,
    /// The path of the scene's files, without an extension.
    stem: PathBuf,
}

/// A copy of this scene in each format that has it.
fn left(scene: &str) -> Vec<Left> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compatibility/released");
    let entries = fs::read_dir(folder).expect("the folder of this file can be read");
    let entries = entries.map(|entry| entry.expect("the folder of this file can be read"));
    let formats = entries.filter(|it| it.path().join(scene).with_extension("tar.gz").exists());
    let left: Vec<_> = formats.map(|format| Left::unpack(&format.path(), scene)).collect();
    assert!(!left.is_empty(), "no format has the scene {scene}");
    left
}

impl Left {
    fn unpack(format: &Path, scene: &str) -> Self {
        let name = format!("{}, {scene}", format.display());
        let home = tempfile::tempdir().expect("a temporary directory can be made");
        let archive = File::open(format.join(scene).with_extension("tar.gz"));
        let archive = GzDecoder::new(archive.unwrap_or_else(|error| panic!("{name}: {error}")));
        let unpacked = tar::Archive::new(archive).unpack(home.path());
        unpacked.unwrap_or_else(|error| panic!("{name}: {error}"));
        Self { name, home, stem: format.join(scene) }
    }

    /// A copy of this scene in one format.
    fn of_format(format: u32, scene: &str) -> Self {
        let format = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(format!("tests/compatibility/released/format-{format}"));
        Self::unpack(&format, scene)
    }

    /// The format in which the release has written it.
    fn format(&self) -> u32 {
        let folder = self.stem.parent().and_then(Path::to_str).expect("it is in a folder");
        let format = folder.rsplit('-').next().and_then(|it| it.parse().ok());
        format.expect("the folder is named format-N")
    }

    /// The data directory of a member. The first is 1.
    fn data(&self, member: usize) -> PathBuf {
        self.home.path().join(format!("{member}/data"))
    }

    /// This build with these words, in the unpacked directory, and for the data directory of a single server.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command.current_dir(self.home.path()).args(line.split(' ')).args(["--data-dir", "1/data"]);
        command
    }

    /// Starts this build with the directory of a single server.
    fn server(&self) -> Host {
        Host::One(Box::new(self.single()))
    }

    /// The same, for a test that needs the server itself. It gets the tokens file of the scene, if any.
    fn single(&self) -> Server {
        let tokens = self.home.path().join("tokens");
        let flags = ["--tokens", tokens.to_str().expect("a path made here")];
        self.start(1, if tokens.exists() { &flags } else { &[] })
    }

    /// Starts this build with the directories of three members.
    fn members(&self) -> Vec<Host> {
        self.members_without(None)
    }

    /// The same, but the member at the place `missing` stays down.
    fn members_without(&self, missing: Option<usize>) -> Vec<Host> {
        let start = |(place, address): (usize, &&str)| {
            let config = self.configure(place + 1, address);
            self.start(place + 1, &["--config", config.to_str().expect("a path made here")])
        };
        thread::scope(|scope| {
            let members =
                MEMBER_ADDRESSES.iter().enumerate().filter(|(at, _)| Some(*at) != missing);
            let starting: Vec<_> =
                members.map(|member| scope.spawn(move || start(member))).collect();
            let started = starting.into_iter().map(|starting| starting.join());
            started.map(|server| Host::One(Box::new(server.expect("the member serves")))).collect()
        })
    }

    /// Starts this build with the directory of a member, and waits until it serves. The first is 1.
    fn start(&self, member: usize, flags: &[&str]) -> Server {
        let flags = [&["-s", SEGMENT_SIZE][..], flags].concat();
        let options = ServerOptions {
            flags: flags.into_iter().map(str::to_owned).collect(),
            data: Some(self.data(member)),
            ..Default::default()
        };
        Server::start(Target::Beanpole, options)
    }

    fn configure(&self, member: usize, address: &str) -> PathBuf {
        let home = self.home.path();
        let path = home.join(format!("{member}/config.toml"));
        let secret = home.join("secret");
        let config =
            format!("[cluster]\nlisten = \"{address}\"\nsecret_file = \"{}\"\n", secret.display());
        fs::write(&path, config).expect("a temporary directory is writable");
        path
    }

    /// Checks all jobs and tubes.
    fn look(&self, host: Host) -> Host {
        let [there, _] = self.sections();
        converse(&self.name, &there, host).unwrap_or_else(|what| panic!("{what}"))
    }

    /// Takes out all jobs, and checks their order.
    fn take_all(&self, host: Host) {
        let [_, mut given_out] = self.sections();
        if self.name.ends_with("backup") {
            given_out = self.with_restored_ids(given_out);
        }
        converse(&self.name, &given_out, host).unwrap_or_else(|what| panic!("{what}"));
    }

    /// Gives the jobs that were put after the restore their real ids. The recorded next id becomes a lower bound.
    fn with_restored_ids(&self, mut transcript: String) -> String {
        let listing = run_to_end(&mut self.command("tube jobs * --sort id --json"));
        let listing: Value = serde_json::from_str(&listing.expect("it ends").stdout).expect("JSON");
        let jobs = listing["jobs"].as_array().expect("a list of jobs");
        let real = jobs.iter().filter_map(|job| job["id"].as_u64()).filter(|id| *id > SKIPPED_IDS);
        let deleted =
            transcript.lines().filter_map(|it| it.strip_prefix("1> delete ")?.parse().ok());
        let recorded: BTreeSet<u64> = deleted.filter(|id| *id > SKIPPED_IDS).collect();
        for (recorded, real) in recorded.into_iter().zip(real) {
            transcript = transcript.replace(&recorded.to_string(), &real.to_string());
        }
        let (before, next) = transcript.trim_end().rsplit_once(' ').expect("it ends with an id");
        format!("{before} <{next}..{}>\n", 1_u64 << 53)
    }

    /// The transcript that reads all jobs and tubes, and the one that reserves all jobs in order and checks the
    /// next id.
    fn sections(&self) -> [String; 2] {
        let transcript = self.read("txt");
        let (there, given_out) = transcript.split_once("\n\n").expect("it has two sections");
        [there, given_out].map(str::to_owned)
    }

    /// What the release answered. In a scene with a transcript, that was between its two sections.
    fn answers(&self) -> Answers {
        let answers = Answers::parse(&self.name, &self.read("json"));
        match self.format() < TIME_SHARES {
            true => answers.without_order_in_pools(),
            false => answers,
        }
    }

    fn read(&self, extension: &str) -> String {
        let text = fs::read_to_string(self.stem.with_extension(extension));
        text.unwrap_or_else(|error| panic!("{}: {error}", self.name))
    }
}

/// Creates `data` with the queue of a single server of an earlier release, whose level has yet to rise.
pub(crate) fn place_release(format: u32, scene: &str, data: &Path) {
    let left = Left::of_format(format, scene);
    let moved = fs::create_dir_all(data).and_then(|()| fs::rename(left.data(1), data));
    moved.expect("both are temporary");
}

/// The format that a version must know to start with this directory.
fn format_of(directory: &Path) -> u32 {
    let identity = fs::read(directory.join("identity")).expect("a server was here");
    u32::from_le_bytes(identity[12..16].try_into().expect("four bytes"))
}

/// Waits until no other test, also of another run, uses the member addresses that `address` stands for.
fn take_turn(address: &str) -> (TcpListener, Lock) {
    // The tests of this run wait without a limit, because a busy machine makes each of their turns longer.
    let lock = one_of(address, 1);
    let deadline = now() + TURN_TIMEOUT;
    loop {
        match TcpListener::bind(address) {
            Ok(turn) => return (turn, lock),
            Err(error) => assert!(now() < deadline, "{address}: {error}"),
        }
        thread::sleep(POLL_INTERVAL);
    }
}
