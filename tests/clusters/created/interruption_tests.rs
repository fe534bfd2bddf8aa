//! Each set-up command is killed before each file it publishes and each connection it opens, and then repeated.

use std::cell::Cell;
use std::fs;

use super::scene::{AGENT, AGENT_READY, CREATED, JOINED};
use crate::support::{Client, MEMBER, Machine, PATIENCE, can_trace, left_out};

/// strace counts these for each thread.
const CALLS: [&str; 2] = ["/^rename", "connect"];
/// strace also counts each call by itself. Keys are published with the first of these, and directories with the second.
const RENAMES: [&str; 2] =
    ["/^renameat", if cfg!(target_arch = "x86_64") { "rename" } else { "/^rename" }];
const STEPS_MAX: usize = 60;

/// Calls `attempt` with a machine on which the command was killed, for each step until one is not reached.
fn for_each_step(
    line: impl Fn(&Machine) -> String,
    done: &str,
    repeat: impl FnMut(&Machine, &str),
) {
    for_each_call(&CALLS, line, done, repeat);
}

fn for_each_call(
    calls: &[&str],
    line: impl Fn(&Machine) -> String,
    done: &str,
    mut repeat: impl FnMut(&Machine, &str),
) {
    if !can_trace() {
        return left_out("a disk that hangs, and interrupted commands: strace does not work");
    }
    for call in calls {
        let last = (1..=STEPS_MAX).find(|step| {
            let mut machine = Machine::new();
            let line = line(&machine);
            let strace = format!("strace -D -f -qq -o /dev/null -e trace={call} -e inject={call}:signal=KILL:when={step}");
            machine.wrapper = strace.split(' ').map(Into::into).collect();
            let mut process = machine.spawn(&mut machine.command(&line));
            let is_done = || machine.log().contains(done);
            drop(process.wait_for(PATIENCE, || is_done().then_some(())));
            let is_done = is_done();
            assert!(is_done || process.ended().is_some_and(|it| it.code().is_none()), "{call} {step}: {}", machine.log());
            process.kill();
            machine.wrapper.clear();
            repeat(&machine, &line);
            is_done
        });
        assert!(last.is_some_and(|last| last > 1), "{call}: {last:?}");
    }
}

#[test]
#[ignore = "release: long"]
fn create_can_be_repeated_after_a_kill_at_any_step() {
    for_each_step(
        |machine| machine.on_loopback("cluster create"),
        CREATED,
        |machine, line| {
            let _server = machine.start(line, CREATED);
            let operator = Machine::new();
            operator.output(&format!("login {}", machine.invite("--admin ops")));
            assert_eq!(operator.json("cluster status")["phase"], "serving");
        },
    );
}

#[test]
#[ignore = "release: long"]
fn join_can_be_repeated_after_a_kill_at_any_step_with_a_token_for_one_use() {
    let (first, _server) = Machine::created("");
    let line = |machine: &Machine| machine.on_loopback(&format!("join {}", first.invite("")));
    for_each_step(line, JOINED, |machine, line| {
        let _server = machine.start(line, JOINED);
        let status = machine.json("cluster status");
        assert_eq!(status["members"].as_array().unwrap().len(), 2, "{status}");
        assert_eq!(status["voters"][0].as_array().unwrap().len(), 2, "{status}");
        first.output(&format!("cluster remove {}", status["this_member"]));
    });
}

#[test]
#[ignore = "release: long"]
fn an_agent_can_join_again_after_a_kill_at_any_step_with_a_token_for_one_use() {
    let (first, _server) = Machine::created("");
    let line = |machine: &Machine| {
        let (token, port) = (first.invite(AGENT), machine.port + 1);
        format!("agent --join {token} --foreground --listen 127.0.0.1:{port}")
    };
    for_each_step(line, AGENT_READY, |machine, line| {
        let _agent = machine.start(line, AGENT_READY);
        let mut client = Client::tcp(machine.port + 1).unwrap();
        assert_eq!(client.ask("use lasting").unwrap(), "USING lasting");
        assert!(client.put("0 0 10", b"x").unwrap().starts_with("INSERTED"));
        first.output("token revoke app");
    });
}

#[test]
#[ignore = "release: long"]
fn login_can_be_repeated_after_a_kill_at_any_step() {
    let (first, _server) = Machine::created("");
    let invited = Cell::new(0);
    let line = |_: &Machine| {
        invited.set(invited.get() + 1);
        format!("login {}", first.invite(&format!("--admin ops-{}", invited.get())))
    };
    for_each_step(line, "Logged in", |machine, line| {
        machine.output(line);
        assert_eq!(machine.json("cluster status")["phase"], "serving");
    });
}

/// A stopped member with one job, and a backup.
fn stopped_member() -> Machine {
    let (member, mut server) = Machine::created("");
    member.output("tube put mail x");
    member.output("backup --to copy");
    server.kill();
    member
}

/// Gives `machine` the data directory of `member`.
fn copy_member(member: &Machine, machine: &Machine) {
    let copied =
        machine.program("cp".as_ref()).arg("-a").arg(member.path("beanpole")).arg(".").status();
    assert!(copied.expect("cp runs").success());
    let (config, [old, new]) = (
        machine.data().join("config.toml"),
        [member, machine].map(|it| it.data().display().to_string()),
    );
    fs::read_to_string(&config)
        .and_then(|text| fs::write(&config, text.replace(&old, &new)))
        .expect("it was copied");
}

/// The repeated command gives working keys, this many jobs, and exactly one directory with the previous data.
fn expect_replaced_once(
    machine: &Machine,
    line: &str,
    (words, jobs): (&str, u64),
) -> crate::support::Process {
    let server = machine.serve(line, words);
    assert_eq!(
        machine.log_in(&format!("--admin ops-{}", machine.port)).json("cluster status")["jobs"],
        jobs
    );
    assert_eq!(
        ["previous-1/identity", "previous-2"].map(|it| machine.data().join(it).exists()),
        [true, false]
    );
    server
}

#[test]
#[ignore = "release: hosts"]
fn a_kill_in_an_exchange_does_not_stop_a_restore() {
    let member = stopped_member();
    let line = |machine: &Machine| {
        copy_member(&member, machine);
        machine
            .on_loopback(&format!("restore --force -s 1M --from {}", member.path("copy").display()))
    };
    for_each_call(&RENAMES, line, CREATED, |machine, line| {
        drop(expect_replaced_once(machine, line, (CREATED, 1)))
    });
}

#[test]
#[ignore = "release: hosts"]
fn a_kill_in_an_exchange_does_not_stop_a_recovery() {
    let member = stopped_member();
    let recover = member.recovery() + " --force";
    let line = |machine: &Machine| {
        copy_member(&member, machine);
        recover.clone()
    };
    for_each_call(&RENAMES, line, CREATED, |machine, line| {
        drop(expect_replaced_once(machine, line, (CREATED, 1)))
    });
}

#[test]
#[ignore = "release: hosts"]
fn a_kill_in_an_exchange_does_not_use_up_a_join_token() {
    let (member, (first, _server)) = (stopped_member(), Machine::created(""));
    let line = |machine: &Machine| {
        copy_member(&member, machine);
        machine.joining(&first) + " --fresh -s 1M"
    };
    for_each_call(&RENAMES, line, JOINED, |machine, line| {
        let _server = expect_replaced_once(machine, line, (JOINED, 0));
        first.output(&format!("cluster remove {}", machine.json("cluster status")["this_member"]));
    });
}

#[test]
#[ignore = "release: hosts"]
fn a_kill_in_an_exchange_does_not_stop_a_declared_member() {
    let member = stopped_member();
    let cluster = member.json("backup check copy")["cluster"].as_str().unwrap().to_owned();
    let line = |machine: &Machine| {
        copy_member(&member, machine);
        let address = format!("127.0.0.1:{}", machine.port + 90);
        fs::write(machine.data().join("fate"), format!("superseded {cluster} 1\n")).unwrap();
        fs::write(machine.path("secret"), "s".repeat(32)).unwrap();
        fs::write(
            machine.path("cluster.toml"),
            format!("peers = ['{address}']\nsecret_file = 'secret'"),
        )
        .unwrap();
        format!("member --declaration cluster.toml --address {address} -s 1M {MEMBER}")
    };
    let ready = "ready, listening";
    for_each_call(&RENAMES, line, ready, |machine, line| {
        drop(expect_replaced_once(machine, line, (ready, 0)))
    });
}
