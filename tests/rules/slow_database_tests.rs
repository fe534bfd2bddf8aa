//! Two outages in which the application's database was slow, replayed through an agent while the leader is killed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::set;
use crate::metrics::Prometheus;
use crate::support::{
    Agent, Client, Cluster, ClusterOptions, Random, agent_before, alone, cluster_of,
    cluster_options, left_out, now, run_to_end, tube_command,
};

/// One attempt at a job.
#[derive(Debug)]
struct Run {
    job: u64,
    started: Instant,
    ended: Instant,
    is_deleted: bool,
}

#[test]
#[ignore = "long: .ci/run overload"]
fn runs_do_not_pile_up_while_the_database_is_slow() {
    let _alone = alone();
    let options = ClusterOptions { has_metrics: true, ..cluster_options() };
    let mut cluster = Cluster::start_with(options).unwrap();
    let Some(prometheus) = monitor(&cluster) else {
        return left_out("runs that pile up: prometheus is not installed");
    };
    set(&cluster, "dispatch", &["max_reserved=1", "coalesce=true"]);
    set(&cluster, "dispatch", &["schedule=* * * * *", "schedule_body=7500", "schedule_ttr=1"]);
    set(&cluster, "full", &["max_jobs=0", "schedule=* * * * *"]);
    set_if_known(&cluster, "dispatch", "overrun=10m");
    let agent = agent_before(&cluster);
    let mut producer = producer(&agent, "dispatch");
    let runs = with_workers(&agent, "dispatch", 12, || {
        for second in 0..130 {
            put(&mut producer, 1, 7_500);
            if second == 10 {
                let leader = cluster.leader();
                cluster.kill(leader);
            }
            sleep(Duration::from_secs(1));
        }
    });
    let running_at = |at| runs.iter().filter(|it| (it.started..it.ended).contains(&at)).count();
    let at_once = runs.iter().map(|run| running_at(run.started)).max().unwrap_or(0);
    let finished = runs.iter().filter(|run| run.is_deleted).count();
    println!("{at_once} at once; {finished} of {} runs have finished", runs.len());
    assert_eq!((at_once, finished), (1, runs.len()));
    assert!(finished >= 15, "the tube stood still");
    for labels in [
        "alertname='BeanpoleJobsOverdue'",
        "alertname='BeanpoleScheduledRunMissed', tube='dispatch', reason='merged'",
        "alertname='BeanpoleScheduledRunMissed', tube='full', reason='skipped'",
    ] {
        let fired = format!("max_over_time(ALERTS{{alertstate='firing', {labels}}}[5m])");
        assert!(!prometheus.query(&fired).is_empty(), "{labels}: {:?}", prometheus.query("ALERTS"));
    }
}

#[test]
#[ignore = "long: .ci/run overload"]
fn the_slow_jobs_of_one_customer_do_not_delay_a_quiet_one() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    set(&cluster, "orders.*", &["pool=orders"]);
    set_if_known(&cluster, "orders", "share=workers");
    let agent = agent_before(&cluster);
    let (mut flood, mut quiet) =
        (producer(&agent, "orders.flood"), producer(&agent, "orders.quiet"));
    let (mut random, mut put_at) = (Random::new(1), BTreeMap::new());
    for _ in 0..400 {
        put(&mut flood, 60, random.within(1_000..3_000));
    }
    let runs = with_workers(&agent, "orders", 8, || {
        let began = now();
        for tenth in 0..300 {
            sleep((began + tenth * Duration::from_millis(100)).saturating_duration_since(now()));
            let at = now();
            put_at.insert(put(&mut quiet, 60, 50), at);
            if tenth == 100 {
                let leader = cluster.leader();
                cluster.kill(leader);
            }
        }
        sleep(Duration::from_secs(5));
    });
    let mut waits: Vec<_> =
        runs.iter().filter_map(|run| Some(run.started - *put_at.get(&run.job)?)).collect();
    waits.sort_unstable();
    let (served, slow) = (waits.len(), runs.len() - waits.len());
    let (median, longest) = (waits[served / 2], waits[served - 1]);
    println!("{served} quiet jobs waited {median:.2?} in the median, and {longest:.2?} at worst");
    assert!(median < Duration::from_millis(500));
    assert_eq!(served, put_at.len());
    assert!(slow >= 100, "only {slow} slow jobs have run");
}

#[test]
#[ignore = "long: .ci/run overload"]
fn a_host_that_dies_silently_loses_its_overdue_job_after_a_minute() {
    let mut cluster = cluster_of(3);
    set(&cluster, "default", &["overrun=1h", "max_failures=1"]);
    let (mut worker, mut other) = (cluster.client(1), cluster.client(2));
    let job = put(&mut worker, 2, 0);
    worker.expect_prefix("reserve", "RESERVED");
    cluster.freeze(1);
    let began = now();
    while !other.ask("reserve-with-timeout 2").unwrap().starts_with(&format!("RESERVED {job} ")) {
        assert!(now() - began < Duration::from_secs(90), "the job is still reserved");
    }
    assert!(now() - began > Duration::from_secs(55), "a worker had no time to fail over");
    cluster.thaw(1);
}

/// A release without the rule goes on without it, and so fails by the outage itself.
fn set_if_known(cluster: &Cluster, tube: &str, rule: &str) {
    let ended =
        run_to_end(&mut tube_command(&cluster.data(0), &["set", tube, rule])).expect("it runs");
    assert!(ended.code == Some(0) || ended.stderr.contains("unknown rule"), "{ended:?}");
}

fn monitor(cluster: &Cluster) -> Option<Prometheus> {
    let targets: Vec<_> = (0..3).map(|member| cluster.metrics_address(member)).collect();
    Prometheus::watching(["queue", "queue-tubes"].map(|name| (name.to_owned(), targets.clone())))
}

fn producer(agent: &Agent, tube: &str) -> Client {
    let mut client = agent.client();
    client.expect_prefix(&format!("use {tube}"), "USING");
    client
}

/// Puts a job that runs for so many milliseconds, and returns its id.
fn put(producer: &mut Client, ttr: u32, millis: u64) -> u64 {
    let reply =
        producer.put(&format!("0 0 {ttr}"), millis.to_string().as_bytes()).expect("a reply");
    reply.strip_prefix("INSERTED ").and_then(|id| id.parse().ok()).expect(&reply)
}

/// The runs of so many workers, which stop when `load` returns or panics.
fn with_workers(agent: &Agent, tube: &str, workers: usize, load: impl FnOnce() + Send) -> Vec<Run> {
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let clients = (0..workers).map(|_| agent.client());
        let workers: Vec<_> =
            clients.map(|client| scope.spawn(move || work(client, tube, is_over))).collect();
        let loaded = scope.spawn(load).join();
        is_over.store(true, Ordering::Relaxed);
        loaded.expect("the producer is served");
        workers.into_iter().flat_map(|it| it.join().expect("the worker is served")).collect()
    })
}

fn work(mut client: Client, tube: &str, is_over: &AtomicBool) -> Vec<Run> {
    client.expect(&format!("watch {tube}"), "WATCHING 2");
    let mut runs = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let reply = client.ask("reserve-with-timeout 1").expect("a reply");
        let ["RESERVED", id, _, millis] = reply.split_whitespace().collect::<Vec<_>>()[..] else {
            assert_eq!(reply, "TIMED_OUT");
            continue;
        };
        let started = now();
        sleep(Duration::from_millis(millis.parse().expect("a number")));
        let ended = now();
        let is_deleted = client.ask(&format!("delete {id}")).expect("a reply") == "DELETED";
        runs.push(Run { job: id.parse().expect("a number"), started, ended, is_deleted });
    }
    runs
}
