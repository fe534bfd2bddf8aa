//! The command `beanstalkd` of the Debian package, which imports the binlog and starts beanpole.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::scene::server;
use crate::support::{Client, Process, Target, left_out, wait_for_log};

/// A directory that everybody may enter, with the program and a private directory `volume`.
fn machine(volume: &str) -> TempDir {
    let root = tempfile::tempdir().expect("a temporary directory can be made");
    let program = Target::Beanpole.program().expect("it was built");
    symlink(program, root.path().join("beanpole")).expect("the directory is writable");
    fs::create_dir(root.path().join(volume)).expect("the directory is writable");
    for (dir, mode) in [("", 0o755), (volume, 0o700)] {
        fs::set_permissions(root.path().join(dir), Permissions::from_mode(mode))
            .expect("it is ours");
    }
    root
}

/// Starts the wrapper, sends one command, and kills it.
fn ask(root: &Path, volume: &str, command: &str) -> String {
    let mut wrapper =
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/beanstalkd/beanstalkd"));
    wrapper
        .env("PATH", format!("{}:{}", root.display(), std::env::var("PATH").unwrap_or_default()));
    wrapper.current_dir(root).args(["-l", "unix:socket", "-b", volume]);
    if rustix::process::getuid().is_root() {
        wrapper.args(["-u", "nobody"]);
    }
    let log = File::create(root.join("log")).expect("the directory is writable");
    let _process = Process::logging(&mut wrapper, log).expect("it starts");
    wait_for_log(|| fs::read_to_string(root.join("log")).expect("it exists"), "ready, listening");
    Client::unix(&root.join("socket")).and_then(|mut it| it.ask(command)).expect("it serves")
}

#[test]
fn jobs_stay_on_the_volume() {
    let (first, second) = (machine("data"), machine("data"));
    assert_eq!(ask(first.path(), "data", "put 0 0 60 1\r\na"), "INSERTED 1");
    fs::rename(first.path().join("data"), second.path().join("data")).expect("the volume moves");
    assert_eq!(ask(second.path(), "data", "peek 1"), "FOUND 1 1\r\na");
}

#[test]
fn a_directory_beside_the_volume_still_opens() {
    let root = machine("data");
    let mut old = server(Target::Beanpole, &root.path().join("data.beanpole"), &[]);
    old.connect().put("0 0 60", b"a").expect("it serves");
    drop(old);
    assert_eq!(ask(root.path(), "data", "peek 1"), "FOUND 1 1\r\na");
}

#[test]
fn a_binlog_with_a_long_path_is_imported_once() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("the import by the wrapper: beanstalkd is not installed");
    }
    let volume = "a directory whose name fills the column of --check-config";
    let root = machine(volume);
    let mut old = server(Target::Beanstalkd, &root.path().join(volume), &["-s", "65536"]);
    old.connect().put("0 0 60", b"a").expect("it serves");
    drop(old);
    assert_eq!(ask(root.path(), volume, "delete 1"), "DELETED");
    assert_eq!(ask(root.path(), volume, "peek 1"), "NOT_FOUND");
}
