//! A keyed put waits at a process that is away, its client repeats it elsewhere, and the cluster forgets the key.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use crate::support::{
    Client, Cluster, ClusterOptions, PATIENCE, agent_before_one, alone, cluster_options, left_out,
    now, wait_until,
};

/// How many keys the cluster remembers.
const KEYS_MAX: usize = 32_768;

/// How long the processes are away at least. A fast machine makes the cluster forget the keys much sooner.
const ABSENCE: Duration = Duration::from_secs(6);

/// How many puts are sent at once.
const BATCH: usize = 128;

#[test]
#[ignore = "release: long"]
fn a_put_that_has_waited_until_its_key_is_forgotten_makes_no_second_job() {
    let _alone = alone();
    // With small segments, the members would catch up from a snapshot, which drops all their commands.
    let options =
        ClusterOptions { members: 5, has_cables: true, segment_size: None, ..cluster_options() };
    let mut cluster = match Cluster::start_with(options) {
        Ok(cluster) => cluster,
        Err(why) => return left_out(&format!("a member that is cut off: {why}")),
    };
    let leader = cluster.leader();
    let [frozen, cut] = [1, 2].map(|step| (leader + step) % 5);
    let agent = agent_before_one(&cluster, leader);
    let mut late = vec![cluster.client(frozen), cluster.client(cut), agent.client()];
    late.iter_mut().for_each(|client| client.expect("use default", "USING default"));
    let mut once_keyed = agent.client();
    put_all(&mut once_keyed, &keyed_put("earlier", "earlier"), 1);
    // A member counts as present only after a moment.
    sleep(Duration::from_secs(1));
    cluster.freeze(frozen);
    agent.signal(Signal::STOP);
    cluster.isolate(cut);
    let return_at = now() + ABSENCE;
    late.extend([cluster.try_client(frozen).expect("its kernel accepts"), agent.client()]);
    let places = ["socket", "outbox", "agent-socket", "accept-queue", "agent-accept-queue"];
    let mut other = cluster.client(leader);
    for (place, mut client) in places.into_iter().zip(late) {
        client.send(keyed_put(place, place).as_bytes()).expect("it is connected");
        put_all(&mut other, &keyed_put(place, place), 1);
    }
    // These are not repeated, and have no key.
    for mut client in [cluster.try_client(frozen).expect("its kernel accepts"), once_keyed] {
        client.send(b"put 0 0 60 5\r\nplain\r\n").expect("it is connected");
    }
    other.expect("use others", "USING others");
    for batch in 0..KEYS_MAX / BATCH {
        let puts: String = (0..BATCH).map(|it| keyed_put(&format!("{batch}-{it}"), "x")).collect();
        put_all(&mut other, &puts, BATCH);
    }

    sleep(return_at.saturating_duration_since(now()));
    cluster.thaw(frozen);
    agent.signal(Signal::CONT);
    cluster.heal();
    cluster.wait_in_step();
    for mut client in [cluster.client(frozen), cluster.client(cut), agent.client()] {
        // Its op follows those that have waited.
        client.expect("delete 0", "NOT_FOUND");
    }
    sleep(Duration::from_secs(3));
    // In ordinary operation, a client need not wait for its reply.
    for (key, mut client) in [("member", cluster.client(frozen)), ("agent", agent.client())] {
        client.send(keyed_put(key, "unread").as_bytes()).expect("it is connected");
    }
    let mut expected = [&places[..], &["earlier", "plain", "plain", "unread", "unread"]].concat();
    let mut bodies = Vec::new();
    wait_until("no job is left", PATIENCE, || {
        let reply = other.ask("reserve-with-timeout 2").expect("a reply");
        bodies.extend(reply.split_once("\r\n").map(|(_, body)| body.to_owned()));
        reply == "TIMED_OUT"
    });
    expected.sort_unstable();
    bodies.sort_unstable();
    assert_eq!(bodies, expected);
}

fn keyed_put(key: &str, body: &str) -> String {
    format!("key {key}\r\nput 0 0 60 {}\r\n{body}\r\n", body.len())
}

fn put_all(client: &mut Client, puts: &str, count: usize) {
    client.send(puts.as_bytes()).expect("it is connected");
    for _ in 0..count {
        assert_eq!(client.reply_line().expect("a reply"), "KEYED");
        let reply = client.reply_line().expect("a reply");
        assert!(reply.starts_with("INSERTED "), "{reply}");
    }
}
