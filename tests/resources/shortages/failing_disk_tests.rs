//! A start while the disk fails. The units do not restart after exit code 10, so the server would stay down.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use beanpole_testbed::{BadDisk, Defect};

use crate::support::{Machine, Server, ServerOptions, Target, left_out, run_to_end};

fn expect_retry(arguments: &[&str], data: &Path) {
    let disk = BadDisk::build().expect("there is a C compiler");
    disk.begin(Defect::Fails, data).expect("the directory exists");
    let mut command = Command::new(Target::Beanpole.program().expect("it is built"));
    command.args(arguments).arg("-b").arg(data).env("LD_PRELOAD", disk.library());
    let ended = run_to_end(&mut command).expect("it ends");
    assert!(ended.stderr.contains("os error 5"), "{ended:?}");
    assert_eq!(ended.code, Some(1), "{ended:?}");
}

#[test]
fn a_server_on_a_failing_disk_is_started_again_and_has_its_jobs() {
    let data = tempfile::tempdir().unwrap();
    let options = ServerOptions { data: Some(data.path().to_owned()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    assert_eq!(server.connect().put("0 0 60", b"a").unwrap(), "INSERTED 1");
    server.kill();
    expect_retry(&["-l", "127.0.0.1", "-p", "0"], data.path());
    server.restart();
    server.connect().expect("peek 1", "FOUND 1 1\r\na");
}

/// The command that starts a declared member without peers.
fn declared_member(home: &Machine) -> String {
    let (declaration, secret) = (home.path("cluster.toml"), home.path("secret"));
    fs::write(&secret, "5f1c9a7e03b8d2466c0e91fa7b35d8c2e4a60917bd3f58ce21a4976d0b8e3f5a")
        .expect("it is ours");
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).expect("it is ours");
    let address = format!("127.0.0.1:{}", home.port + 90);
    fs::write(&declaration, format!("peers = [{address:?}]\nsecret_file = {secret:?}\n"))
        .expect("it is ours");
    format!("member --declaration {} --address {address}", declaration.display())
}

#[test]
fn a_declared_member_on_a_failing_disk_is_started_again() {
    let (home, data) = (Machine::new(), tempfile::tempdir().unwrap());
    expect_retry(&Vec::from_iter(declared_member(&home).split(' ')), data.path());
}

#[test]
fn every_kind_of_start_on_a_read_only_volume_is_tried_again() {
    let ((mut created, mut server), mut host) = (Machine::created(""), Machine::new());
    server.kill();
    host.serve("-l 127.0.0.1 -p 0 -b single", "ready, listening").kill();
    let declared = declared_member(&host);
    host.serve(&format!("{declared} -b declared"), "ready, listening").kill();
    let script = r#"mount -n --bind -o ro "$PWD" "$PWD" && cd "$PWD" && exec "$0" "$@""#;
    let wrapper = ["unshare", "--mount", "--propagation", "private", "sh", "-c", script];
    host.wrapper = wrapper.map(Into::into).to_vec();
    created.wrapper.clone_from(&host.wrapper);
    if host.run("--version").code != Some(0) {
        return left_out("the file system going down, or read-only: nothing can be mounted");
    }
    for ended in [
        host.run("-l 127.0.0.1 -p 0 -b single"),
        host.run("-l 127.0.0.1 -p 0 -b new"),
        host.run(&format!("-p {}", host.port)),
        host.run(&format!("{declared} -b declared")),
        host.run(&format!("{declared} -b new")),
        created.run("--config beanpole/member/config.toml"),
    ] {
        // A member that cannot replace its socket exits with 111, which the units also retry.
        let is_retried = matches!(ended.code, Some(1 | 111));
        assert!(ended.stderr.contains("os error 30") && is_retried, "{ended:?}");
    }
}

#[test]
fn a_member_that_cannot_read_its_keys_is_started_again() {
    let (member, mut server) = Machine::created("");
    server.kill();
    for name in ["secret", "ca.key", "ca.pem", "member.key", "tokens"] {
        let (path, aside) = (member.data().join("credentials").join(name), member.path("aside"));
        fs::rename(&path, &aside).unwrap();
        // A read at its beginning always fails with EIO.
        std::os::unix::fs::symlink("/proc/self/mem", &path).unwrap();
        let ended = member.run("--config beanpole/member/config.toml");
        assert!(ended.stderr.contains("os error 5") && ended.code == Some(1), "{name}: {ended:?}");
        fs::rename(&aside, &path).unwrap();
    }
}
