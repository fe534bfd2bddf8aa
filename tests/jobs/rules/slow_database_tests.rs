//! Outages in which the application's database was slow, replayed through an agent while the leader is killed.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::set;
use crate::monitoring::metrics::Prometheus;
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

/// A pool of four workers. Its loud shops have backlogs of jobs that take 1 to 3 s, and its quiet one has jobs of 50 ms.
struct Sale {
    pool: &'static str,
    loud: u64,
    /// Of the first loud shop.
    weight: u64,
    /// Between the puts of the quiet shop, which then needs just under half of its share.
    interval_millis: u64,
    has_hung_job: bool,
}

const SALES: [Sale; 6] = [
    Sale { pool: "four", loud: 4, weight: 1, interval_millis: 130, has_hung_job: false },
    Sale { pool: "eight", loud: 8, weight: 1, interval_millis: 230, has_hung_job: false },
    Sale { pool: "fifty", loud: 50, weight: 1, interval_millis: 1300, has_hung_job: false },
    Sale { pool: "hung", loud: 3, weight: 1, interval_millis: 140, has_hung_job: true },
    Sale { pool: "weights", loud: 8, weight: 3, interval_millis: 280, has_hung_job: false },
    // This quiet shop needs two thirds of its share.
    Sale { pool: "busy", loud: 4, weight: 1, interval_millis: 100, has_hung_job: false },
];

/// Long enough for each loud shop to have had a turn.
const SALE_WARM_UP: Duration = Duration::from_secs(30);
const SALE_LENGTH: Duration = Duration::from_secs(100);

impl Sale {
    fn check(&self, agent: &Agent) {
        let Self { pool, loud, weight, .. } = *self;
        let mut quiet = producer(agent, &format!("{pool}.quiet"));
        let mut stuck = agent.client();
        if self.has_hung_job {
            put(&mut quiet, 3600, 0);
            stuck.expect(&format!("watch {pool}"), "WATCHING 2");
            stuck.expect_prefix("reserve", "RESERVED");
        }
        let shops = self.fill(agent);
        let mut put_at = BTreeMap::new();
        let runs = with_workers(agent, pool, 4 - usize::from(self.has_hung_job), || {
            let (began, interval) = (now() + SALE_WARM_UP, self.interval_millis);
            for millis in (0..SALE_LENGTH.as_millis() as u64).step_by(interval as usize) {
                sleep((began + Duration::from_millis(millis)).saturating_duration_since(now()));
                let at = now();
                put_at.insert(put(&mut quiet, 60, 50), at);
            }
            sleep(Duration::from_secs(8));
        });
        let mut waits: Vec<_> =
            runs.iter().filter_map(|run| Some(run.started - *put_at.get(&run.job)?)).collect();
        waits.sort_unstable();
        assert_eq!(waits.len(), put_at.len(), "{pool}: the quiet shop has a backlog");
        let [median, p99, longest] = [50, 99, 100].map(|it| waits[(waits.len() - 1) * it / 100]);
        let row = format!("| {pool} | {median:.2?} | {p99:.2?} | {longest:.2?} |");
        writeln!(std::io::stderr(), "{row}").expect("stderr is open");
        assert!(median < Duration::from_millis(1500), "{pool}");
        let time = |is_first: bool| -> Duration {
            let own = runs
                .iter()
                .filter(|it| shops.get(&it.job).is_some_and(|it| (*it == 0) == is_first));
            own.map(|run| run.ended - run.started).sum()
        };
        let ratio = time(true).div_duration_f64(time(false)) * (loud - 1) as f64 / weight as f64;
        assert!((0.7..1.3).contains(&ratio), "{pool}: the first shop has {ratio:.2} of its share");
    }

    /// Gives each loud shop more jobs than it can run, and returns the shop of each job.
    fn fill(&self, agent: &Agent) -> BTreeMap<u64, u64> {
        let (mut random, mut shops) = (Random::new(self.loud), BTreeMap::new());
        for shop in 0..self.loud {
            let mut producer = producer(agent, &format!("{}.{shop}", self.pool));
            for _ in 0..500 * if shop == 0 { self.weight } else { 1 } / self.loud {
                shops.insert(put(&mut producer, 60, random.within(1_000..3_000)), shop);
            }
        }
        shops
    }
}

#[test]
#[ignore = "release: overload"]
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
#[ignore = "release: overload"]
fn the_slow_jobs_of_one_customer_do_not_delay_a_quiet_one() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    set(&cluster, "orders.*", &["pool=orders"]);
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
#[ignore = "release: overload"]
fn a_quiet_shop_keeps_up_during_a_sale_with_more_loud_shops_than_workers() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    for Sale { pool, weight, .. } in SALES {
        set(&cluster, &format!("{pool}.*"), &[&format!("pool={pool}")]);
        set(&cluster, &format!("{pool}.0"), &[&format!("weight={weight}")]);
    }
    let agent = agent_before(&cluster);
    println!("| Pool | Median wait of the quiet shop | p99 | Longest |");
    thread::scope(|scope| {
        for sale in &SALES {
            scope.spawn(|| sale.check(&agent));
        }
        sleep(SALE_WARM_UP + SALE_LENGTH / 4);
        let leader = cluster.leader();
        cluster.kill(leader);
    });
}

#[test]
#[ignore = "release: overload"]
fn a_host_that_dies_silently_loses_its_overdue_job_within_half_a_minute() {
    let mut cluster = cluster_of(3);
    set(&cluster, "default", &["overrun=1h", "max_failures=1"]);
    let (mut worker, mut other) = (cluster.client(1), cluster.client(2));
    let job = put(&mut worker, 2, 0);
    worker.expect_prefix("reserve", "RESERVED");
    cluster.freeze(1);
    let began = now();
    while !other.ask("reserve-with-timeout 2").unwrap().starts_with(&format!("RESERVED {job} ")) {
        assert!(now() - began < Duration::from_secs(30), "the job is still reserved");
    }
    assert!(now() - began > Duration::from_secs(14), "a short freeze has cost the job");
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
