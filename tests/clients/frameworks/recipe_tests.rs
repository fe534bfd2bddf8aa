//! The recipes for pauses and for the fallback do what the manual says.

use std::thread;
use std::time::Duration;

use beanpole_testbed::manual::{repository_file, snippet};

use super::application::Framework;
use super::deployment::{shell, succeed};
use super::site::Site;
use crate::support::{
    PATIENCE, Server, ServerOptions, Target, Transport, free_port, now, wait_until,
};

fn install(port: u16) -> Site {
    let site = Site::install(Framework::Laravel, port, "fallback.php");
    site.add_fallback();
    site
}

/// Dispatches one job to each of these queues.
fn dispatch(site: &Site, queues: &str) {
    succeed(shell(site.dir(), "php artisan produce").env("QUEUES", queues));
}

#[test]
fn both_frameworks_have_the_same_rules_but_for_overrun_and_supervise_their_tested_worker() {
    let [unit, program] = ["# /etc/systemd/system/", "# /etc/supervisor/"].map(snippet);
    let page = repository_file("docs/use/symfony.md");
    assert_eq!(Framework::Symfony.rules().replace(" overrun=10m", ""), Framework::Laravel.rules());
    let [laravel, symfony] = [Framework::Laravel, Framework::Symfony].map(Framework::worker);
    for file in [unit, program] {
        assert!(page.contains(&file.replace(&laravel, &symfony)), "{file}");
    }
}

#[test]
#[ignore = "release: frameworks"]
fn laravel_runs_the_jobs_of_every_queue_from_the_fallback() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    // Nothing listens on this port.
    let site = install(free_port());
    dispatch(&site, "mail,orders.17,default,orders.4");
    let expected = "mail\norders.17\ndefault\norders.4\n";
    assert_eq!(site.read("database"), expected);
    let _worker = site.spawn(&snippet("# Run a worker for the fallback"));
    wait_until("all jobs have run", PATIENCE, || site.read("done") == expected);
}

#[test]
#[ignore = "release: frameworks"]
fn laravel_starts_no_job_of_an_empty_queue_that_was_paused_for_a_migration() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let options =
        ServerOptions { data: Some(data.clone()), transport: Transport::Tcp, ..Default::default() };
    let server = Server::start(Target::Beanpole, options);
    let site = install(server.port().unwrap());
    let config = "config/queue.php";
    site.write(config, &site.read(config).replace("'block_for' => 5", "'block_for' => 0"));
    let follow = |title| {
        for line in snippet(title).lines() {
            succeed(shell(dir.path(), line).env("BEANPOLE_DATA_DIR", &data));
        }
    };
    let work = || site.console("queue:work --queue=high,default --stop-when-empty --sleep=0");

    follow("# Pause each queue");
    // The worker watches and leaves the empty tubes, which must not end their pause.
    work();
    dispatch(&site, "high,default");
    work();
    assert_eq!(site.read("done"), "");
    follow("# Resume each queue");
    work();
    assert_eq!(site.read("done"), "high\ndefault\n");
}

/// The Laravel of Debian 12 has no `queue:pause`.
#[test]
#[ignore = "release: recipes"]
fn current_laravel_idles_after_queue_pause() {
    const LOOPS_PER_SECOND_MAX: f64 = 15.0;
    for (title, queue) in
        [("# Run a Laravel worker", "default"), ("# Run a worker of the pool", "orders")]
    {
        let site = install(free_port());
        site.console(&format!("queue:pause beanstalkd:{queue}"));
        let _worker = site.spawn(&format!("env COUNT_LOOPS=1 {}", snippet(title)));
        let loops = || site.read("loops").lines().count();
        wait_until("the worker runs", PATIENCE, || loops() > 1);
        let (began, before) = (now(), loops());
        thread::sleep(Duration::from_secs(2));
        let rate = (loops() - before) as f64 / (now() - began).as_secs_f64();
        assert!(rate > 0.0 && rate < LOOPS_PER_SECOND_MAX, "{title}: {rate} loops per second");
    }
}
