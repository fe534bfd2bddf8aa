//! Unix sockets, and sockets from a service manager.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use super::{for_both, run};
use crate::support::{
    Client, Machine, PATIENCE, Process, Server, ServerOptions, Target, Transport, left_out,
    run_to_end,
};

/// A script that passes sockets on like systemd, and then replaces itself by the server.
const ACTIVATE: &str = "tests/commands/command_line/activate.py";

#[test]
fn a_unix_socket_serves_and_a_stale_one_is_replaced() {
    for_both("Unix sockets", |target| {
        let options = ServerOptions { transport: Transport::Unix, ..Default::default() };
        let mut server = Server::start(target, options);
        let put = server.connect().put("0 0 10", b"hello");
        assert_eq!(put.expect("the server answers"), "INSERTED 1");
        // SIGKILL leaves the socket behind.
        server.restart();
        let reply = server.connect().ask("peek 1");
        assert_eq!(reply.expect("the server answers"), "NOT_FOUND");
    });
}

#[test]
fn a_second_start_leaves_the_unix_socket_of_a_single_server_alone() {
    let machine = Machine::new();
    let metrics = format!("--metrics 127.0.0.1:{}", machine.port);
    for (first, second, code) in [
        ("-b jobs", "-b jobs", 10),
        (&metrics, &metrics, 111),
        ("-b jobs", "-b mistyped --must-exist", 10),
        ("-b jobs", "-u no-such-user", 33),
    ] {
        let _server = machine.start(&format!("-l unix:socket {first}"), "ready, listening");
        let ended = machine.run(&format!("-l unix:socket {second}"));
        assert_eq!(ended.code, Some(code), "{ended:?}");
        let mut client = Client::unix(&machine.path("socket")).expect("the first server listens");
        assert_eq!(client.ask("peek 1").unwrap(), "NOT_FOUND");
    }
}

#[test]
fn a_start_by_a_user_without_access_to_the_data_leaves_the_unix_socket_alone() {
    if !rustix::process::geteuid().is_root() {
        return left_out("a start by another user: needs root");
    }
    let (machine, line) = (Machine::new(), "-l unix:socket -b jobs");
    let _server = machine.start(line, "ready, listening");
    // The other user may be unable to reach the built program.
    let program = Target::Beanpole.program().expect("it was built");
    let copied = Command::new("cp").arg(program).arg(machine.path("program")).status().unwrap();
    assert!(copied.success());
    for (name, mode) in [(".", 0o777), ("program", 0o755), ("jobs", 0o700)] {
        fs::set_permissions(machine.path(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    let mut command = machine.program(&machine.path("program"));
    let ended = run_to_end(command.args(line.split(' ')).uid(65533)).expect("it ends");
    assert_eq!(ended.code, Some(10), "{ended:?}");
    let mut client = Client::unix(&machine.path("socket")).expect("the first server listens");
    assert_eq!(client.ask("peek 1").unwrap(), "NOT_FOUND");
}

#[test]
fn a_file_in_the_place_of_a_unix_socket_is_left_alone() {
    for_both("Unix sockets", |target| {
        let scratch = tempfile::tempdir().expect("a temporary directory can be made");
        let path = scratch.path().join("file");
        fs::write(&path, "precious").expect("the directory is writable");
        let ended = run(target, &["-l", &format!("unix:{}", path.display())]);
        assert_eq!(ended.code, Some(111), "{}", ended.stderr);
        assert_eq!(fs::read_to_string(&path).expect("it is still there"), "precious");
    });
}

#[test]
fn a_path_too_long_for_a_unix_socket_ends_with_111() {
    for_both("Unix sockets", |target| {
        let ended = run(target, &["-l", &format!("unix:/tmp/{}", "x".repeat(103))]);
        assert_eq!(ended.code, Some(111), "{}", ended.stderr);
    });
}

#[test]
fn an_inherited_tcp_socket_is_used_and_the_flags_are_not() {
    for_both("socket activation", |target| {
        let Some(mut activated) = Activated::start(target, "tcp") else { return };
        let port = activated.note().parse().expect("the note is a port");
        activated.expect_service(|| Client::tcp(port));
    });
}

#[test]
fn an_inherited_unix_socket_is_used() {
    for_both("socket activation", |target| {
        let Some(mut activated) = Activated::start(target, "unix") else { return };
        let path = activated.note();
        activated.expect_service(|| Client::unix(Path::new(&path)));
    });
}

#[test]
fn of_several_inherited_sockets_the_first_is_used() {
    for_both("socket activation", |target| {
        let Some(mut activated) = Activated::start(target, "two") else { return };
        let port = activated.note().parse().expect("the note is a port");
        activated.expect_service(|| Client::tcp(port));
    });
}

#[test]
fn an_inherited_socket_of_another_kind_ends_with_111() {
    for_both("socket activation", |target| {
        for kind in ["datagram", "silent"] {
            let scratch = tempfile::tempdir().expect("a temporary directory can be made");
            let Some(mut command) = activation(target, kind, scratch.path()) else { return };
            let ended = run_to_end(&mut command).expect("it ends");
            assert_eq!(ended.code, Some(111), "{}, {kind}: {}", target.name(), ended.stderr);
        }
    });
}

/// A server that was started with a socket. Killed when dropped.
struct Activated {
    process: Process,
    scratch: tempfile::TempDir,
}

impl Activated {
    fn start(target: Target, kind: &str) -> Option<Self> {
        let scratch = tempfile::tempdir().expect("a temporary directory can be made");
        let mut command = activation(target, kind, scratch.path())?;
        let process = Process::start(command.stdout(Stdio::null()).stderr(Stdio::null()));
        Some(Self { process: process.expect("python3 was there a moment ago"), scratch })
    }

    /// Waits for the address of the socket.
    fn note(&mut self) -> String {
        // The file is complete, because the script renames it after writing.
        let note = self.scratch.path().join("note");
        let note = self.process.wait_for(PATIENCE, || fs::read_to_string(&note).ok());
        note.expect("a socket is made")
    }

    fn expect_service(&self, connect: impl FnOnce() -> std::io::Result<Client>) {
        let mut client = connect().expect("the socket accepts from the start");
        assert_eq!(client.put("0 0 10", b"x").expect("the server answers"), "INSERTED 1");
    }
}

/// The command that starts a server with a socket. Without one, its other flags would be errors.
fn activation(target: Target, kind: &str, scratch: &Path) -> Option<Command> {
    if Command::new("python3").arg("--version").output().is_err() {
        left_out("socket activation: python3 is not installed");
        return None;
    }
    let mut command = Command::new("python3");
    command
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(ACTIVATE))
        .arg(kind)
        .arg(scratch)
        .arg(target.program().expect("the caller has checked that the program exists"))
        .args(["-l", "192.0.2.1", "-p", "1"]);
    Some(command)
}
