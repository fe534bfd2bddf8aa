//! Bulk commands while clients change the same jobs.

use std::collections::BTreeSet;

use beanpole_protocol::admin::JobSelection;
use beanpole_protocol::admin::JobState::{self, Buried, Delayed, Ready};

use super::play;
use super::script::{Player, operator_action};
use crate::*;
use beanpole_testing::random::Random;

pub(super) fn begin(
    player: &Player,
    tubes: &str,
    states: &[JobState],
    age: u64,
) -> (JobWalk, Precondition) {
    let (tubes, states) = (tubes.into(), states.into());
    let selection = JobSelection { tubes, states, older_than: Some(age), ..Default::default() };
    let walk = JobWalk::new(&selection, None, &player.queue).expect("the selection is valid");
    let precondition = walk.precondition(player.queue.command_start());
    (walk, precondition)
}

pub(super) fn step(player: &mut Player, command: &str, precondition: &Precondition) -> String {
    let action = operator_action(&command.split(' ').collect::<Vec<_>>());
    let precondition = Box::new(precondition.clone());
    player.now.0 += 1;
    player.apply(vec![Part::OperatorIf { number: 1, action, precondition }])
}

#[test]
fn a_job_that_no_longer_matches_is_skipped_by_every_command() {
    for command in ["delete 1,2", "kick 1,2", "bury 1,2", "move 1,2 to", "copy 1,2 to"] {
        for (age, meanwhile) in [
            (0, "1 kick-job 1 = 1 KICKED"),
            (0, "! operator move 1 other = 1 of 1"),
            (5, "! operator move 1 default2 = 1 of 1"),
        ] {
            let mut player = play(
                "! level 3
                 1 put 0 60 60 a = 1 INSERTED 1
                 1 put 0 60 60 b = 1 INSERTED 2
                 +5000",
            );
            let (_, precondition) = begin(&player, "default*", &[Delayed], age);
            player.play(meanwhile);
            let before = player.line("? stats-job 1 tube state");
            assert_eq!(
                step(&mut player, command, &precondition),
                "1 of 2",
                "{command}, {meanwhile}"
            );
            assert_eq!(player.line("? stats-job 1 tube state"), before);
        }
    }
}

#[test]
fn a_bulk_command_makes_progress_while_a_backlog_expires() {
    let mut player = play("! level 3\n! rules default expire=1s");
    (0..3 * WORK_QUOTA_JOBS).for_each(|_| drop(player.line("1 put 0 0 60 a")));
    let (_, precondition) = begin(&player, "*", &[Ready, Buried], 0);
    player.now.0 += 1_000_000_000;
    assert_eq!(player.line("! operator delete 1,2,3"), "1 of 1");
    assert_eq!(step(&mut player, "delete 4,5,6", &precondition), "3 of 3");
}

/// Clients change the jobs up to this id, and leave as many others alone.
const BUSY_JOBS: u64 = 10;

fn disturb(player: &mut Player, random: &mut Random, id: u64) {
    let priority = random.below(50);
    player.line("+1");
    player.line(&format!("! operator move {} {}", id * random.below(2), random.pick(&["a", "b"])));
    player.line(&format!("1 reserve-job {id}"));
    player.line(&match random.below(3) {
        0 => format!("1 bury {id} {priority}"),
        1 => format!("1 release {id} {priority} 0"),
        _ => format!("1 release {id} {priority} 60"),
    });
}

fn run(seed: u64, command: &str, states: &[JobState]) {
    let (mut player, mut random) = (play("! level 3"), Random(seed));
    for id in 1..=2 * BUSY_JOBS {
        player.line("! operator put a 0 0 60 x");
        disturb(&mut player, &mut random, id);
    }
    let matches = |player: &Player, id| {
        player.queue.find_job(JobId(id)).is_some_and(|job| states.contains(&job.state_name()))
    };
    let idle: BTreeSet<_> =
        (BUSY_JOBS + 1..=2 * BUSY_JOBS).filter(|id| matches(&player, *id)).collect();
    let (mut walk, precondition) = begin(&player, "*", states, 0);
    let mut changed = BTreeSet::new();
    while walk.next().is_some() {
        let mut selected = None;
        walk.step(&player.queue, player.now, |id, _| {
            if *selected.get_or_insert(id.0) == id.0 { Take::Taken } else { Take::Full }
        });
        let Some(id) = selected else { continue };
        let busy = 1 + random.below(BUSY_JOBS);
        disturb(&mut player, &mut random, busy);
        if random.one_in(10) {
            player.restore();
        }
        let matched = matches(&player, id);
        if step(&mut player, &command.replace('#', &id.to_string()), &precondition) == "1 of 1" {
            assert!(matched, "seed {seed}: {command} changed job {id}, which does not match");
            assert!(changed.insert(id), "seed {seed}: {command} changed job {id} twice");
        }
    }
    assert!(idle.is_subset(&changed), "seed {seed}: {command} missed some of {idle:?}");
}

#[test]
fn a_command_changes_each_job_at_most_once_and_misses_no_idle_job() {
    for seed in 0..20 {
        run(seed, "delete #", &[Buried]);
        run(seed, "kick #", &[Delayed, Buried]);
        run(seed, "bury #", &[Ready, Delayed]);
        run(seed, "move # to", &[Ready, Delayed, Buried]);
        run(seed, "copy # to", &[Ready, Delayed, Buried]);
    }
}
