//! Runs HAProxy for the members of a cluster, with the configuration in `packaging/haproxy.cfg`.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::{Client, Cluster, PATIENCE, Process, free_port, left_out, now};

/// The address in the file.
const LISTENS: &str = "127.0.0.1:11300";
/// Each of them lists all members.
const BACKENDS: usize = 2;
/// The file for its output.
const LOG: &str = "stderr";

/// A running HAProxy. Killed when dropped.
#[derive(Debug)]
pub(super) struct Proxy {
    process: Process,
    address: SocketAddr,
    scratch: TempDir,
}

impl Proxy {
    /// Starts HAProxy for all three members, and waits until it has connected to one of them. Prints a note
    /// and returns `None` if it is not installed.
    ///
    /// # Panics
    ///
    /// It does not start.
    pub(super) fn before(cluster: &Cluster) -> Option<Self> {
        let Ok(version) = Command::new("haproxy").arg("-v").output() else {
            left_out("members behind HAProxy: haproxy is not installed");
            return None;
        };
        assert!(version.status.success(), "{version:?}");
        let deadline = now() + PATIENCE;
        loop {
            // Another process may take the port meanwhile. Then HAProxy ends at once.
            if let Some(proxy) = Self::start(cluster) {
                return Some(proxy);
            }
            assert!(now() < deadline, "HAProxy does not come up");
        }
    }

    /// Its address.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    fn start(cluster: &Cluster) -> Option<Self> {
        let address = ([127, 0, 0, 1], free_port()).into();
        let scratch = tempfile::tempdir().expect("a temporary directory can be made");
        let file = configuration(cluster, address, scratch.path());
        let log = File::create(scratch.path().join(LOG)).expect("the directory is writable");
        let process = Process::logging(Command::new("haproxy").arg("-db").arg("-f").arg(file), log);
        let process = process.expect("it was there a moment ago");
        let mut proxy = Self { process, address, scratch };
        let serves = proxy.process.wait_for(PATIENCE, || {
            let reply = Client::to(address).and_then(|mut client| client.ask("list-tube-used"));
            reply.ok().filter(|reply| reply == "USING default")
        });
        if let Err(why) = serves {
            let log = proxy.log();
            assert!(log.contains("cannot bind"), "HAProxy lets nobody through: {why}; {log}");
            return None;
        }
        Some(proxy)
    }

    /// Its output.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.scratch.path().join(LOG)).expect("it was made here")
    }
}

/// Writes a copy of the packaged file in which only the addresses are replaced.
fn configuration(cluster: &Cluster, listen: SocketAddr, directory: &Path) -> PathBuf {
    let project = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text = fs::read_to_string(project.join("packaging/haproxy.cfg")).expect("it is there");
    let mut text = replace(&text, LISTENS, 1, listen);
    for member in 0..cluster.member_count() {
        let named = format!("10.0.0.{}:11300", member + 1);
        text = replace(&text, &named, BACKENDS, cluster.address(member));
    }
    let file = directory.join("haproxy.cfg");
    fs::write(&file, text).expect("the scratch directory is writable");
    file
}

fn replace(text: &str, named: &str, count: usize, address: SocketAddr) -> String {
    assert_eq!(text.matches(named).count(), count, "{named} in the configuration");
    text.replace(named, &address.to_string())
}
