//! The log does not affect clients, even if its reader hangs or has ended, or its disk is full.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::{ChildStderr, Command, Stdio};

use rustix::process::Signal;

use crate::support::{Client, PATIENCE, Process, Target};

/// With `-VV` each command is a line of the log. Together they are longer than the buffer of a pipe.
const COMMANDS: usize = 4000;

/// A server, or an agent, that writes its log to a pipe.
struct Logging {
    process: Process,
    log: BufReader<ChildStderr>,
    port: u16,
}

impl Logging {
    /// Starts it with these arguments, and reads its log until it is ready.
    fn start(arguments: &[&str]) -> Self {
        let mut process = start(arguments, Stdio::piped());
        let mut log = BufReader::new(process.take_stderr().expect("it is piped"));
        let mut line = String::new();
        while log.read_line(&mut line).expect("it is text") > 0 {
            let port = line.trim_end().rsplit_once("listening on 127.0.0.1:");
            if let Some(port) = port.and_then(|(_, rest)| rest.split(' ').next()?.parse().ok()) {
                return Self { process, log, port };
            }
            line.clear();
        }
        panic!("it does not get ready: {:?}", process.ended());
    }
}

/// Starts the program with these arguments.
fn start(arguments: &[&str], log: impl Into<Stdio>) -> Process {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    let command = command.args(arguments).stdout(Stdio::null()).stderr(log);
    Process::start(command).expect("the program can be started")
}

/// Stops a process with SIGTERM, and returns its exit status.
fn end(process: &mut Process) -> Option<i32> {
    process.signal(Signal::TERM).expect("it runs");
    process.wait_for_end(PATIENCE).expect("it ends").code()
}

#[test]
fn a_server_and_an_agent_outlive_the_readers_of_their_logs() {
    let server = Logging::start(&["-l", "127.0.0.1", "-p", "0", "-V"]);
    let members = format!("127.0.0.1:{}", server.port);
    let agent = Logging::start(&["agent", "--listen", "127.0.0.1:0", "--members", &members, "-V"]);
    let Logging { process: mut server, log: server_log, port } = server;
    let Logging { process: mut agent, log: agent_log, port: agent_port } = agent;
    drop((server_log, agent_log));
    for port in [port, agent_port].repeat(5) {
        let reply = Client::tcp(port).expect("it takes connections").put("0 0 10", b"x");
        assert!(reply.as_ref().is_ok_and(|reply| reply.starts_with("INSERTED ")), "{reply:?}");
    }
    assert_eq!((end(&mut agent), end(&mut server)), (Some(0), Some(0)));
}

#[test]
fn no_client_waits_for_a_reader_of_the_log_that_hangs() {
    let mut server = Logging::start(&["-l", "127.0.0.1", "-p", "0", "-VV"]);
    let mut client = Client::tcp(server.port).expect("it takes connections");
    client.send(&b"list-tube-used\r\n".repeat(COMMANDS)).expect("it reads");
    for _ in 0..COMMANDS {
        assert_eq!(client.reply_line().expect("it answers"), "USING default");
    }
    assert_eq!(end(&mut server.process), Some(0), "nobody reads its last words either");
    assert!(server.log.lines().count() > 100);
}

#[test]
fn a_server_whose_log_is_on_a_full_disk_serves() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let socket = scratch.path().join("socket");
    let full = File::options().write(true).open("/dev/full").expect("Linux has it");
    let mut server = start(&["-V", "-l", &format!("unix:{}", socket.display())], full);
    let client = server.wait_for(PATIENCE, || Client::unix(&socket).ok());
    let mut client = client.expect("it takes connections");
    assert_eq!(client.put("0 0 10", b"x").expect("it serves"), "INSERTED 1");
    assert_eq!(end(&mut server), Some(0));
}
