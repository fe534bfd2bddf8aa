//! Members that are stopped with SIGSTOP, and continue. The simulation has more such cases.

use std::time::Duration;

use super::scene::{Keepers, lead};
use crate::support::{Client, Cluster, PATIENCE, alone, cluster_of, now};

/// It becomes the leader before the log says that it is heard again. So it has to write that itself.
#[test]
#[ignore = "long: .ci/run long"]
fn a_thawed_member_that_becomes_leader_serves_its_waiting_clients() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let frozen = cluster.follower_beside(leader);
    let third = 3 - leader - frozen;
    let mut waiting = park(&mut cluster, frozen, 1);
    let mut putter = cluster.client(third);
    cluster.freeze(frozen);
    // After this time the log says that the member is silent. It returns just before the leader writes that
    // it is heard again: the leader does not write about a member all the time.
    std::thread::sleep(Duration::from_millis(400));
    cluster.thaw(frozen);
    std::thread::sleep(Duration::from_millis(40));
    // The third member cannot win the election.
    cluster.freeze(third);
    cluster.kill(leader);
    std::thread::sleep(Duration::from_millis(400));
    cluster.thaw(third);
    cluster.wait_in_step_of(2);
    lead(&mut cluster, frozen);
    put(&mut putter, b"x");
    let reply = waiting.reply(Duration::from_secs(3)).unwrap_or_default();
    let reply = String::from_utf8_lossy(&reply);
    assert!(reply.ends_with("\r\nx\r\n"), "{reply:?}\n{}", cluster.logs());
}

/// A client of `member` whose reserve is the `place`-th that waits.
fn park(cluster: &mut Cluster, member: usize, place: usize) -> Client {
    let mut client = cluster.client(member);
    client.send(b"reserve\r\n").expect("the member serves");
    let mut control = cluster.client(member);
    let wanted = format!("\ncurrent-waiting: {place}\n");
    cluster.wait_for("a waiter in its place", PATIENCE, |_| {
        control.ask("stats").is_ok_and(|stats| stats.contains(&wanted))
    });
    client
}

fn put(client: &mut Client, body: &[u8]) {
    let put = client.put("0 0 1000", body).expect("the member serves");
    assert!(put.starts_with("INSERTED "), "{put}");
}

/// This happens when a machine is suspended.
#[test]
#[ignore = "long: .ci/run long"]
fn after_a_pause_of_all_members_connections_and_reservations_still_exist() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let keepers = Keepers::at(&cluster, &[0, 1, 2]);
    let mut putters: Vec<Client> = (0..3).map(|member| cluster.client(member)).collect();
    // This client would get a job that is ready again.
    let mut collector = cluster.client(0);
    for member in 0..3 {
        let watching = format!("WATCHING {}", member + 2);
        collector.expect(&format!("watch held-kept-{member}"), &watching);
    }
    collector.expect("ignore default", "WATCHING 3");
    collector.send(b"reserve\r\n").expect("the member serves");
    for putter in &mut putters {
        putter.expect("use unwatched", "USING unwatched");
    }
    (0..3).for_each(|member| cluster.freeze(member));
    // This is longer than the lease.
    std::thread::sleep(Duration::from_secs(4));
    (0..3).for_each(|member| cluster.thaw(member));
    let thawed = now();
    for (member, putter) in putters.iter_mut().enumerate() {
        put(putter, b"x");
        let after = now() - thawed;
        let logs = || cluster.logs();
        assert!(after < Duration::from_secs(3), "member {member}: {after:?}\n{}", logs());
    }
    // By then a member has reacted to the pause, if it does.
    cluster.wait_in_step();
    assert!(collector.is_silent_for(Duration::from_secs(3)), "{:?}", collector.unread());
    keepers.check(&cluster, 0);
}

/// The members of one host, or of one hypervisor, do not resume at exactly the same moment.
#[test]
#[ignore = "long: .ci/run long"]
fn a_leader_that_resumes_a_moment_after_its_followers_usually_stays() {
    const PAUSES: usize = 8;
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let mut elections = 0;
    for _ in 0..PAUSES {
        cluster.wait_in_step();
        std::thread::sleep(Duration::from_millis(500));
        let leader = cluster.leader();
        (0..3).for_each(|member| cluster.freeze(member));
        std::thread::sleep(Duration::from_millis(600));
        (0..3).filter(|member| *member != leader).for_each(|member| cluster.thaw(member));
        std::thread::sleep(Duration::from_millis(60));
        cluster.thaw(leader);
        std::thread::sleep(Duration::from_millis(300));
        elections += usize::from(cluster.leader() != leader);
    }
    // On a busy machine, the moment is sometimes longer.
    assert!(elections < PAUSES / 2, "{elections} elections\n{}", cluster.logs());
}
