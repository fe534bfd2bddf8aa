//! A server and commands without options. A test of a default address has its own network.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use beanpole_testbed::Hosts;

use crate::support::{
    CREATED, Machine, PATIENCE, Process, Target, left_out, run_to_end, wait_for_log,
};

const READY: &str = "ready, listening";

/// Two machines on one network.
fn network() -> Option<(Hosts, [Machine; 2])> {
    let why = |why| left_out(&format!("members that are cut off from each other: {why}"));
    let hosts = Hosts::new(2).map_err(why).ok()?;
    let machines = [0, 1].map(|index| {
        let (mut machine, shell) = (Machine::new(), hosts.command(index, Path::new("sh")));
        let words = [shell.get_program()].into_iter().chain(shell.get_args());
        machine.wrapper = words.map(OsString::from).collect();
        machine.wrapper.extend(["-c", r#"umask 022 && exec "$@""#, "sh"].map(Into::into));
        machine
    });
    Some((hosts, machines))
}

fn start_without_options(machine: &Machine) -> Process {
    let program = Target::Beanpole.program().expect("it was built");
    let server = machine.spawn(&mut machine.program(&program));
    wait_for_log(|| machine.log(), READY);
    server
}

fn jobs(machine: &Machine, options: &str) -> usize {
    let page = machine.json(format!("tube jobs * {options}").trim_end());
    page["jobs"].as_array().expect("a list").len()
}

#[test]
fn a_server_without_options_is_durable_and_private() {
    let Some((hosts, [host, other])) = network() else { return };
    let dir = host.path("beanpole/servers/11300");
    let mut server = start_without_options(&host);
    let first_lines =
        host.log().lines().filter(|it| it.contains("INFO")).take(2).collect::<String>();
    assert!(first_lines.contains(dir.to_str().unwrap()), "{first_lines}");
    assert!(first_lines.contains("-l 0.0.0.0"), "{first_lines}");
    let put = host.run("tube put mail hello");
    assert_eq!(put.stderr, format!("target: the server in {}\n", dir.display()));
    let from_outside = format!("top --once {}:11300", hosts.address(0));
    assert_eq!(other.run(&from_outside).code, Some(69));
    for path in host.files().into_keys().chain([dir.clone()]) {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
    }

    server.kill();
    let _server = host.start("-l 0.0.0.0", READY);
    assert_eq!(jobs(&host, ""), 1);
    assert_eq!(other.run(&from_outside).code, Some(0));
}

#[test]
fn each_address_has_its_own_jobs_unless_they_are_only_in_memory() {
    let host = Machine::new();
    fs::write(host.path("empty.toml"), "").unwrap();
    let port = host.port.to_string();
    for line in ["-p 0".to_owned(), format!("-p {port} --in-memory")] {
        drop(host.start(&line, READY));
        assert!(host.log().contains("in memory only") && !host.path("beanpole").exists(), "{line}");
    }
    symlink(".", host.path("link")).unwrap();
    for (expected, dir) in [(1, ""), (2, "link/")] {
        let sockets = ["one", "two"].map(|name| format!("-l unix:{dir}{name}"));
        for line in [format!("-p {port} --config empty.toml")].iter().chain(&sockets) {
            let mut server = host.start(line, READY);
            let log = host.log();
            let (_, stored) = log.lines().find_map(|it| it.split_once("stored in ")).unwrap();
            host.output(&format!("tube put mail hello -b {stored}"));
            assert_eq!(jobs(&host, ""), expected, "{line}");
            server.signal(rustix::process::Signal::TERM).expect("it runs");
            server.wait_for_end(PATIENCE).expect("it stops");
        }
    }
}

#[test]
fn a_server_without_a_usable_home_names_both_ways_out() {
    let host = Machine::new();
    fs::write(host.path("beanpole"), "").unwrap();
    for (line, code) in [("-l unix:socket", 10), ("-l unix:socket -u nobody", 5)] {
        let ended = run_to_end(&mut host.command(line)).expect("it ends");
        assert_eq!(ended.code, Some(code), "{ended:?}");
        assert!(ended.stderr.contains("-b DIR, or --in-memory"), "{ended:?}");
    }
}

#[test]
fn a_missing_home_is_not_created() {
    let host = Machine::new();
    let mut command = host.command("-l unix:socket");
    command.env_remove("XDG_STATE_HOME").env("HOME", host.path("volume/ann"));
    let ended = run_to_end(&mut command).expect("it ends");
    assert!(ended.code == Some(10) && !host.path("volume").exists(), "{ended:?}");
}

#[test]
fn a_change_does_not_choose_between_a_local_server_and_a_login() {
    let Some((hosts, [laptop, member])) = network() else { return };
    let create = format!("cluster create --address {} --foreground", hosts.address(1));
    let _member = member.serve(&create, CREATED);
    for (machine, name) in [(&laptop, "ann"), (&member, "bob")] {
        machine.output(&format!("login {}", member.invite(&format!("--admin {name}"))));
    }
    // A start that has failed leaves this directory behind.
    fs::create_dir_all(member.path("beanpole/servers/11300")).unwrap();
    let second_queue = member.run("-p 11300");
    assert!(
        second_queue.code == Some(5) && second_queue.stderr.contains("is a member"),
        "{second_queue:?}"
    );
    // On a member, the login is to the same cluster.
    member.output("tube put mail a");
    let put = laptop.run("tube put mail b");
    assert_eq!(put.stderr, format!("target: the cluster at {}:11390\n", hosts.address(1)));

    for server in ["-p 11300", "-l 127.0.0.1 -b jobs", "--in-memory", "-p 11400"] {
        let running = laptop.start(server, READY);
        for line in [
            "tube clear * --yes",
            "tube pause mail",
            "token new app --allow put=*",
            "token revoke bob",
            "cluster invite",
            "cluster limits --tubes 1",
            "cluster status --fail-on problem",
            "backup --to backup",
            "health",
            "move --to 127.0.0.1:11300",
        ] {
            let ended = laptop.run(line);
            let names_both = ended.stderr.contains("-b DIR") && ended.stderr.contains("--profile");
            assert!(ended.code == Some(5) && names_both, "{server}, {line}: {ended:?}");
        }
        assert!(laptop.run("tube list").stderr.contains(" is used, not "), "{server}");
        drop(running);
        if fs::exists(laptop.path("beanpole/servers")).unwrap() {
            assert_eq!(laptop.run("tube clear * --yes").code, Some(5), "{server} has stopped");
            fs::remove_dir_all(laptop.path("beanpole/servers")).unwrap();
        }
    }
    assert_eq!(jobs(&laptop, "--profile default"), 2);

    // An agent has the default port too, but is no server.
    let token = member.invite("--agent app --allow put=*");
    let _agent = laptop.start(&format!("agent --join {token} --foreground"), READY);
    laptop.output("tube clear * --yes");
    assert_eq!(jobs(&member, ""), 0);
}
