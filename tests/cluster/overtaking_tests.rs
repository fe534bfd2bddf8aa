//! Reads at followers, under load and with changes of leader. A read must see all earlier writes of its own
//! connection, and all writes of others that were acknowledged before.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use super::scene::{lead, next, under_load};
use crate::support::{Client, Cluster, Load, alone, cluster_of, now};

const PAIRS: usize = 6;
/// The least number of turns of all pairs together.
const TURNS: usize = 2000;
const LEAD_CHANGES_AFTER: Duration = Duration::from_secs(1);
/// The least number of changes of leader meanwhile.
const CHANGES_MIN: usize = 2;
const RACE_LIMIT: Duration = Duration::from_secs(120);

/// Runs [`TURNS`] turns with [`PAIRS`] pairs of clients, each in its own thread, under load and with a change
/// of leader every second.
fn race(turn: impl Fn(&mut Pair) + Sync) {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let mut pairs: Vec<Pair> = (0..PAIRS).map(|number| Pair::at(&cluster, number)).collect();
    let mut load = Load::on((0..3).map(|member| cluster.address(member)).collect());
    load.connections = 4;
    under_load(&mut cluster, &load, |cluster, _| {
        let (turns, changes) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let deadline = now() + RACE_LIMIT;
        let take_turns = |pair: &mut Pair| {
            while turns.fetch_add(1, Ordering::Relaxed) < TURNS
                || changes.load(Ordering::Relaxed) < CHANGES_MIN
            {
                assert!(now() < deadline, "{turns:?} turns and {changes:?} changes of leader");
                turn(pair);
            }
        };
        thread::scope(|scope| {
            let take_turns = &take_turns;
            let pairs = pairs.iter_mut();
            let threads: Vec<_> = pairs.map(|pair| scope.spawn(move || take_turns(pair))).collect();
            let mut changed = now();
            while threads.iter().any(|thread| !thread.is_finished()) {
                if now() - changed >= LEAD_CHANGES_AFTER {
                    let to = (cluster.leader() + 1) % 3;
                    lead(cluster, to);
                    changes.fetch_add(1, Ordering::Relaxed);
                    changed = now();
                }
                thread::sleep(Duration::from_millis(10));
            }
        });
    });
}

/// Two clients at different members, with a tube of their own.
struct Pair {
    tube: String,
    one: Client,
    other: Client,
}

impl Pair {
    fn at(cluster: &Cluster, number: usize) -> Self {
        let tube = format!("pair-{number}");
        let [mut one, mut other] =
            [number, number + 1 + number % 2].map(|place| cluster.client(place % 3));
        for client in [&mut one, &mut other] {
            client.expect(&format!("use {tube}"), &format!("USING {tube}"));
            client.expect(&format!("watch {tube}"), "WATCHING 2");
        }
        Self { tube, one, other }
    }
}

/// The id in the reply to a put.
fn inserted(reply: &str) -> &str {
    reply.strip_prefix("INSERTED ").unwrap_or_else(|| panic!("a put is answered {reply}"))
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_read_sees_earlier_writes_of_its_connection() {
    race(|pair| {
        let Pair { tube, one, .. } = pair;
        let put = "put 7 0 1000 4\r\nbody\r\n";
        let reads = format!("peek-ready\r\nstats-tube {tube}\r\n");
        one.send(format!("{put}{reads}reserve\r\npeek-ready\r\n").as_bytes()).expect("it serves");
        let reply = next(one);
        let id = inserted(&reply);
        assert_eq!(next(one), format!("FOUND {id} 4\r\nbody"), "behind its put");
        let stats = next(one);
        assert!(stats.contains("\ncurrent-jobs-ready: 1\n"), "behind its put: {stats}");
        assert_eq!(next(one), format!("RESERVED {id} 4\r\nbody"));
        assert_eq!(next(one), "NOT_FOUND", "behind its reserve");
        let reads = format!("stats-job {id}\r\npeek {id}\r\n");
        let commands =
            format!("{reads}bury {id} 9\r\n{reads}delete {id}\r\n{reads}peek-buried\r\n");
        one.send(commands.as_bytes()).expect("it serves");
        for state in ["reserved", "buried"] {
            let stats = next(one);
            assert!(stats.contains(&format!("\nstate: {state}\n")), "{state}: {stats}");
            assert_eq!(next(one), format!("FOUND {id} 4\r\nbody"), "{state}");
            let reply = if state == "reserved" { "BURIED" } else { "DELETED" };
            assert_eq!(next(one), reply);
        }
        for read in ["stats-job", "peek", "peek-buried"] {
            assert_eq!(next(one), "NOT_FOUND", "{read} behind its delete");
        }
    });
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_client_of_another_member_sees_at_once_what_was_acknowledged() {
    race(|pair| {
        let Pair { one, other, .. } = pair;
        let reply = one.put("7 0 1000", b"body").expect("it serves");
        let id = inserted(&reply);
        other.expect(&format!("peek {id}"), &format!("FOUND {id} 4\r\nbody"));
        other.expect(&format!("delete {id}"), "DELETED");
        one.expect(&format!("peek {id}"), "NOT_FOUND");
    });
}
