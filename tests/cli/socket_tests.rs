//! Unix sockets, and sockets from a service manager.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use super::{for_both, run};
use crate::support::{
    Client, Machine, PATIENCE, Process, Server, ServerOptions, Target, Transport, left_out,
    run_to_end,
};

/// A script that passes sockets on like systemd, and then replaces itself by the server.
const ACTIVATE: &str = "tests/cli/activate.py";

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
    for (options, code) in [("-b jobs", 10), (metrics.as_str(), 111)] {
        let line = format!("-l unix:socket {options}");
        let _server = machine.start(&line, "ready, listening");
        let ended = machine.run(&line);
        assert_eq!(ended.code, Some(code), "{ended:?}");
        let mut client = Client::unix(&machine.path("socket")).expect("the first server listens");
        assert_eq!(client.ask("peek 1").unwrap(), "NOT_FOUND");
    }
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
