//! A producer and a worker behind an agent, which note what they have had to bear.

use std::thread;
use std::time::Duration;

use crate::support::{
    Agent, Client, Cluster, ClusterOptions, cluster_options, now, number_from_environment,
};

/// One job in so many is larger than a packet.
const LARGE_ONCE_IN: u32 = 10;
const REST: Duration = Duration::from_millis(100);

/// How long a fault lasts.
pub(super) fn fault_time() -> Duration {
    Duration::from_secs(number_from_environment("BEANPOLE_SECONDS").unwrap_or(300))
}

/// Three members with the product's own defaults.
pub(super) fn default_options() -> ClusterOptions {
    ClusterOptions { segment_size: None, ..cluster_options() }
}

/// The current term, as a member that is known to be well sees it.
pub(super) fn term(cluster: &Cluster, member: usize) -> u64 {
    cluster.status(member).expect("it answers").term
}

pub(super) struct Shop {
    producer: Client,
    worker: Client,
    jobs: u32,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) jobs: u32,
    pub(super) refused_puts: u32,
    /// The longest time from the start of a put until one is accepted.
    pub(super) longest_put: Duration,
}

impl Shop {
    pub(super) fn open(agent: &Agent) -> Self {
        let mut shop = Self { producer: agent.client(), worker: agent.client(), jobs: 0 };
        assert_eq!(shop.work(Duration::ZERO).refused_puts, 0);
        shop
    }

    /// Passes jobs one by one for `time`, and at least one. A refused put is repeated.
    #[track_caller]
    pub(super) fn work(&mut self, time: Duration) -> Tally {
        let (end, mut tally) = (now() + time, Tally::default());
        while tally.jobs == 0 || now() < end {
            self.jobs += 1;
            let body = "x".repeat(if self.jobs.is_multiple_of(LARGE_ONCE_IN) { 3_000 } else { 10 });
            let began = now();
            let id = loop {
                let reply =
                    self.producer.put("0 0 600", body.as_bytes()).expect("the agent answers");
                match reply.strip_prefix("INSERTED ") {
                    Some(id) => break id.to_owned(),
                    None => tally.refused_puts += 1,
                }
                assert!(now() - began < Duration::from_secs(60), "a put still gets {reply}");
                thread::sleep(REST);
            };
            tally.longest_put = tally.longest_put.max(now() - began);
            // A put that was refused while it was in doubt may have made a job too.
            while self.finish_next_job() != id {
                assert!(tally.refused_puts > 0, "the worker has got another job than {id}");
            }
            tally.jobs += 1;
            thread::sleep(REST);
        }
        tally
    }

    #[track_caller]
    fn finish_next_job(&mut self) -> String {
        let reply = self.worker.expect_prefix("reserve", "RESERVED ");
        let id = reply.split(' ').nth(1).expect("it has an id");
        self.worker.expect(&format!("delete {id}"), "DELETED");
        id.to_owned()
    }
}
