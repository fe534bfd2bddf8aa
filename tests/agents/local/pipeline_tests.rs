//! Random pipelined commands get the same replies through an agent as from beanstalkd, while leaders are killed.

use std::thread::{scope, sleep};
use std::time::Duration;

use crate::support::{
    Client, Random, Server, Target, agent_before, cluster_of, number_from_environment,
};

/// Commands name one of the newest jobs, so that they often concern the same one.
const RECENT_JOBS: u64 = 6;

/// Commands whose replies do not depend on time. `jobs` counts the puts.
fn commands(random: &mut Random, jobs: &mut u64) -> Vec<String> {
    let mut all = Vec::new();
    for _ in 0..4 + random.within(0..40) {
        let (job, priority) =
            (jobs.saturating_sub(random.within(0..RECENT_JOBS)), random.within(0..3));
        let tube = ["default", "a", "b"][random.within(0..3) as usize];
        let choice = random.within(0..20);
        all.extend((choice < 8).then(|| format!("reserve-job {job}")));
        all.push(match choice {
            0..=2 => format!("bury {job} {priority}"),
            3..=5 | 8 => format!("release {job} {priority} 0"),
            6 | 9 => format!("delete {job}"),
            7 => format!("touch {job}"),
            10 | 11 => {
                *jobs += 1;
                format!("put {priority} 0 3600 1\r\nx")
            }
            12 | 13 => "reserve-with-timeout 0".to_owned(),
            14 => format!("kick-job {job}"),
            15 => "kick 2".to_owned(),
            16 => format!("use {tube}"),
            17 => format!("watch {tube}"),
            18 => format!("ignore {tube}"),
            _ => ["peek-ready", "peek-buried", "list-tube-used"][priority as usize].to_owned(),
        });
    }
    all
}

fn replies(client: &mut Client, commands: &[String]) -> Vec<String> {
    client.send(format!("{}\r\n", commands.join("\r\n")).as_bytes()).expect("it reads");
    commands.iter().map(|it| format!("{it}: {}", client.reply_line().expect("a reply"))).collect()
}

#[test]
fn pipelined_commands_run_once_and_in_order_while_leaders_are_killed() {
    let Some(_) = Target::Beanstalkd.program() else { return };
    let (mut oracle, mut cluster) = (Server::with_flags(Target::Beanstalkd, &[]), cluster_of(3));
    let agent = agent_before(&cluster);
    let seed = number_from_environment("BEANPOLE_SEED").unwrap_or(1);
    let (mut random, mut jobs, mut client, mut batches) =
        (Random::new(seed), 0, agent.client(), Vec::new());
    scope(|scope| {
        let killer = scope.spawn(|| {
            for _ in 0..number_from_environment("BEANPOLE_ROUNDS").unwrap_or(12) {
                sleep(Duration::from_millis(400));
                let leader = cluster.leader();
                cluster.kill(leader);
                cluster.restart(leader);
                cluster.wait_serving(leader);
            }
        });
        while !killer.is_finished() {
            let commands = commands(&mut random, &mut jobs);
            batches.push((replies(&mut client, &commands), commands));
        }
    });
    let mut oracle = oracle.connect();
    for (got, commands) in &batches {
        // beanstalkd delays the replies to pipelined commands.
        let expected = Vec::from_iter(commands.chunks(1).flat_map(|it| replies(&mut oracle, it)));
        assert_eq!(*got, expected, "seed {seed}");
    }
    println!("{} commands were compared", batches.iter().map(|(it, _)| it.len()).sum::<usize>());
}
