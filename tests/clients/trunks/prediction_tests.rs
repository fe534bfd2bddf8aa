//! Commands that a client sends before the member has confirmed their session or their tubes.

use super::frames::{Trunk, token};
use crate::support::{Cluster, PATIENCE, agent_before, cluster_of};

const OPEN_IN_EPOCH: u64 = 1 << 63;
const PUT: &str = "put 0 0 60 1\r\nx";

fn trunk_to(cluster: &Cluster) -> Trunk {
    Trunk::over(cluster.client(0))
}

/// Resumes a session that does not exist, as a client does whose opening was lost.
fn end_epoch(trunk: &mut Trunk) {
    trunk.send(&format!("resume 9 {} 10000 0\r\n", token(9)));
    assert_eq!(trunk.frame(), "lapsed 9");
}

#[test]
fn commands_behind_an_opening_of_an_old_epoch_wait_for_their_repetition() {
    let cluster = cluster_of(1);
    let mut trunk = trunk_to(&cluster);
    end_epoch(&mut trunk);
    trunk.send(&format!("resume 1 {} 10000 {OPEN_IN_EPOCH}\r\n", token(1)));
    (1..=2).for_each(|number| trunk.ask_behind((1, number), 0, PUT));
    assert_eq!([trunk.frame(), trunk.frame()], ["opened 1", "later 1 1 0"]);
    cluster.client(0).expect("peek-ready", "NOT_FOUND");
    trunk.ask(1, 1, PUT);
    assert_eq!(trunk.frame(), "re 1 1 INSERTED 1|");
}

#[test]
fn a_wrong_prediction_drops_the_commands_behind_it() {
    let cluster = cluster_of(1);
    cluster.client(0).expect(PUT, "INSERTED 1");
    let mut trunk = trunk_to(&cluster);
    trunk.open(1, 1);
    trunk.ask(1, 1, "predicted WATCHING 1\r\nignore default");
    trunk.ask_behind((1, 2), 0, "reserve");
    assert_eq!(trunk.frame(), "later 1 1 0");
    trunk.ask(1, 1, "ignore default");
    assert_eq!(trunk.frame(), "re 1 1 NOT_IGNORED|");
    cluster.client(0).expect_prefix("peek-ready", "FOUND 1 ");
}

/// The agent's own `USING` provokes a reset, while the member postpones the put.
#[test]
fn a_library_that_closes_without_reading_still_puts_its_job() {
    let cluster = cluster_of(1);
    let agent = agent_before(&cluster);
    let (mut trunk, mut worker) = (trunk_to(&cluster), cluster.client(0));
    worker.expect("watch mail", "WATCHING 2");
    agent.client().expect("peek-ready", "NOT_FOUND");
    for job in 1..=10 {
        end_epoch(&mut trunk);
        agent.client().send(format!("use mail\r\n{PUT}\r\n").as_bytes()).expect("it reads");
        worker.expect_prefix("reserve-with-timeout 10", &format!("RESERVED {job} "));
    }
}

#[test]
fn a_producer_leaves_a_draining_leader() {
    let mut cluster = cluster_of(3);
    let (agent, leader) = (agent_before(&cluster), cluster.leader());
    let mut producer = agent.client();
    let mut puts_until = |cluster: &mut Cluster, wanted: &str| {
        cluster.wait_for(wanted, PATIENCE, |_| producer.expect_prefix(PUT, "").starts_with(wanted));
    };
    puts_until(&mut cluster, "INSERTED 5");
    cluster.signal(leader, rustix::process::Signal::USR1);
    cluster.wait_for("drain mode", PATIENCE, |it| {
        it.client(leader).expect_prefix(PUT, "") == "DRAINING"
    });
    puts_until(&mut cluster, "INSERTED ");
}

#[test]
fn idle_producers_leave_a_draining_leader_before_their_next_put() {
    let mut cluster = cluster_of(3);
    let (agent, leader) = (agent_before(&cluster), cluster.leader());
    let mut producers: Vec<_> = (0..20).map(|_| agent.client()).collect();
    for _ in 0..3 {
        producers.iter_mut().for_each(|it| drop(it.expect_prefix(PUT, "INSERTED ")));
    }
    cluster.signal(leader, rustix::process::Signal::USR1);
    cluster.wait_for("drain mode", PATIENCE, |it| {
        it.client(leader).expect_prefix(PUT, "") == "DRAINING"
    });
    // Any command moves a session, so each is asked only once.
    assert!(producers.iter_mut().any(|producer| {
        std::thread::sleep(PATIENCE / 20);
        producer.expect_prefix(PUT, "").starts_with("INSERTED ")
    }));
}
