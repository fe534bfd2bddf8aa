//! Tests that this build can read the data directories of all releases.
//!
//! `format-N/` was written by the first release with format N. For each scene, it has an archive of the
//! directories, and a transcript with the replies of that release for a copy of them. Users have such data,
//! so these files must never be changed: if a test fails, the code is wrong. A new format gets a new folder,
//! written by `make.py` with the program of that release. The tests use all folders.

mod level_tests;
mod opening_tests;

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use flate2::read::GzDecoder;
use tempfile::TempDir;

use crate::conformance::converse;
use crate::support::{Host, PATIENCE, Server, ServerOptions, Target, now};

/// The addresses of the members, which are in their data. See `make.py`.
const MEMBER_ADDRESSES: [&str; 3] = ["127.0.111.1:11400", "127.0.111.2:11400", "127.0.111.3:11400"];
/// A test that listens here may use those addresses.
const TURN_ADDRESS: &str = "127.0.111.100:11400";
/// The size of a log segment, bytes. It is small, because filling new segments with zeros keeps the disk busy.
const SEGMENT_SIZE: &str = "1048576";
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A copy of the data directories of a release.
struct Left {
    /// The format and the scene, for messages.
    name: String,
    home: TempDir,
    /// The transcript that reads all jobs and tubes.
    there: String,
    /// The transcript that reserves all jobs in order, and checks the next id.
    given_out: String,
}

/// A copy of this scene in each format that has it.
fn left(scene: &str) -> Vec<Left> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let entries = fs::read_dir(folder).expect("the folder of this file can be read");
    let entries = entries.map(|entry| entry.expect("the folder of this file can be read"));
    let formats = entries.filter(|entry| entry.path().join(scene).with_extension("txt").exists());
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
        let transcript = fs::read_to_string(format.join(scene).with_extension("txt"));
        let transcript = transcript.unwrap_or_else(|error| panic!("{name}: {error}"));
        let (there, given_out) = transcript.split_once("\n\n").expect("it has two sections");
        Self { name, home, there: there.to_owned(), given_out: given_out.to_owned() }
    }

    /// A copy of this scene in one format.
    fn of_format(format: u32, scene: &str) -> Self {
        let format =
            Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/format-{format}"));
        Self::unpack(&format, scene)
    }

    /// The data directory of a member. The first is 1.
    fn data(&self, member: usize) -> PathBuf {
        self.home.path().join(format!("{member}/data"))
    }

    /// Starts this build with the directory of a single server.
    fn server(&self) -> Host {
        Host::One(Box::new(self.start(1, &[])))
    }

    /// Starts this build with the directories of three members.
    fn members(&self) -> Vec<Host> {
        let start = |(place, address): (usize, &&str)| {
            let config = self.configure(place + 1, address);
            self.start(place + 1, &["--config", config.to_str().expect("a path made here")])
        };
        thread::scope(|scope| {
            let members = MEMBER_ADDRESSES.iter().enumerate();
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
        converse(&self.name, &self.there, host).unwrap_or_else(|what| panic!("{what}"))
    }

    /// Takes out all jobs, and checks their order.
    fn take_all(&self, host: Host) {
        converse(&self.name, &self.given_out, host).unwrap_or_else(|what| panic!("{what}"));
    }
}

/// Waits until no other run of these tests uses the addresses of the members.
fn take_turn() -> TcpListener {
    let deadline = now() + PATIENCE;
    loop {
        match TcpListener::bind(TURN_ADDRESS) {
            Ok(turn) => return turn,
            Err(error) => assert!(now() < deadline, "{TURN_ADDRESS}: {error}"),
        }
        thread::sleep(POLL_INTERVAL);
    }
}
