//! With the manual's rules, the frameworks' own handling of failed jobs works.

use std::path::Path;
use std::thread;
use std::time::Duration;

use beanpole_testbed::manual::snippet;

use super::application::Framework;
use super::deployment::{shell, succeed};
use super::site::Site;
use crate::monitoring::metrics::{self, Prometheus};
use crate::support::{
    Agent, PATIENCE, Server, ServerOptions, Target, Transport, agent_of, left_out, wait_until,
};

/// A server with the manual's rules and a port for metrics, and its agent.
fn deploy(framework: Framework, dir: &Path) -> (Server, Agent) {
    let (data, flags) = (dir.join("data"), vec!["--metrics=0".to_owned()]);
    let options = ServerOptions { data: Some(data.clone()), flags, ..over_tcp() };
    let server = Server::start(Target::Beanpole, options);
    // A shorter backoff only saves time.
    let rules = framework.rules().replace("backoff=5s", "backoff=1s");
    succeed(shell(dir, &rules).env("BEANPOLE_DATA_DIR", data));
    let agent = agent_of(&[([127, 0, 0, 1], server.port().expect("it has a port")).into()]);
    (server, agent)
}

fn over_tcp() -> ServerOptions {
    ServerOptions { transport: Transport::Tcp, ..Default::default() }
}

/// Runs `endings.php`, and returns its sorted events.
fn endings(port: u16) -> Vec<String> {
    let mut site = Site::install(Framework::Laravel, port, "endings.php");
    for _ in 0..2 {
        site.console("produce");
        site.work_until("all jobs have ended", |site| site.is_empty("default"));
        assert!(site.is_empty("failed"), "the rule gave up before Laravel");
        // Laravel deletes a job before it runs the callbacks.
        site.work_until("the worker is idle", |site| site.stat("stats", "current-waiting") == 1);
    }
    assert_eq!(site.console("queue:failed").matches("Step").count(), 9);
    let mut events: Vec<_> = site.read("events").lines().map(str::to_owned).collect();
    events.sort();
    events
}

#[test]
#[ignore = "release: frameworks"]
fn failing_batches_chains_and_unique_jobs_end_as_on_beanstalkd() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    if Target::Beanstalkd.program().is_none() {
        return left_out("Laravel's failed jobs on beanstalkd: it is not installed");
    }
    let dir = tempfile::tempdir().unwrap();
    let (_server, agent) = deploy(Framework::Laravel, dir.path());
    let beanstalkd = Server::start(Target::Beanstalkd, over_tcp());
    let [ours, theirs] = thread::scope(|scope| {
        let ports = [agent.address().port(), beanstalkd.port().unwrap()];
        ports.map(|port| scope.spawn(move || endings(port))).map(|run| run.join().unwrap())
    });
    assert_eq!(ours, theirs);
    for fault in ["throw", "timeout", "crash"] {
        let events_of = |kind: &str| -> Vec<_> {
            ours.iter().filter_map(|it| it.strip_prefix(&format!("{kind}-{fault} "))).collect()
        };
        assert_eq!(events_of("batch"), ["catch", "failed", "finally", "ran", "ran", "ran"]);
        assert_eq!(events_of("chain"), ["catch", "failed", "ran", "ran", "ran"]);
        assert_eq!(events_of("unique"), ["failed", "ran", "ran", "ran", "successor ran"]);
    }
}

#[test]
#[ignore = "release: frameworks"]
fn laravel_retries_at_the_ttr_if_a_child_of_the_killed_worker_keeps_its_socket() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (_server, agent) = deploy(Framework::Laravel, dir.path());
    // The worker of `default` also serves the shops.
    let pool = snippet("# Let the shops take turns").replace("pool=orders", "pool=default");
    succeed(shell(dir.path(), &pool).env("BEANPOLE_DATA_DIR", dir.path().join("data")));
    let mut site = Site::install(Framework::Laravel, agent.address().port(), "orphan.php");
    let config = "config/queue.php";
    site.write(config, &site.read(config).replace("'retry_after' => 90", "'retry_after' => 4"));
    site.console("produce");
    site.work_until("both jobs are retried", |site| site.read("done").lines().count() == 2);
    // The children still have their sockets, so no disconnect has returned the jobs.
    assert_eq!([site.stat("stats", "job-timeouts"), site.stat("stats", "current-workers")], [2, 3]);
}

#[test]
#[ignore = "release: frameworks"]
fn symfony_runs_a_handler_that_takes_three_ttrs_once() {
    if !Framework::Symfony.is_installed() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (_server, agent) = deploy(Framework::Symfony, dir.path());
    let mut site = Site::install(Framework::Symfony, agent.address().port(), "workload.php");
    let config = "config/packages/messenger.yaml";
    assert!(site.read(config).contains("ttr: 90"));
    site.write(config, &site.read(config).replace("ttr: 90", "ttr: 2"));
    // Builds the framework's caches, which the workers would otherwise race to write.
    site.console("produce");
    let _second = site.spawn(&Framework::Symfony.worker());
    site.work_until("both workers wait", |site| site.stat("stats", "current-waiting") == 2);
    site.write("requested", "slow-6\n");
    site.console("produce");
    site.work_until("the message is gone", |site| site.is_empty("default"));
    assert_eq!([site.read("started"), site.read("done")], ["slow-6\n"; 2]);
    assert_eq!(site.stat("stats", "job-timeouts"), 0);
}

/// Kills `messenger:failed:retry` while it asks what to do with the message.
fn leave_retry(site: &Site) {
    site.write("prompt", "");
    let _retry = site.spawn("php bin/console messenger:failed:retry 1 <>answers >prompt 2>&1");
    wait_until("it asks", PATIENCE, || site.read("prompt").contains("\n > "));
}

#[test]
#[ignore = "release: frameworks"]
fn symfony_keeps_a_message_in_the_failure_transport_without_an_alert() {
    if !Framework::Symfony.is_installed() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (server, agent) = deploy(Framework::Symfony, dir.path());
    let target = format!("127.0.0.1:{}", metrics::port(&server.log()).unwrap());
    let jobs = [("queue", "/metrics"), ("queue-tubes", "/metrics/tubes")].map(|(name, path)| {
        serde_json::json!({
            "job_name": name, "metrics_path": path, "scrape_interval": "1s",
            "static_configs": [{"targets": [target]}],
        })
    });
    let config = format!("scrape_configs: {}\n", serde_json::json!(jobs));
    let Some(prometheus) = Prometheus::with(&config) else {
        return left_out("alerts for a failure transport: prometheus is not installed");
    };
    let mut site = Site::install(Framework::Symfony, agent.address().port(), "workload.php");
    site.write("requested", "rejected-1\n");
    site.console("produce");
    site.work_until("Symfony has given up", |site| site.is_empty("default"));
    succeed(&mut shell(site.dir(), "mkfifo answers"));
    // As often as `max_failures`.
    (0..5).for_each(|_| leave_retry(&site));
    assert!(site.console("messenger:failed:show 2>&1").contains("SendMail"));
    assert_eq!(site.stat("stats", "current-tubes"), 1, "the message rests in a tube");

    // `ALERTS` includes pending alerts, so one evaluation of the rules is enough.
    let silence = "count(up == 1) == 2 and on () sum(job_state:beanpole_jobs:max) == 0 \
        unless on () ALERTS{alertname!~'BeanpoleDisk.*'}";
    wait_until("no alert is pending", Duration::from_secs(30), || {
        !prometheus.query(silence).is_empty()
    });
    site.write("fixed", "");
    site.console("messenger:failed:retry --force");
    assert_eq!(site.read("done"), "rejected-1\n");
}
