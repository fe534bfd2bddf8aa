//! Only the last part of a named path is created, and nothing on a volume that is not mounted.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::support::{Machine, left_out};

const READY: &str = "ready, listening";

/// Runs each command that creates something, at `path`.
fn expect_refusals(host: &Machine, path: &str, words: &str) {
    let secret = "0123456789abcdef".repeat(4);
    beanpole_system::disk::create_private_file(&host.path("secret"), secret.as_bytes())
        .expect("the directory is writable");
    let manual = "[cluster]\nlisten = '127.0.0.1:0'\nsecret_file = 'secret'";
    fs::write(host.path("manual"), manual).expect("the directory is writable");
    let _server = host.start("-l unix:socket -b jobs -s 1M", READY);
    host.output("backup -b jobs --to copy");
    for (line, code) in [
        ("-l 127.0.0.1 -p 0 -b PATH", 10),
        ("-l unix:socket -b PATH", 10),
        ("-l 127.0.0.1 -p 0 --config manual -b PATH", 10),
        (&host.on_loopback("cluster create -b PATH"), 1),
        ("restore --from copy -b PATH", 1),
        ("recover --from copy --to PATH", 1),
        ("import --from copy --data-dir PATH", 10),
        ("backup -b jobs --to PATH", 1),
        ("backup -b jobs --to PATH/ --keep 1", 1),
        ("backup -b jobs --to PATH/jobs.tar", 1),
        ("cluster certificates --to PATH localhost", 1),
        ("demo --port 0 --dir PATH", 1),
    ] {
        let ended = host.run(&line.replace("PATH", path));
        assert!(ended.code == Some(code) && ended.stderr.contains(words), "{line}: {ended:?}");
    }
    // The first server still has its socket.
    crate::support::Client::unix(&host.path("socket")).expect("it listens");
}

/// A host whose commands see `fstab` as /etc/fstab, after the shell command `setup`.
fn with_fstab(mut host: Machine, fstab: &str, setup: &str) -> Machine {
    fs::write(host.path("fstab"), fstab).expect("the directory is writable");
    let script = format!("mount --bind fstab /etc/fstab && {setup} && exec \"$@\"");
    host.wrapper = ["unshare", "-rm", "sh", "-c", &script, "sh"].map(Into::into).into();
    host
}

#[test]
fn a_missing_parent_is_not_created() {
    let host = Machine::new();
    expect_refusals(&host, "volume/queue", "does not exist: mount its volume");
    assert!(!host.path("volume").exists());
}

#[test]
fn a_directory_of_a_login_needs_its_parent_too() {
    let (member, _server) = Machine::created("");
    let token = member.invite("--admin alice -b beanpole/member");
    let line = format!("login {token} --profile ./volume/alice");
    Machine::new().expect_harmless_refusal(&line, "volume does not exist");
}

#[test]
fn nothing_is_created_on_a_volume_of_fstab_until_it_is_mounted() {
    let can_mount = Command::new("unshare").args(["-rm", "true"]).status();
    if !can_mount.is_ok_and(|it| it.success()) || !Path::new("/etc/fstab").exists() {
        return left_out("another /etc/fstab: nothing can be mounted there");
    }
    let host = Machine::new();
    fs::create_dir(host.path("my volume")).unwrap();
    symlink("my volume", host.path("link")).unwrap();
    let home = host.path("").display().to_string();
    let fstab = format!(
        "#/dev/a {home} ext4\n/dev/b / ext4\n/dev/c none swap\n/dev/d\t{home}my\\040volume/ ext4 nofail 0 2\n"
    );
    let host = with_fstab(host, &fstab, "true");
    expect_refusals(&host, "link", "my volume is in /etc/fstab, but is not mounted");
    let below = "-l unix:socket -s 1M -b link/jobs";
    assert_eq!(host.run(below).code, Some(10));
    assert_eq!(fs::read_dir(host.path("link")).unwrap().count(), 0);

    let host = with_fstab(host, &fstab, "mount -t tmpfs none 'my volume'");
    host.start(below, READY).kill();

    // A queue that is there already still opens.
    fs::rename(host.path("jobs"), host.path("link/jobs")).unwrap();
    with_fstab(host, &fstab, "true").start(below, READY).kill();
}
