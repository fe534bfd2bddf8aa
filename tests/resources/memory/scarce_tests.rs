//! A host has much less memory left than the budget, and clients ask for more than that at once.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use crate::support::{
    Client, Cluster, ClusterOptions, MemoryGroup, PATIENCE, agent_before_one, alone,
    cluster_options, left_out,
};

/// What is left of a host with 2.5 GiB, whose default budget is a quarter of that.
const LEFT_BYTES: u64 = 190 << 20;
const BUDGET: &str = "640M";

/// What is left for an agent.
const AGENT_BYTES: u64 = 64 << 20;

const SMALL: usize = 60_000;
const LARGE: usize = 8_000_000;

/// How long clients neither read nor finish their puts. It is shorter than the time after which they are disconnected.
const SLOWNESS: Duration = Duration::from_secs(2);

/// So many clients, each of which pipelines so many commands for jobs of this size.
#[derive(Clone, Copy, Debug)]
struct Crowd {
    clients: usize,
    depth: usize,
    size: usize,
}

fn group(bytes: u64) -> Option<MemoryGroup> {
    let group = MemoryGroup::create(bytes);
    group.inspect_err(|why| left_out(&format!("a memory control group: {why}"))).ok()
}

fn start(memory_limit: Option<u64>, size: usize) -> Cluster {
    let flags = ["--memory", BUDGET, "-z", &size.to_string()].map(str::to_owned).to_vec();
    let options = ClusterOptions { members: 1, flags, memory_limit, ..cluster_options() };
    Cluster::start_with(options).expect("it starts")
}

impl Crowd {
    /// Runs `work` for each client in a thread of its own.
    fn each<T: Send>(self, work: impl Fn() -> T + Sync) -> Vec<T> {
        thread::scope(|scope| {
            let spawn = |_| thread::Builder::new().stack_size(128 << 10).spawn_scoped(scope, &work);
            let threads: Vec<_> = (0..self.clients).map(spawn).collect();
            threads.into_iter().map(|it| it.expect("a thread").join().expect("no panic")).collect()
        })
    }

    /// Each client begins a put, and finishes it later. All must be accepted.
    fn put(self, connect: impl Fn() -> Client + Sync) {
        let put = format!("put 0 0 600 {}\r\n{}\r\n", self.size, "x".repeat(self.size));
        let (most, rest) = put.as_bytes().split_at(put.len() - 10);
        self.each(|| {
            let mut client = connect();
            client.send(most).expect("the put is read");
            thread::sleep(SLOWNESS / 10);
            client.send(rest).expect("the put is read");
            assert!(client.reply(PATIENCE * 12).expect("answered").starts_with(b"INSERTED "));
        });
    }

    /// Each client asks for its jobs, and reads them later. Returns the clients, which still hold them.
    fn reserve(self, connect: impl Fn() -> Client + Sync) -> Vec<Client> {
        let attempt = || {
            let mut client = connect();
            client.send("reserve\r\n".repeat(self.depth).as_bytes()).expect("it is read");
            thread::sleep(SLOWNESS);
            let mut ids = Vec::new();
            for _ in 0..self.depth {
                let Some(reply) = client.reply(PATIENCE * 12) else {
                    assert!(ids.is_empty(), "a worker has lost its jobs");
                    return None;
                };
                assert!(reply.starts_with(b"RESERVED ") && reply.len() > self.size);
                ids.extend(reply.split(|byte| *byte == b' ').nth(1).map(<[u8]>::to_vec));
            }
            Some((client, ids))
        };
        // A connection that has had no job may be closed.
        let (clients, ids): (Vec<_>, Vec<_>) =
            self.each(|| attempt().or_else(attempt).expect("it gets its jobs")).into_iter().unzip();
        assert_eq!(BTreeSet::from_iter(ids.concat()).len(), self.clients * self.depth, "{self:?}");
        clients
    }

    /// Puts the jobs that the clients will reserve.
    fn fill(self, mut client: Client) {
        let body = vec![b'x'; self.size];
        for _ in 0..self.clients * self.depth {
            assert!(client.put("0 0 600", &body).expect("answered").starts_with("INSERTED "));
        }
    }

    /// After the kill, the workers wait before the jobs of their old sessions are released.
    fn works_on_a_scarce_host(self) {
        let Some(_) = group(LEFT_BYTES) else { return };
        let _alone = alone();
        let mut cluster = start(Some(LEFT_BYTES), self.size);
        match self.depth {
            1 => self.put(|| cluster.client(0)),
            _ => self.fill(cluster.client(0)),
        }
        let holders = self.reserve(|| cluster.client(0));
        cluster.kill(0);
        drop(holders);
        cluster.restart(0);
        self.reserve(|| cluster.client(0));
        assert_eq!(cluster.memory_group(0).expect("it has one").oom_kills(), 0);
    }
}

#[test]
#[ignore = "release: variants"]
fn workers_that_pipeline_and_read_slowly_get_slower_replies() {
    Crowd { clients: 100, depth: 40, size: SMALL }.works_on_a_scarce_host();
}

#[test]
#[ignore = "release: variants"]
fn thousands_of_connections_take_turns() {
    Crowd { clients: 4000, depth: 1, size: SMALL }.works_on_a_scarce_host();
}

#[test]
#[ignore = "release: variants"]
fn large_jobs_take_turns() {
    Crowd { clients: 40, depth: 1, size: LARGE }.works_on_a_scarce_host();
}

#[test]
#[ignore = "release: variants"]
fn clients_that_stop_reading_or_sending_do_not_block_a_worker() {
    let Some(_) = group(LEFT_BYTES) else { return };
    let _alone = alone();
    let cluster = start(Some(LEFT_BYTES), 2 * LARGE);
    let mut worker = cluster.client(0);
    assert_eq!(worker.put("0 3600 60", &vec![b'x'; 2 * LARGE]).unwrap(), "INSERTED 1");
    assert_eq!(worker.put("0 0 60", b"small").unwrap(), "INSERTED 2");
    let half_put = format!("put 0 0 60 {}\r\n{}", 2 * LARGE, "x".repeat(SMALL));
    let _stalled = ["peek 1\r\n", "peek 1\r\n", &half_put, "peek 1\r\n"].map(|input| {
        let mut client = cluster.client(0);
        client.send(input.as_bytes()).unwrap();
        client
    });
    thread::sleep(SLOWNESS);
    worker.expect("reserve-with-timeout 0", "RESERVED 2 5\r\nsmall");
}

#[test]
#[ignore = "release: variants"]
fn a_start_with_large_jobs_leaves_room_for_their_copies() {
    const SIZE: usize = 20_000_000;
    let Some(_) = group(LEFT_BYTES) else { return };
    let _alone = alone();
    let mut cluster = start(Some(300 << 20), SIZE);
    Crowd { clients: 1, depth: 15, size: SIZE }.fill(cluster.client(0));
    cluster.kill(0);
    cluster.restart(0);
    cluster.client(0).expect_prefix("peek 15", "FOUND 15 20000000");
    assert_eq!(cluster.memory_group(0).expect("it has one").oom_kills(), 0);
}

#[test]
#[ignore = "release: variants"]
fn the_clients_of_an_agent_take_turns() {
    let Some(group) = group(AGENT_BYTES) else { return };
    let _alone = alone();
    let (workers, producers) = (
        Crowd { clients: 20, depth: 30, size: 500_000 },
        Crowd { clients: 20, depth: 1, size: LARGE },
    );
    let cluster = start(None, LARGE);
    let agent = agent_before_one(&cluster, 0);
    std::fs::write(group.path().join("cgroup.procs"), agent.pid().to_string()).expect("it moves");
    workers.fill(cluster.client(0));
    let _holders = workers.reserve(|| agent.client());
    producers.put(|| agent.client());
    assert_eq!(group.oom_kills(), 0);
}
