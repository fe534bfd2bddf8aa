//! Early replies are visible at other members, and survive the loss of the leader that held their ops.

use std::time::Duration;

use super::habits::put;
use crate::support::{
    Client, Cluster, PATIENCE, Target, agent_before, alone, cluster_of, now, run_to_end,
    tube_command,
};

/// How long a read waits for the commit of an early op.
const READ_WAIT: Duration = Duration::from_millis(250);

/// Checks that a read has the expected text, or lacks it. Only a read that has used up its wait may be repeated.
#[track_caller]
fn observe(mut read: impl FnMut() -> String, text: &str, is_there: bool) {
    let deadline = now() + PATIENCE;
    loop {
        let (started, reply) = (now(), read());
        if reply.contains(text) == is_there {
            return;
        }
        assert!(now() - started >= READ_WAIT && now() < deadline, "{text:?}: {reply}");
    }
}

#[test]
fn other_members_and_operators_see_an_early_reply_at_once() {
    let _alone = alone();
    let cluster = cluster_of(3);
    for (writer, reader) in [(0, 1), (1, 2), (2, 0)] {
        let (mut worker, mut monitor) = (cluster.client(writer), cluster.client(reader));
        worker.expect_prefix("watch a", "WATCHING 2");
        observe(|| monitor.expect_prefix("stats-tube a", ""), "current-watching: 1\n", true);
        worker.expect_prefix("ignore a", "WATCHING 1");
        observe(|| monitor.expect_prefix("list-tubes", "OK "), "- a\n", false);
        worker.expect_prefix(&format!("use used{writer}"), "USING ");
        let list = || {
            run_to_end(&mut tube_command(&cluster.data(reader), &["list"])).expect("it ends").stdout
        };
        observe(list, &format!("used{writer}"), true);
    }
}

#[test]
fn a_tube_that_passes_between_members_keeps_its_pause_only_while_somebody_has_it() {
    let cluster = cluster_of(3);
    let [mut monitor, mut first, mut second] = [0, 1, 2].map(|member| cluster.client(member));
    first.expect_prefix("watch a", "WATCHING 2");
    monitor.expect_prefix("pause-tube a 600", "PAUSED");
    second.expect_prefix("watch a", "WATCHING 2");
    first.expect_prefix("ignore a", "WATCHING 1");
    assert!(monitor.expect_prefix("stats-tube a", "OK ").contains("\npause: 600\n"));
    second.expect_prefix("ignore a", "WATCHING 1");
    first.expect_prefix("watch a", "WATCHING 2");
    observe(|| monitor.expect_prefix("stats-tube a", ""), "\npause: 0\n", true);
}

#[test]
fn a_pause_survives_a_failover_while_its_tube_passes_between_members() {
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let [one, other] = [1, 2].map(|step| (leader + step) % 3);
    // The members resend their early ops in some order, so one of two opposite handovers would be reordered.
    let mut clients = Vec::new();
    for (tube, from, to) in [("a", one, other), ("b", other, one)] {
        let (mut first, mut second) = (cluster.client(from), cluster.client(to));
        first.expect_prefix(&format!("watch {tube}"), "WATCHING 2");
        second.expect_prefix(&format!("pause-tube {tube} 600"), "PAUSED");
        clients.push((tube, first, second));
    }
    for (tube, _, second) in &mut clients {
        second.expect_prefix(&format!("watch {tube}"), "WATCHING 2");
    }
    for (tube, first, _) in &mut clients {
        first.expect_prefix(&format!("ignore {tube}"), "WATCHING 1");
    }
    cluster.kill(leader);
    // Each put is committed behind the early ops of its member.
    clients.iter_mut().for_each(|(_, first, _)| drop(put(first)));
    for (tube, _, second) in &mut clients {
        let stats = second.expect_prefix(&format!("stats-tube {tube}"), "OK ");
        assert!(stats.contains("\npause: 600\n"), "{stats}");
    }
}

#[test]
fn sessions_keep_their_tubes_when_the_leader_is_killed_with_their_early_ops() {
    lose_early_ops(|cluster, leader| cluster.kill(leader));
}

#[test]
#[ignore = "long: .ci/run long"]
fn sessions_keep_their_tubes_when_the_leader_freezes_with_their_early_ops() {
    lose_early_ops(|cluster, leader| cluster.signal(leader, rustix::process::Signal::STOP));
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_session_that_opens_just_before_a_long_outage_puts_its_job_once() {
    let mut cluster = cluster_of(1);
    let program = Target::Beanpole.program().expect("the tests have built it");
    let agent = agent_before(&cluster).without_failing_fast(&program).expect("it starts");
    let mut client = agent.client();
    client.expect_prefix("use late", "USING ");
    cluster.freeze(0);
    client.send(b"put 0 0 60 1\r\nx\r\n").expect("it reads");
    // After half of the lease, the agent cannot rule out that the session has expired.
    assert!(client.is_silent_for(Duration::from_millis(5_100)));
    cluster.kill(0);
    cluster.restart(0);
    assert_eq!(client.reply_line().expect("a reply"), "INSERTED 1");
    assert!(client.expect_prefix("stats-tube late", "OK ").contains("\ntotal-jobs: 1\n"));
}

fn lose_early_ops(fail: impl FnOnce(&mut Cluster, usize)) {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let agent = agent_before(&cluster);
    let leader = cluster.leader();
    let follower = cluster.follower_beside(leader);
    // The opening of these sessions is committed, and that of the next ones is not.
    let mut clients: Vec<Client> = (0..6).map(|_| agent.client()).collect();
    clients.iter_mut().for_each(|client| drop(put(client)));
    clients.extend((0..6).map(|_| agent.client()));
    clients.push(cluster.client(follower));
    for (at, client) in clients.iter_mut().enumerate() {
        client.expect_prefix(&format!("use own{at}"), "USING ");
        client.expect_prefix(&format!("watch own{at}"), "WATCHING 2");
        client.expect_prefix("ignore default", "WATCHING 1");
    }
    fail(&mut cluster, leader);
    observe(|| clients[12].expect_prefix("stats-tube own12", ""), "OK ", true);
    for (at, client) in clients.iter_mut().enumerate() {
        let id = put(client);
        client.expect_prefix("reserve-with-timeout 0", &format!("RESERVED {id} "));
        let stats = client.expect_prefix(&format!("stats-tube own{at}"), "OK ");
        assert!(stats.contains("\ntotal-jobs: 1\n"), "{stats}");
    }
}
