//! Other users of the host cannot read jobs from files, whatever the umask is.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::process::Command;

use crate::support::{Client, Machine};

const READY: &str = "ready, listening";

fn careless_host() -> Machine {
    let mut host = Machine::new();
    host.wrapper = ["sh", "-c", "umask 0 && exec \"$@\"", "sh"].map(Into::into).into();
    host
}

fn mode(path: &Path) -> u32 {
    path.metadata().expect("it exists").mode() & 0o7777
}

fn chmod(mode: &str, path: &Path) {
    assert!(
        Command::new("chmod")
            .args(["-R", mode])
            .arg(path)
            .status()
            .expect("chmod exists")
            .success()
    );
}

fn expect_private(path: &Path) {
    // A running server renames and removes files.
    let Ok(found) = path.metadata() else { return };
    let expected = if found.is_dir() { 0o700 } else { 0o600 };
    assert_eq!(found.mode() & 0o7777, expected, "{}", path.display());
    fs::read_dir(path)
        .into_iter()
        .flatten()
        .for_each(|it| expect_private(&it.expect("it is ours").path()));
}

#[test]
fn new_and_old_files_are_private_and_the_socket_keeps_its_mode() {
    let (host, line) = (careless_host(), "-l unix:socket -b jobs -s 1M");
    let mut server = host.start(line, READY);
    Client::unix(&host.path("socket")).unwrap().put("0 0 60", b"secret").unwrap();
    host.output("backup -b jobs --to copy");
    server.kill();
    expect_private(&host.path("jobs"));
    expect_private(&host.path("copy"));
    assert_eq!(mode(&host.path("socket")), 0o777);

    chmod("go+rX", &host.path("jobs"));
    let _server = host.start(line, READY);
    expect_private(&host.path("jobs"));
}

#[test]
fn a_data_directory_with_other_uses_keeps_its_mode() {
    let (host, line) = (careless_host(), "-l unix:shared/socket -b shared -s 1M");
    fs::create_dir(host.path("shared")).unwrap();
    chmod("755", &host.path("shared"));
    host.start(line, READY).kill();
    fs::write(host.path("shared/notes"), "").unwrap();
    symlink("../notes", host.path("shared/wal/link")).unwrap();
    chmod("755", &host.path("shared"));
    let _server = host.start(line, READY);
    let modes = ["", "notes", "socket", "wal"].map(|it| mode(&host.path("shared").join(it)));
    assert_eq!(modes, [0o755, 0o755, 0o777, 0o700]);
}

#[test]
fn an_archive_that_is_redirected_to_a_file_is_private() {
    let host = careless_host();
    let _server = host.start("-l unix:socket -b jobs -s 1M", READY);
    let file = File::create(host.path("jobs.tar")).unwrap();
    chmod("644", &host.path("jobs.tar"));
    let ended = host.command("backup -b jobs --to -").stdout(file).output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    expect_private(&host.path("jobs.tar"));
}
