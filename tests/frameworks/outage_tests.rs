//! Laravel's long-lived processes continue in their tube after an outage or a lost connection.

use std::collections::BTreeSet;
use std::time::Duration;

use beanpole_chaos::testbed::manual::snippet;
use rustix::process::Signal;

use super::application::Framework;
use super::site::Site;
use crate::support::{
    Cluster, PATIENCE, Process, cluster_options, free_port, wait_for_log, wait_until,
};

/// In `default`, a client that forgets its tube would go unnoticed.
const TUBE: &str = "mail";

/// A cluster, an application with `fallback.php`, and the command of its agent.
fn deploy() -> (Cluster, Site, String) {
    let cluster = Cluster::start_with(cluster_options()).expect("the cluster starts");
    let port = free_port();
    let site = Site::install(Framework::Laravel, port, "fallback.php");
    Framework::Laravel.set_tube(site.dir(), TUBE);
    site.write("failover.php", &format!("<?php return [{}];", snippet("// Retry and fall back")));
    let members = [0, 1, 2].map(|at| cluster.address(at).to_string()).join(",");
    let agent =
        format!("beanpole agent --members {members} --listen 127.0.0.1:{port} --fail-after 5s");
    (cluster, site, agent)
}

fn start_agent(site: &Site, command: &str) -> Process {
    let earlier = site.read("log").len();
    let agent = site.spawn(command);
    wait_for_log(|| site.read("log").split_off(earlier), "listening on");
    agent
}

/// Waits until a connection of the producer has accepted several more jobs.
fn wait_for_dispatches(site: &Site, connection: &str) {
    let count = || site.read(connection).lines().count();
    let wanted = count() + 10;
    wait_until(&format!("jobs go to {connection}"), Duration::from_secs(30), || count() >= wanted);
}

/// Stops the producer, and checks that all its jobs run. Returns how many ran twice.
fn finish(site: &mut Site, mut producer: Process) -> usize {
    site.write("stop", "");
    let status = producer.wait_for_end(PATIENCE);
    assert!(status.is_some_and(|it| it.success()), "{}", site.read("log"));
    assert_eq!(site.stat("stats-tube default", "total-jobs"), 0, "the producer lost its tube");
    site.work_until("the tube is empty", |site| site.is_empty(TUBE));
    let (requested, _fallback) =
        (site.read("requested"), site.spawn(&snippet("# Run a worker for the fallback")));
    let requested: BTreeSet<_> = requested.lines().collect();
    site.work_until("all jobs have run", |site| requested == site.read("done").lines().collect());
    site.read("done").lines().count() - requested.len()
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_producer_falls_back_during_an_outage_and_continues_in_its_tube() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let (mut cluster, mut site, command) = deploy();
    let _agent = start_agent(&site, &command);
    let producer = site.spawn("php artisan produce");
    wait_for_dispatches(&site, "beanstalkd");
    (0..3).for_each(|member| cluster.kill(member));
    wait_for_dispatches(&site, "database");
    (0..3).for_each(|member| cluster.spawn(member));
    wait_for_dispatches(&site, "beanstalkd");
    assert!(finish(&mut site, producer) <= 1, "only the put in flight may reach both queues");
    let errors = site.read("errors");
    assert!(errors.lines().skip(1).all(|it| it.ends_with("DrainingException")), "{errors}");
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_producer_and_a_worker_reconnect_to_their_tube() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let (_cluster, mut site, command) = deploy();
    let mut agent = start_agent(&site, &command);
    let producer = site.spawn("php artisan produce");
    wait_for_dispatches(&site, "beanstalkd");
    site.work_until("a job has run", |site| !site.read("done").is_empty());
    // Frozen processes never find the port closed, as if systemd held it. pheanstalk 4 then reconnects silently.
    for process in [&producer, site.worker()] {
        process.signal(Signal::STOP).unwrap();
    }
    agent.signal(Signal::INT).unwrap();
    agent.wait_for_end(PATIENCE).unwrap();
    let _agent = start_agent(&site, &command);
    for process in [&producer, site.worker()] {
        process.signal(Signal::CONT).unwrap();
    }
    wait_for_dispatches(&site, "beanstalkd");
    assert!(finish(&mut site, producer) <= 2, "only one put and one job were in flight");
    assert_eq!(site.read("database"), "");
    site.work_until("the worker waits only in its tube", |site| {
        let waiting = |tube| site.stat(&format!("stats-tube {tube}"), "current-waiting");
        (waiting(TUBE), waiting("default")) == (1, 0)
    });
}
