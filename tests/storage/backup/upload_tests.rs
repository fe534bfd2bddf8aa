//! Backups that leave the host.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use crate::support::{Machine, PATIENCE, Target, left_out, run_to_end};

/// Stand-ins for the other host, which is the directory `remote`.
const REMOTE: &str = r#"scp() { cp "$1" "remote/${2#*:}"; }; ssh() { shift; (cd remote && eval "$@"); }
docker() { shift 2; "$@"; }; beanpole() { "$PROGRAM" "$@"; }"#;

fn has_rclone() -> bool {
    let is_installed = Command::new("rclone").arg("version").output().is_ok();
    if !is_installed {
        left_out("backups through rclone: it is not installed");
    }
    is_installed
}

#[test]
fn no_recipe_of_the_manual_damages_the_last_backup_while_the_server_is_down() {
    if !has_rclone() {
        return;
    }
    let page =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/operate/backup.md")).unwrap();
    let recipes: Vec<_> =
        page.lines().filter(|it| it.starts_with("    ") && it.contains("backup --to -")).collect();
    let (host, mut server) = Machine::created("");
    fs::create_dir(host.path("remote")).unwrap();
    for is_running in [true, false] {
        for recipe in &recipes {
            let mut shell = host.program(Path::new("sh"));
            shell
                .env("PROGRAM", Target::Beanpole.program().unwrap())
                .env("RCLONE_CONFIG", "/dev/null");
            let ended = run_to_end(
                shell.args(["-c", &format!("{REMOTE}\n{}", recipe.replace("s3:BUCKET", "bucket"))]),
            )
            .unwrap();
            assert_eq!(ended.code == Some(0), is_running, "{recipe}: {ended:?}");
        }
        for place in ["remote", "bucket", "."] {
            host.output(&format!("backup check {place}/jobs.tar"));
        }
        server.kill();
    }
}

#[test]
fn an_archive_can_be_written_to_an_rclone_mount_without_a_cache() {
    if !has_rclone() {
        return;
    }
    let ((host, _server), store) = (Machine::created("-z 4M"), Machine::new());
    ["bucket", "mount"].iter().for_each(|it| fs::create_dir(store.path(it)).unwrap());
    let mut client = crate::support::Client::unix(&host.data().join("client.sock")).unwrap();
    assert_eq!(client.put("0 0 60", &vec![b'x'; 3 << 20]).unwrap(), "INSERTED 1");
    let mut mount = store.spawn(store.program(Path::new("rclone")).args([
        "mount",
        "--config=/dev/null",
        "bucket",
        "mount",
    ]));
    let device = |name| store.path(name).metadata().unwrap().dev();
    if mount.wait_for(PATIENCE, || (device("mount") != device("bucket")).then_some(())).is_err() {
        return left_out("a slow volume, and rclone: FUSE does not work");
    }
    let ended = host.run(&format!("backup --to {}", store.path("mount/jobs.tar").display()));
    // SIGKILL would leave the mount behind.
    mount.signal(rustix::process::Signal::TERM).unwrap();
    mount.wait_for_end(PATIENCE).expect("rclone unmounts and exits");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(store.json("backup check bucket/jobs.tar")["jobs"], 1);
}
