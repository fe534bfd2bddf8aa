//! Each set-up command is killed before each file it publishes and each connection it opens, and then repeated.

use std::cell::Cell;

use super::scene::{AGENT, AGENT_READY, CREATED, JOINED, first_member};
use crate::support::{Client, Machine, PATIENCE, can_trace, left_out};

/// strace counts these for each thread.
const CALLS: [&str; 2] = ["/^rename", "connect"];
const STEPS_MAX: usize = 40;

/// Calls `attempt` with a machine on which the command was killed, for each step until one is not reached.
fn for_each_step(
    line: impl Fn(&Machine) -> String,
    done: &str,
    mut repeat: impl FnMut(&Machine, &str),
) {
    if !can_trace() {
        return left_out("a disk that hangs, and interrupted commands: strace does not work");
    }
    for call in CALLS {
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
#[ignore = "long: starts many servers"]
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
#[ignore = "long: starts many servers"]
fn join_can_be_repeated_after_a_kill_at_any_step_with_a_token_for_one_use() {
    let (first, _server) = first_member("");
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
#[ignore = "long: starts many agents"]
fn an_agent_can_join_again_after_a_kill_at_any_step_with_a_token_for_one_use() {
    let (first, _server) = first_member("");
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
#[ignore = "long: runs many commands"]
fn login_can_be_repeated_after_a_kill_at_any_step() {
    let (first, _server) = first_member("");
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
