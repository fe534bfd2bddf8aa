//! What happens to servers is no failure of a job.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::{buried, set};
use crate::support::{Client, Cluster, PATIENCE, agent_before, cluster_of};

/// How long a job takes, and how long a worker waits before it connects again.
const PAUSE: Duration = Duration::from_millis(20);

/// What the workers share.
#[derive(Default)]
struct Crew {
    done: AtomicU64,
    is_stopped: AtomicBool,
}

impl Crew {
    /// Puts jobs and does them. It holds one most of the time, and never leaves with it.
    fn work(&self, address: SocketAddr) -> io::Result<()> {
        let mut client = Client::to(address)?;
        while !self.is_stopped.load(Ordering::Relaxed) {
            client.put("0 0 600", b"job")?;
            if let Some(id) = client.ask("reserve-with-timeout 1")?.split(' ').nth(1) {
                thread::sleep(PAUSE);
                client.ask(&format!("delete {id}"))?;
                self.done.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    fn wait_for_work(&self, cluster: &mut Cluster) {
        let goal = self.done.load(Ordering::Relaxed) + 100;
        cluster.wait_for("jobs to be done", PATIENCE, |_| self.done.load(Ordering::Relaxed) > goal);
    }
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_rolling_restart_and_a_lost_majority_under_load_bury_nothing() {
    let mut cluster = cluster_of(3);
    set(&cluster, "*", &["max_failures=1"]);
    let (agent, crew) = (agent_before(&cluster), Arc::new(Crew::default()));
    let addresses = (0..3).map(|member| cluster.address(member)).chain([agent.address()]);
    let start = |address| {
        let crew = Arc::clone(&crew);
        thread::spawn(move || {
            while crew.work(address).is_err() && !crew.is_stopped.load(Ordering::Relaxed) {
                thread::sleep(PAUSE);
            }
        })
    };
    let workers: Vec<_> = addresses.flat_map(|address| [address; 3]).map(start).collect();
    for member in 0..3 {
        crew.wait_for_work(&mut cluster);
        cluster.terminate(member);
        crew.wait_for_work(&mut cluster);
        cluster.restart(member);
        assert_eq!(cluster.client(member).ask("use default").expect("a reply"), "USING default");
    }
    let mut idle = cluster.client(0);
    idle.ask("use default").expect("a reply");
    (1..3).for_each(|member| cluster.kill(member));
    assert!(idle.is_closed_within(PATIENCE), "a member without a majority closes its clients");
    (1..3).for_each(|member| cluster.restart(member));
    crew.wait_for_work(&mut cluster);
    crew.is_stopped.store(true, Ordering::Relaxed);
    workers.into_iter().for_each(|worker| worker.join().expect("it does not panic"));
    cluster.wait_in_step();
    buried(&mut cluster, 0);
}

#[test]
#[ignore = "long: .ci/run long"]
fn an_outage_longer_than_the_time_to_run_buries_nothing() {
    let mut cluster = cluster_of(1);
    set(&cluster, "*", &["max_failures=1"]);
    let mut worker = cluster.client(0);
    assert_eq!(worker.put("0 0 3", b"job").expect("a reply"), "INSERTED 1");
    assert!(worker.ask("reserve-job 1").expect("a reply").starts_with("RESERVED"));
    cluster.kill(0);
    thread::sleep(Duration::from_secs(4));
    cluster.restart(0);
    let stats = cluster.client(0).ask("stats-job 1").expect("a reply");
    assert!(stats.contains("state: ready\n"), "{stats}");
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_leader_without_a_majority_for_longer_than_the_time_to_run_buries_nothing() {
    let mut cluster = cluster_of(3);
    set(&cluster, "*", &["max_failures=1"]);
    let leader = cluster.leader();
    let others = [1, 2].map(|next| (leader + next) % 3);
    let mut worker = cluster.client(leader);
    assert_eq!(worker.put("0 0 3", b"job").expect("a reply"), "INSERTED 1");
    assert!(worker.ask("reserve-job 1").expect("a reply").starts_with("RESERVED"));
    others.iter().for_each(|member| cluster.signal(*member, Signal::STOP));
    thread::sleep(Duration::from_secs(5));
    others.iter().for_each(|member| cluster.signal(*member, Signal::CONT));
    cluster.wait_for("the job to be ready", PATIENCE, |it| {
        it.client(leader).ask("stats-job 1").is_ok_and(|stats| stats.contains("state: ready\n"))
    });
}
