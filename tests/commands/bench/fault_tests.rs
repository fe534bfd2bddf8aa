//! The bench reports the faults that lose or repeat jobs, and only those.

use std::path::PathBuf;
use std::process::Command;

use beanpole_chaos::program::{Build, program};
use rustix::process::Signal;

use super::running::{Bench, Single, jobs, port};
use crate::support::{
    Agent, Cluster, ClusterOptions, Machine, PATIENCE, Server, ServerOptions, Target, Transport,
    cluster_options, left_out, wait_for_log,
};

#[test]
fn a_killed_leader_loses_nothing() {
    let options = ClusterOptions { is_created: true, ..cluster_options() };
    let (mut cluster, host) = (Cluster::try_start(options).unwrap(), Machine::new());
    // This token has `put` and `work` for `mail.*`, and nothing else.
    let agent = Agent::join(cluster.program(), &cluster, "mailer", &host.path("log")).unwrap();
    let refused = host.run(&format!("bench {}", agent.address()));
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.stderr.contains("put=beanpole-bench and work=beanpole-bench"), "{refused:?}");

    let bench = Bench::start(&agent.address().to_string(), "--tube mail.bench");
    let leader = cluster.leader();
    cluster.kill(leader);
    bench.wait_for_work();
    let zero = ["lost", "repeated", "refused", "unanswered", "redelivered", "reconnects"];
    bench.interrupt().expect(0, &["delivered"], &zero);
}

#[test]
fn a_killed_beanstalkd_without_a_log_loses_jobs() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("the losses of beanstalkd: it is not installed");
    }
    let options = ServerOptions {
        transport: Transport::Port(port(&Machine::new())),
        ..ServerOptions::default()
    };
    let mut server = Server::start(Target::Beanstalkd, options);
    drop(server.connect());
    let bench = Bench::start(&server.address(), "");
    server.restart();
    // These get the ids of lost jobs, and must be neither taken for them nor deleted.
    let mut application = server.connect();
    for _ in 0..100 {
        application.put("0 0 60", b"mail").unwrap();
    }
    bench.wait_for_work();
    bench.interrupt().expect(1, &["lost", "reconnects"], &["repeated", "unchecked"]);
    assert_eq!(jobs(application), 100);
}

#[test]
fn a_stall_and_a_crash_show_in_the_figures_but_do_not_fail_the_bench() {
    let mut server = Single::start();
    let bench = Bench::start(&server.address(), "");
    server.process.signal(Signal::STOP).unwrap();
    bench.wait_for_second(|puts, _| puts == 0);
    server.process.kill();
    server.process = Single::serve(&server.machine, "jobs");
    bench.wait_for_work();
    let outcome = bench.interrupt();
    outcome.expect(0, &["unanswered", "reconnects"], &["lost", "repeated"]);
    for key in ["longest_pause_ms", "p99_ms"] {
        assert!(outcome.number(key) > 500.0, "{}", outcome.output);
    }
    assert_eq!(jobs(server.client()), 0);
}

#[test]
fn idle_connections_cost_no_puts_after_a_restart() {
    let mut server = Single::start();
    let bench = Bench::start(&server.address(), "--rate 2 --connections 64");
    server.process.kill();
    server.process = Single::serve(&server.machine, "jobs");
    bench.wait_for_work();
    let outcome = bench.interrupt();
    assert!(outcome.number("unanswered") < 32.0, "{}", outcome.output);
}

#[test]
fn a_disk_that_is_rolled_back_repeats_jobs() {
    let mut server = Single::start();
    let bench = Bench::start(&server.address(), "");
    server.process.kill();
    let paths = ["jobs", "old"].map(|dir| server.machine.path(dir));
    assert!(Command::new("cp").arg("-a").args(paths).status().unwrap().success());
    for dir in ["jobs", "old"] {
        server.process.kill();
        server.process = Single::serve(&server.machine, dir);
        bench.wait_for_work();
    }
    bench.interrupt().expect(1, &["repeated"], &[]);
    assert_eq!(jobs(server.client()), 0);
}

#[test]
fn an_agent_that_drains_and_restarts_loses_nothing() {
    let (server, host) = (Single::start(), Machine::new());
    let address = format!("127.0.0.1:{}", port(&host));
    let line = format!("agent --listen {address} --members {}", server.address());
    let mut agent = host.start(&line, "listening on");
    let bench = Bench::start(&address, "");
    agent.signal(Signal::TERM).unwrap();
    assert!(agent.wait_for_end(PATIENCE).is_some(), "the bench holds up the drain");
    let _agent = host.start(&line, "listening on");
    bench.wait_for_work();
    bench.interrupt().expect(0, &["reconnects"], &["lost", "repeated"]);
    assert_eq!(jobs(server.client()), 0);
}

#[test]
#[ignore = "release: planted"]
fn a_planted_bug_loses_jobs() {
    // Each kill is likely, but not certain, to fall between an acknowledgement and its write.
    const KILLS: usize = 5;
    let named = std::env::var_os("PLANTED_PROGRAM").map(PathBuf::from);
    let planted = program(named.as_deref(), Build { is_planted: true }).unwrap();
    let outcome_with = |bug: &str| {
        let host = Machine::with_variables(&[("BEANPOLE_PLANTED", bug)]);
        let serve = || {
            let flags = Single::flags(&host, "jobs");
            let process = host.spawn(host.program(&planted).args(flags.split(' ')));
            wait_for_log(|| host.log(), "ready, listening");
            process
        };
        let mut server = serve();
        let bench = Bench::start(&format!("127.0.0.1:{}", port(&host)), "--connections 16");
        for _ in 0..KILLS {
            server.kill();
            server = serve();
            bench.wait_for_work();
        }
        bench.interrupt()
    };
    outcome_with("").expect(0, &["reconnects"], &["lost", "repeated"]);
    outcome_with("ack-before-write").expect(1, &["lost"], &[]);
}
