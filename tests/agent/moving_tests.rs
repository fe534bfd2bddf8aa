//! Members are killed and frozen, one after the other. Libraries may notice a pause, but no error.

use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::support::{
    Cluster, Load, Traffic, Verdict, agent_before, alone, cluster_of, left_out, longest_gap, now,
    number_from_environment, slowest_write,
};

/// The longest latency of any command.
const PAUSE_MAX: Duration = Duration::from_millis(1_500);
/// How long clients work between two faults.
const BETWEEN: Duration = Duration::from_secs(2);

/// Calls `lose` and `regain` for each member in turn, while clients of an agent work.
fn lose_each(lose: impl Fn(&mut Cluster, usize), regain: impl Fn(&mut Cluster, usize)) {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let agent = agent_before(&cluster);
    let traffic = Traffic::start(&Load::on(vec![agent.address()]));
    traffic.wait_for_writes(200, Duration::from_secs(30)).expect("it works");
    let mut longest = Duration::ZERO;
    let passes = number_from_environment("BEANPOLE_PASSES").unwrap_or(1);
    let mut spans = Vec::new();
    for member in (0..3).cycle().take(3 * usize::try_from(passes).expect("a few")) {
        let from = traffic.now();
        lose(&mut cluster, member);
        thread::sleep(BETWEEN);
        regain(&mut cluster, member);
        cluster.wait_in_step();
        spans.push((member, from, traffic.now()));
        traffic.wait_for_writes(200, Duration::from_secs(30)).expect("it goes on");
    }
    let history = traffic.finish(agent.address()).expect("it gets empty");
    let verdict = Verdict::of(&history);
    assert!(verdict.is_clean(), "{verdict:?}\n{}", cluster.logs());
    for (member, from, to) in spans {
        let gap = longest_gap(&history, from, to);
        let slowest = slowest_write(&history, from, to);
        eprintln!("member {member} lost: a pause of {gap:?} for all, of {slowest:?} for one");
        longest = longest.max(gap).max(slowest);
    }
    assert!(longest < PAUSE_MAX, "a pause of {longest:?}");
}

#[test]
#[ignore = "long: .ci/run long"]
fn each_killed_member_causes_only_a_pause() {
    lose_each(Cluster::kill, Cluster::restart);
}

#[test]
#[ignore = "long: .ci/run long"]
fn each_frozen_member_causes_only_a_pause() {
    lose_each(Cluster::freeze, Cluster::thaw);
}

#[test]
#[ignore = "long: .ci/run long"]
fn each_restarted_member_causes_only_a_pause() {
    lose_each(
        |cluster, member| {
            cluster.terminate(member);
        },
        Cluster::restart,
    );
}

/// A follower serves on. If the agent had to find out by its pings that the old leader does not, it would wait 800 ms.
#[test]
#[ignore = "long: .ci/run long"]
fn only_a_leader_whose_disk_hangs_sends_the_agent_away() {
    let _alone = alone();
    for still_leads in [true, false] {
        let mut cluster = cluster_of(3);
        let agent = agent_before(&cluster);
        let (hung, mut worker, mut producer) = (cluster.leader(), agent.client(), agent.client());
        assert_eq!(producer.put("0 0 600", b"held").expect("a reply"), "INSERTED 1");
        let mut holder = agent.client();
        holder.expect("reserve", "RESERVED 1 4\r\nheld");
        worker.send(b"reserve\r\n").expect("it reads");
        if !still_leads {
            // Idle sessions stay where they are.
            let follower = cluster.follower_beside(hung);
            let to = cluster.id(follower);
            cluster.change(hung, &json!({"do": "transfer", "to": to})).expect("it hands over");
        }
        if let Err(why) = cluster.hang(hung) {
            return left_out(&format!("a disk that hangs: {why}"));
        }
        let (began, mut longest) = (now(), Duration::ZERO);
        for id in (2..).take_while(|_| now() < began + BETWEEN) {
            let sent = now();
            assert_eq!(
                producer.put("0 0 600", b"next").expect("a reply"),
                format!("INSERTED {id}")
            );
            assert_eq!(worker.reply_line().expect("a reply"), format!("RESERVED {id} 4\r\nnext"));
            worker.expect(&format!("delete {id}"), "DELETED");
            worker.send(b"reserve\r\n").expect("it reads");
            longest = longest.max(now() - sent);
        }
        let log = agent.log();
        eprintln!(
            "the slowest job took {longest:?}; the hung member was the leader: {still_leads}"
        );
        assert_eq!(
            log.contains("failing over its sessions: the member closed"),
            still_leads,
            "{log}"
        );
        assert!(longest < Duration::from_millis(750), "{longest:?}\n{log}\n{}", cluster.logs());
        holder.expect("touch 1", "TOUCHED");
    }
}

#[test]
fn a_reserved_job_and_a_waiting_reserve_survive_their_member() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let agent = agent_before(&cluster);
    let mut worker = agent.client();
    assert_eq!(worker.ask("use jobs").expect("a reply"), "USING jobs");
    assert_eq!(worker.put("0 0 600", b"held").expect("a reply"), "INSERTED 1");
    assert_eq!(worker.ask("watch jobs").expect("a reply"), "WATCHING 2");
    assert_eq!(worker.ask("ignore default").expect("a reply"), "WATCHING 1");
    assert_eq!(worker.ask("reserve").expect("a reply"), "RESERVED 1 4\r\nheld");
    worker.send(b"reserve\r\n").expect("it reads");
    for member in 0..3 {
        cluster.kill(member);
        thread::sleep(Duration::from_millis(500));
        cluster.restart(member);
        cluster.wait_in_step();
    }
    let mut producer = agent.client();
    assert_eq!(producer.ask("use jobs").expect("a reply"), "USING jobs");
    let began = now();
    assert_eq!(producer.put("0 0 600", b"next").expect("a reply"), "INSERTED 2");
    assert_eq!(worker.reply_line().expect("a reply"), "RESERVED 2 4\r\nnext");
    assert!(now() - began < Duration::from_secs(5));
    for command in ["touch 1", "bury 2 0", "release 1 0 0", "list-tube-used"] {
        let expected = match command {
            "touch 1" => "TOUCHED",
            "bury 2 0" => "BURIED",
            "release 1 0 0" => "RELEASED",
            _ => "USING jobs",
        };
        assert_eq!(worker.ask(command).expect("a reply"), expected, "to {command}");
    }
}
