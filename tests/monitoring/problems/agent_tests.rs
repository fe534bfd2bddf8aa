//! What agents tell the cluster.

use std::path::Path;
use std::time::Duration;

use beanpole_testbed::Hosts;
use rustix::process::Signal;

use super::scene::{Scene, listed};
use crate::monitoring::console::Visitor;
use crate::monitoring::metrics::get_until;
use crate::support::{
    CREATED, Client, JOINED, MEMBER, Machine, PATIENCE, left_out, now, wait_for_log, wait_until,
};

const AGENT: &str = "--agent app --allow put=* --allow work=*";

#[test]
fn a_job_that_is_too_big_for_an_agent_counts_at_a_member() {
    let ((member, _server), app) = (Machine::created("--console"), Machine::new());
    let line = format!(
        "agent --join {} --listen 127.0.0.1:{} --foreground",
        member.invite(AGENT),
        app.port + 1
    );
    let _agent = app.start(&line, "ready, listening");
    assert_eq!(
        Client::tcp(app.port + 1).unwrap().put("0 0 60", &[0; 70_000]).unwrap(),
        "JOB_TOO_BIG"
    );
    get_until(member.port + 80, "/metrics", |it| {
        it.value("beanpole_puts_refused_total{reason=\"job size\"}") == Some(1.0)
    });
    for line in ["cluster status", "top --once --every 1"] {
        wait_for_log(|| member.output(&format!("{line} {MEMBER}")), "for these reasons: job size");
    }
    wait_for_log(|| Visitor::at(&member).get("/").body, "for these reasons: job size");
}

#[test]
#[ignore = "release: attention"]
fn an_agent_that_keeps_running_with_a_revoked_token_gets_advice() {
    let ((member, _server), app) = (Machine::created(""), Machine::new());
    let (token, port) = (member.invite(AGENT), app.port + 1);
    let line = format!("agent --join {token} --listen 127.0.0.1:{port} --foreground");
    let _agent = app.start(&line, "ready, listening");
    member.output("token revoke app");
    let is_advised = || member.output("cluster status").contains("these reasons: authentication");
    std::thread::sleep(Duration::from_secs(30));
    assert!(!is_advised());
    wait_until("the agent is reported", 3 * PATIENCE, || {
        std::thread::sleep(Duration::from_secs(1));
        is_advised()
    });
}

#[test]
#[ignore = "release: attention"]
fn a_firewall_between_an_agent_and_two_members_is_a_problem_until_it_opens() {
    let hosts = match Hosts::new(4) {
        Ok(hosts) => hosts,
        Err(why) => return left_out(&format!("a firewall before an agent: {why}")),
    };
    let [first, second, third, app] = [0, 1, 2, 3].map(|host| {
        let (mut machine, enter) = (Machine::new(), hosts.command(host, Path::new("env")));
        machine.wrapper =
            [enter.get_program()].into_iter().chain(enter.get_args()).map(Into::into).collect();
        machine
    });
    let at = |host| format!("--address {} --foreground", hosts.address(host));
    let join = |machine: &Machine, host| {
        machine.serve(&format!("join {} {}", first.invite(MEMBER), at(host)), JOINED)
    };
    let _servers = [
        first.serve(&format!("cluster create {}", at(0)), CREATED),
        join(&second, 1),
        join(&third, 2),
    ];
    let agent = app
        .start(&format!("agent --join {} --foreground", first.invite(AGENT)), "ready, listening");
    let firewall = |verb, members: &[&Machine]| filter_client_ports(&hosts, verb, members);
    let run = |member: &Machine, line: &str| member.run(&format!("cluster {line} {MEMBER}"));
    let until_problem = |is_there: bool, limit| {
        let began = now();
        wait_until(&format!("the problem is there: {is_there}"), limit, || {
            std::thread::sleep(Duration::from_millis(500));
            listed(&third.json(&format!("top --once {MEMBER}"))["cluster"])
                .contains("agent-cut-off")
                == is_there
        });
        println!("the problem is there: {is_there}, after {:?}", now() - began);
    };
    let until_spare =
        |member| wait_until("it can stop", PATIENCE, || run(member, "check").code == Some(0));
    until_spare(&second);

    // This leaves the agent only a follower.
    firewall("add", &[&first, &third]);
    until_problem(true, Duration::from_secs(60));
    let name = format!("the agent app at {}", hosts.address(3));
    wait_for_log(
        || run(&first, "status").stdout,
        &format!("PROBLEM: {name} cannot reach members 1, 3\n"),
    );
    for (line, code) in [("check", 1), ("check --agents", 1), ("status --fail-on problem", 1)] {
        let ended = run(&second, line);
        assert!(ended.code == Some(code) && ended.stdout.contains(&name), "{line}: {ended:?}");
    }
    until_spare(&third);

    firewall("del", &[&first, &third]);
    until_problem(false, PATIENCE);
    until_spare(&second);

    // Without any client port, the agent cannot report.
    firewall("add", &[&first, &second, &third]);
    until_problem(true, Duration::from_secs(60));

    // A host that is switched off is no problem.
    firewall("del", &[&second]);
    wait_for_log(|| run(&second, "check").stdout, &name);
    agent.signal(Signal::STOP).unwrap();
    until_problem(false, PATIENCE);
    until_spare(&second);
}

/// Adds or deletes a rule that drops the answers to the last host. The member ports stay open.
fn filter_client_ports(hosts: &Hosts, verb: &str, members: &[&Machine]) {
    let rule = format!("rule {verb} to {} ipproto tcp sport 11301 blackhole", hosts.address(3));
    for member in members {
        let status = member.program(Path::new("ip")).args(rule.split(' ')).status();
        assert!(status.expect("ip is installed").success());
    }
}

#[test]
#[ignore = "release: attention"]
fn members_that_drain_cannot_take_over_an_agent() {
    let (scene, app) = (Scene::start(&[]), Machine::new());
    let (first, port) = (&scene.members[0], app.port + 1);
    let line =
        format!("agent --join {} --listen 127.0.0.1:{port} --foreground", first.invite(AGENT));
    let _agent = app.start(&line, "ready, listening");
    for (draining, code) in [(0..0, 0), (1..3, 1), (0..1, 0)] {
        scene.servers[draining].iter().for_each(|it| it.signal(Signal::USR1).unwrap());
        wait_until(&format!("the check exits with {code}"), PATIENCE, || {
            first.run(&format!("cluster check {MEMBER}")).code == Some(code)
        });
    }
}
