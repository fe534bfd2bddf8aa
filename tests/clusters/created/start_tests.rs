//! Starts on a slow disk, accidental second starts, and commands that are repeated with another port.

use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use beanpole_testbed::slow_fsync;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketType};

use super::scene::{AGENT, AGENT_READY, CREATED, JOINED, printed_token};
use crate::support::{Client, Machine, PATIENCE, Process, wait_for_log, wait_until};

#[test]
fn a_second_start_leaves_the_unix_socket_of_a_member_alone() {
    let (member, _server) = Machine::created("");
    let ended = member.run("--config beanpole/member/config.toml");
    assert_eq!(ended.code, Some(111), "{ended:?}");
    let mut client = Client::unix(&member.data().join("client.sock")).unwrap();
    assert_eq!(client.ask("peek 1").unwrap(), "NOT_FOUND");
}

/// Makes each fsync of the machine's later processes take 200 ms.
fn slow_down(machine: &mut Machine) {
    let library = slow_fsync(&machine.path(""), Duration::from_millis(200)).unwrap();
    machine.variables.push(("LD_PRELOAD".to_owned(), library.display().to_string()));
}

#[test]
fn a_single_server_restarts_on_a_slow_disk() {
    let (mut machine, line) = (Machine::new(), "-b data -l unix:socket");
    let connect = |machine: &Machine| Client::unix(&machine.path("socket")).unwrap();
    let mut server = machine.serve(line, "ready, listening");
    assert_eq!(connect(&machine).put("0 0 60", b"x").unwrap(), "INSERTED 1");
    server.kill();
    slow_down(&mut machine);
    let _server = machine.serve(line, "ready, listening");
    connect(&machine).expect("reserve", "RESERVED 1 1\r\nx");
}

#[test]
fn clients_can_connect_as_soon_as_a_cluster_on_a_slow_disk_is_created() {
    let mut member = Machine::new();
    slow_down(&mut member);
    let _server = member.create("");
    let mut client = Client::unix(&member.data().join("client.sock")).unwrap();
    assert_eq!(client.put("0 0 60", b"x").unwrap(), "INSERTED 1");
}

#[test]
fn a_corrected_port_moves_all_ports() {
    let ((first, _server), second) = (Machine::created(""), Machine::new());
    let join = format!("join {}", printed_token(&first));
    let ended = second.run(&first.on_loopback(&join));
    assert_eq!(ended.code, Some(111), "{ended:?}");
    let _second = second.start(&second.on_loopback(&join), JOINED);
    TcpStream::connect(("127.0.0.1", second.port + 80)).expect("it serves metrics");
}

#[test]
fn the_only_member_moves_all_ports_after_its_address_was_deleted() {
    let ((member, mut server), free) = (Machine::created(""), Machine::new());
    server.kill();
    let config = member.data().join("config.toml");
    let text = fs::read_to_string(&config).unwrap();
    let kept: Vec<_> = text.lines().filter(|line| !line.starts_with("address = ")).collect();
    fs::write(&config, kept.join("\n")).unwrap();
    let _server = member.start(&free.on_loopback("cluster create"), CREATED);
    TcpStream::connect(("127.0.0.1", free.port + 80)).expect("it serves metrics");
}

#[test]
fn a_second_start_leaves_the_sockets_of_a_waiting_member_alone() {
    for listen in ["'unix:socket'", "'127.0.0.1'\nport = 0"] {
        let machine = Machine::new();
        fs::write(machine.path("secret"), "s".repeat(40)).unwrap();
        fs::set_permissions(machine.path("secret"), fs::Permissions::from_mode(0o600)).unwrap();
        for (name, port) in [("first", machine.port + 90), ("second", machine.port + 80)] {
            let cluster = format!("listen = '127.0.0.1:{port}'\nsecret_file = 'secret'");
            let text = format!("data_dir = 'data'\nlisten = {listen}\n[cluster]\n{cluster}\n");
            fs::write(machine.path(name), text).unwrap();
        }
        let _server = machine.spawn(&mut machine.command("--config first"));
        wait_until("it waits", PATIENCE, || {
            machine.run("cluster status --json -b data").stdout.contains("waiting")
        });
        let ended = machine.run("--config second");
        assert_eq!(ended.code, Some(10), "{ended:?}");
        machine.output("cluster init -b data");
        wait_for_log(|| machine.log(), "ready, listening");
        if listen.contains("unix:") {
            let mut client = Client::unix(&machine.path("socket")).unwrap();
            assert_eq!(client.ask("peek 1").unwrap(), "NOT_FOUND");
        }
    }
}

/// Starts two commands at once, and returns the one that keeps running.
fn survivor(machine: &Machine, line: &str, words: &str) -> Process {
    let log = || File::options().create(true).append(true).open(machine.path("log"));
    let start = |_| {
        log().and_then(|log| Process::logging(&mut machine.command(line), log)).expect("it starts")
    };
    let mut both: Vec<_> = (0..2).map(start).collect();
    wait_until("one of them ends", PATIENCE, || {
        both.retain_mut(|it| it.wait_for_end(Duration::ZERO).is_none());
        both.len() < 2
    });
    wait_for_log(|| machine.log(), words);
    both.pop().expect("one keeps running")
}

#[test]
fn of_two_simultaneous_servers_the_survivor_has_the_unix_socket() {
    for _ in 0..4 {
        let machine = Machine::new();
        let _server = survivor(&machine, "-l unix:socket -b jobs", "ready, listening");
        let mut client = Client::unix(&machine.path("socket")).unwrap();
        assert_eq!(client.ask("peek 1").unwrap(), "NOT_FOUND");
    }
}

#[test]
fn a_socket_that_is_bound_but_not_open_yet_is_not_replaced() {
    let machine = Machine::new();
    let starting = rustix::net::socket(AddressFamily::UNIX, SocketType::STREAM, None).unwrap();
    rustix::net::bind(&starting, &SocketAddrUnix::new(machine.path("socket")).unwrap()).unwrap();
    let ended = machine.run("-l unix:socket -b jobs");
    assert_eq!(ended.code, Some(111), "{ended:?}");
    assert!(ended.stderr.contains("another server is starting"), "{ended:?}");
}

#[test]
fn simultaneous_setup_commands_leave_one_set_of_keys() {
    for _ in 0..3 {
        let (first, second) = (Machine::new(), Machine::new());
        let _first = survivor(&first, &first.on_loopback("cluster create"), CREATED);
        let join = second.on_loopback(&format!("join {}", first.invite("")));
        survivor(&second, &join, JOINED).kill();
        let _second = second.start(&join, JOINED);
    }
}

#[test]
fn a_setup_command_writes_nothing_while_another_one_does() {
    let ((first, _server), other) = (Machine::created(""), Machine::new());
    let dir = File::open(other.path(".")).unwrap();
    dir.lock().unwrap();
    for line in [
        other.on_loopback("cluster create -b ."),
        other.on_loopback(&format!("join {} -b .", first.invite(""))),
        format!("agent --join {} --state-dir .", first.invite(AGENT)),
    ] {
        let ended = other.run(&line);
        assert!(ended.stderr.contains("another process is using"), "{line}: {ended:?}");
        assert_eq!(fs::read_dir(other.path(".")).unwrap().count(), 0, "{line}");
    }
}

/// Begins a stop, which the returned client delays because it does not read its replies.
fn stop_slowly(machine: &Machine, server: &Process, socket: &Path) -> Client {
    let mut client = Client::unix(socket).expect("the server listens");
    client.put("0 0 60", &vec![b'x'; 60_000]).expect("it answers");
    client.send("peek 1\r\n".repeat(100).as_bytes()).expect("it reads");
    client.reply_line().expect("it answers");
    server.signal(rustix::process::Signal::TERM).expect("it runs");
    wait_for_log(|| machine.log(), "shutting down");
    fs::remove_file(machine.path("log")).expect("it exists");
    client
}

#[test]
fn create_starts_a_member_whose_server_is_still_stopping() {
    let (member, server) = Machine::created("");
    let _client = stop_slowly(&member, &server, &member.data().join("client.sock"));
    let _again = member.start(&member.on_loopback("cluster create"), "ready, listening");
}

#[test]
fn a_server_with_other_data_gets_the_unix_socket_after_a_slow_stop() {
    let machine = Machine::new();
    let server = machine.start("-l unix:socket -b old", "ready, listening");
    let _client = stop_slowly(&machine, &server, &machine.path("socket"));
    let _new = machine.start("-l unix:socket -b new", "ready, listening");
}

#[test]
fn a_running_agent_does_not_block_a_join_in_its_emptied_directory() {
    let ((first, _server), app) = (Machine::created(""), Machine::new());
    let join = |token| format!("agent --join {token} --state-dir state --listen 127.0.0.1:0");
    let _agent = app.start(&join(first.invite(AGENT)), AGENT_READY);
    let is_followed = || File::open(app.path("state")).unwrap().try_lock().is_err();
    wait_until("the agent follows its profile", PATIENCE, is_followed);
    fs::read_dir(app.path("state")).unwrap().for_each(|it| _ = fs::remove_file(it.unwrap().path()));
    app.output(&join(first.invite("--agent other --allow put=*")));
}

#[test]
fn a_data_directory_that_is_named_through_a_missing_one_is_refused() {
    let machine = Machine::new();
    let line = machine.on_loopback("cluster create -b missing/../data");
    machine.expect_harmless_refusal(&line, "missing/.. does not exist");
    assert!(!machine.path("missing").exists() && !machine.path("data").exists());
}
