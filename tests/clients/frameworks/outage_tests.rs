//! Long-lived processes continue in their tube after an outage or a lost connection.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::time::Duration;

use beanpole_testbed::manual::snippet;
use rustix::process::Signal;

use super::application::Framework;
use super::deployment::shell;
use super::site::Site;
use crate::support::{
    Cluster, PATIENCE, Process, cluster_options, free_port, now, wait_for_log, wait_until,
};

/// In `default`, a client that forgets its tube would go unnoticed.
const TUBE: &str = "mail";

/// A cluster, a Laravel application with this workload, and the command of its agent.
fn deploy(workload: &str) -> (Cluster, Site, String) {
    let (cluster, site, agent) = deploy_framework(Framework::Laravel, workload);
    site.add_fallback();
    (cluster, site, agent)
}

fn deploy_framework(framework: Framework, workload: &str) -> (Cluster, Site, String) {
    let cluster = Cluster::start_with(cluster_options()).expect("the cluster starts");
    let port = free_port();
    let site = Site::install(framework, port, workload);
    framework.set_tube(site.dir(), TUBE);
    let members = [0, 1, 2].map(|at| cluster.address(at).to_string()).join(",");
    let agent = format!("beanpole agent --members {members} --listen 127.0.0.1:{port}");
    (cluster, site, agent)
}

fn start_agent(site: &Site, command: &str) -> Process {
    let earlier = site.read("log").len();
    let agent = site.spawn(command);
    wait_for_log(|| site.read("log").split_off(earlier), "listening on");
    agent
}

/// Passes `socket` to the agent as systemd does.
fn start_agent_at(socket: &TcpListener, site: &Site, command: &str) -> Process {
    let agent = command.replacen("beanpole", "env LISTEN_FDS=1 LISTEN_PID=$$ \"$0\"", 1);
    let mut shell = shell(site.dir(), &format!("{agent} 3<&1 >>log 2>&1"));
    let socket = OwnedFd::from(socket.try_clone().expect("a socket can be duplicated"));
    Process::start(shell.stdout(socket)).expect("it starts")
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
#[ignore = "release: frameworks"]
fn a_producer_falls_back_during_an_outage_and_continues_in_its_tube() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let (mut cluster, mut site, command) = deploy("fallback.php");
    let _agent = start_agent(&site, &command);
    let producer = site.spawn("php artisan produce");
    wait_for_dispatches(&site, "beanstalkd");
    (0..3).for_each(|member| cluster.kill(member));
    wait_for_dispatches(&site, "database");
    (0..3).for_each(|member| cluster.spawn(member));
    wait_for_dispatches(&site, "beanstalkd");
    assert!(finish(&mut site, producer) <= 1, "only the put in flight may reach both queues");
    let errors = site.read("errors");
    assert!(errors.contains("DrainingException"), "{errors}");
    assert!(errors.lines().skip(1).all(|it| it.ends_with("DrainingException")), "{errors}");
}

#[test]
#[ignore = "release: frameworks"]
fn a_producer_and_a_worker_reconnect_to_their_tube() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let (_cluster, mut site, command) = deploy("fallback.php");
    // The port stays open during the restart, as it does under systemd. pheanstalk 4 then reconnects silently.
    let socket = TcpListener::bind(("127.0.0.1", site.port())).unwrap();
    let mut agent = start_agent_at(&socket, &site, &command);
    let producer = site.spawn("php artisan produce");
    wait_for_dispatches(&site, "beanstalkd");
    site.work_until("a job has run", |site| !site.read("done").is_empty());
    agent.signal(Signal::INT).unwrap();
    agent.wait_for_end(PATIENCE).unwrap();
    let _agent = start_agent_at(&socket, &site, &command);
    wait_for_dispatches(&site, "beanstalkd");
    assert!(finish(&mut site, producer) <= 2, "only one put and one job were in flight");
    assert_eq!(site.read("database"), "");
    site.work_until("the worker waits only in its tube", |site| {
        let waiting = |tube| site.stat(&format!("stats-tube {tube}"), "current-waiting");
        (waiting(TUBE), waiting("default")) == (1, 0)
    });
}

#[test]
#[ignore = "release: frameworks"]
fn chains_and_batches_run_each_job_once_through_an_outage_while_web_requests_fail_fast() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let (mut cluster, site, command) = deploy("chains.php");
    let _agent = start_agent(&site, &command);
    let kinds = ["chain", "batch", "callback"];
    let _workers = kinds.map(|kind| {
        let produced =
            site.spawn(&format!("env KIND={kind} php artisan produce")).wait_for_end(PATIENCE);
        assert!(produced.is_some_and(|it| it.success()), "{}", site.read("log"));
        site.spawn(&format!("env KIND={kind} {}", Framework::Laravel.worker()))
    });
    wait_until("each worker has a job", PATIENCE, || site.read("started").lines().count() == 3);
    (0..3).for_each(|member| cluster.kill(member));
    let began = now();
    site.write("finish", "");
    wait_for_log(|| site.read("log"), "puts are refused");
    while now() - began < Duration::from_secs(30) {
        let told = site.console("produce");
        let seconds =
            told.split_once("DrainingException ").and_then(|(_, it)| it.parse::<f64>().ok());
        assert!(seconds.is_some_and(|it| it < 1.0), "{told}");
        std::thread::sleep(Duration::from_secs(2));
    }
    (0..3).for_each(|member| cluster.spawn(member));
    let expected =
        ["batch-1", "batch-2", "callback-1", "callback-2", "chain-1", "chain-2", "chain-3"];
    assert!(!site.read("log").contains("Exception"), "a job has failed: {}", site.read("log"));
    wait_until("all jobs have run", PATIENCE, || kinds.iter().all(|tube| site.is_empty(tube)));
    let mut started = Vec::from_iter(site.read("started").lines().map(str::to_owned));
    started.sort_unstable();
    assert_eq!(started, expected, "{}", site.read("log"));
}

/// Ends the cluster while a worker runs a job, whose timeout of a minute comes during the outage.
fn time_out_in_outage(agent_flags: &str) -> (Cluster, Site, [Process; 2]) {
    let (mut cluster, site, command) = deploy("chains.php");
    let agent = start_agent(&site, &format!("{command} {agent_flags}"));
    let produced = site.spawn("env KIND=callback php artisan produce").wait_for_end(PATIENCE);
    assert!(produced.is_some(), "{}", site.read("log"));
    let worker = site.spawn(&format!("env KIND=callback {}", Framework::Laravel.worker()));
    wait_until("the worker has a job", PATIENCE, || !site.read("started").is_empty());
    // The job's timeout has to come before an agent with a lease gives up, which takes as long.
    std::thread::sleep(Duration::from_secs(3));
    (0..3).for_each(|member| cluster.kill(member));
    site.write("finish", "");
    (cluster, site, [agent, worker])
}

#[test]
#[ignore = "release: recipes"]
fn current_laravel_exits_if_its_job_times_out_during_a_long_outage() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    // The first agent keeps the connection open, and the second resets it.
    let mut outages = ["", "--lease 10"].map(time_out_in_outage);
    // The first worker needs 255 s. After the job's 60 s, its handler waits 75 s for a reply. Then Laravel asks for the
    // job's attempts twice, on new connections, each of which the agent closes after a minute.
    for (_, site, [_, worker]) in &mut outages {
        assert!(worker.wait_for_end(Duration::from_secs(300)).is_some(), "{}", site.read("log"));
    }
}

#[test]
#[ignore = "release: recipes"]
fn current_symfony_handles_a_message_once_if_its_handler_ends_during_an_outage() {
    if !Framework::Symfony.is_installed() {
        return;
    }
    let (mut cluster, site, command) = deploy_framework(Framework::Symfony, "workload.php");
    let _agent = start_agent(&site, &command);
    site.write("requested", "hold-0\n");
    site.console("produce");
    let mut worker = site.spawn(&Framework::Symfony.worker());
    wait_until("the worker has a message", PATIENCE, || !site.read("holding").is_empty());
    (0..3).for_each(|member| cluster.kill(member));
    site.write("released", "0\n");
    std::thread::sleep(Duration::from_secs(15));
    (0..3).for_each(|member| cluster.spawn(member));
    wait_until("the tube is empty", 3 * PATIENCE, || {
        assert!(worker.ended().is_none(), "the worker has given up: {}", site.read("log"));
        site.read("done").contains("child") && site.is_empty(TUBE)
    });
    assert_eq!(site.read("done"), "hold-0\nchild-hold-0\n");
}

#[test]
#[ignore = "release: recipes"]
fn current_symfony_with_keepalive_works_and_obeys_sigterm_after_a_restart_of_the_agent() {
    if !Framework::Symfony.is_installed() {
        return;
    }
    let (_cluster, site, command) = deploy_framework(Framework::Symfony, "workload.php");
    let socket = TcpListener::bind(("127.0.0.1", site.port())).unwrap();
    let mut agent = start_agent_at(&socket, &site, &command);
    let handle = |message: &str| {
        site.write("requested", message);
        site.console("produce");
        wait_until(&format!("{message} is handled"), PATIENCE, || {
            site.read("done").contains(message) && site.is_empty(TUBE)
        });
    };
    // Builds the framework's caches, which the worker and the producer would otherwise race to write.
    site.console("produce");
    let mut worker = site.spawn(&format!("{} --keepalive=1", Framework::Symfony.worker().trim()));
    handle("job-1");
    // The alarm of `--keepalive` has to interrupt a `reserve`.
    std::thread::sleep(Duration::from_secs(3));
    agent.signal(Signal::TERM).unwrap();
    agent.wait_for_end(PATIENCE).unwrap();
    let _agent = start_agent_at(&socket, &site, &command);
    handle("job-2");
    worker.signal(Signal::TERM).unwrap();
    let status = worker.wait_for_end(PATIENCE);
    assert!(status.is_some_and(|it| it.success()), "{status:?}: {}", site.read("log"));
    assert_eq!(site.read("done"), "job-1\njob-2\n");
}
