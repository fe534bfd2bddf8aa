//! The application: web requests that each put one job, and workers that wait for them.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use beanpole_testbed::{Client, Random};

use super::{
    queue::{Queue, Role, TUBE},
    usage::{Counters, Usage},
};
use crate::common::{Fallible, clock::now};

const WORKERS: usize = 8;
/// Enough that a request almost never waits for an earlier one.
const PRODUCERS: usize = 8;
const BODY: [u8; 1024] = [b'x'; 1024];
/// Longer than any measurement, so that an idle worker sends nothing.
const JOB_WAIT_MAX: Duration = Duration::from_secs(3600);
/// After this pause, the last jobs are done, and the writes that they have deferred are not charged to the next load.
const SETTLING: Duration = Duration::from_millis(1500);

/// Workers, which end with their server.
pub(super) struct Workers {
    deleted: Arc<AtomicUsize>,
}

/// Jobs at random times. The times depend only on the seed, so each server of a round gets the same ones.
pub(super) struct Load {
    pub(super) rate: u32,
    pub(super) duration: Duration,
    pub(super) seed: u64,
}

/// The result of a load.
pub(super) struct Measurement {
    pub(super) processes: Vec<(Role, Usage)>,
    /// For each job, the time of connect, `use` and `put`.
    pub(super) latencies: Vec<Duration>,
}

impl Workers {
    pub(super) fn start(address: SocketAddr) -> Fallible<Self> {
        let deleted = Arc::new(AtomicUsize::new(0));
        for _ in 0..WORKERS {
            let (mut client, deleted) = (Client::to(address)?, Arc::clone(&deleted));
            client.expect(&format!("watch {TUBE}"), "WATCHING 2");
            client.expect("ignore default", "WATCHING 1");
            thread::spawn(move || work(client, &deleted));
        }
        Ok(Self { deleted })
    }
}

impl Load {
    pub(super) fn measure(&self, queue: &mut Queue, workers: &Workers) -> Fallible<Measurement> {
        let roles = queue.processes();
        let counters = roles.iter().map(|&(_, pid)| Counters::of(pid));
        let counters = counters.collect::<Fallible<Vec<_>>>()?;
        let latencies = self.produce(queue.address())?;
        let mut processes = Vec::new();
        for (&(role, _), counters) in roles.iter().zip(&counters) {
            processes.push((role, counters.usage_until_now()?));
        }
        thread::sleep(SETTLING);
        let deleted = workers.deleted.swap(0, Ordering::Relaxed);
        if deleted != latencies.len() {
            return Err(format!("{} jobs were put, and {deleted} deleted", latencies.len()).into());
        }
        if queue.processes() != roles {
            return Err("the leader has changed during a measurement".into());
        }
        Ok(Measurement { processes, latencies })
    }

    fn produce(&self, address: SocketAddr) -> io::Result<Vec<Duration>> {
        let (arrivals, began) = (self.arrivals(), now());
        let request = |&arrival: &Duration| {
            thread::sleep((began + arrival).saturating_duration_since(now()));
            put(address)
        };
        let share = &|producer: usize| -> Vec<_> {
            arrivals.iter().skip(producer).step_by(PRODUCERS).map(&request).collect()
        };
        thread::scope(|scope| {
            let producers: Vec<_> =
                (0..PRODUCERS).map(|producer| scope.spawn(move || share(producer))).collect();
            thread::sleep(self.duration);
            producers.into_iter().flat_map(|it| it.join().expect("each put is accepted")).collect()
        })
    }

    /// Sorted uniform times are a Poisson process with an exact number of jobs.
    fn arrivals(&self) -> Vec<Duration> {
        let (mut random, seconds) = (Random::new(self.seed), self.duration.as_secs());
        let arrival = |_| Duration::from_micros(random.within(0..seconds * 1_000_000));
        let mut arrivals: Vec<_> = (0..u64::from(self.rate) * seconds).map(arrival).collect();
        arrivals.sort();
        arrivals
    }
}

fn put(address: SocketAddr) -> io::Result<Duration> {
    let began = now();
    let mut client = Client::to(address)?;
    client.expect_prefix(&format!("use {TUBE}"), "USING");
    let reply = client.put("0 0 60", &BODY)?;
    if !reply.starts_with("INSERTED") {
        return Err(io::Error::other(format!("a put was answered with {reply}")));
    }
    Ok(now() - began)
}

fn work(mut client: Client, deleted: &AtomicUsize) {
    while client.send(b"reserve\r\n").is_ok()
        && let Some(reply) = client.reply(JOB_WAIT_MAX)
    {
        let reply = String::from_utf8_lossy(&reply);
        let id = reply.split(' ').nth(1).expect("a reserve returns a job");
        client.expect_prefix(&format!("stats-job {id}"), "OK");
        client.expect(&format!("delete {id}"), "DELETED");
        deleted.fetch_add(1, Ordering::Relaxed);
    }
}
