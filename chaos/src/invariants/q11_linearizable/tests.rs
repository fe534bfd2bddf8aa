use super::super::testing::{Story, found, measure, reserved, state};
use super::check;
use crate::history::{Command, FaultState, PhaseName, Reply};

const RELEASE: Command = Command::Release { id: 1, priority: 9, delay: 0 };
const BURY: Command = Command::Bury { id: 1, priority: 9 };
const TOUCH: Command = Command::Touch { id: 1 };
const KICK_JOB: Command = Command::KickJob { id: 1 };
const STATS_JOB: Command = Command::StatsJob { id: 1 };
const KICKED: Reply = Reply::Kicked { count: None };

fn kick() -> Command {
    Command::Kick { tube: "t".into(), bound: 3 }
}

fn reserve() -> Command {
    Command::Reserve { tubes: vec!["t".into()], timeout: Some(0) }
}

fn broken(story: &mut Story) -> u64 {
    check(&story.history()).broken
}

#[test]
fn the_life_of_a_job_has_an_order() {
    let mut story = Story::new();
    story.put_as(1, 10, 1, |put| put.delay = 1).told(2, 500, STATS_JOB, state("delayed"));
    story.told(2, 600, KICK_JOB, KICKED).told(2, 700, STATS_JOB, state("ready"));
    story.reserve(2, 800, 1).told(2, 810, TOUCH, Reply::Touched);
    story.told(2, 900, BURY, Reply::Buried { id: None }).told(2, 950, STATS_JOB, state("buried"));
    story.told(3, 960, Command::ReserveJob { id: 1 }, reserved(1));
    story.told(2, 970, Command::Delete { id: 1 }, Reply::NotFound);
    story.told(3, 980, RELEASE, Reply::Released).delete(2, 990, 1);
    story.told(2, 999, Command::Peek { id: 1 }, Reply::NotFound);
    story.phase(PhaseName::Over, 2_000);
    let finding = check(&story.history());
    assert_eq!((finding.cases, finding.broken), (1, 0), "{finding:?}");
    assert_eq!(measure(&finding, "most commands of a job"), "13");
    assert_eq!(measure(&finding, "undecided"), "0");
}

#[test]
fn replies_that_no_single_server_gives_are_noticed() {
    let wrong = [
        (Command::Delete { id: 1 }, Reply::NotFound),
        (Command::ReserveJob { id: 1 }, Reply::NotFound),
        (Command::Peek { id: 1 }, Reply::NotFound),
        (TOUCH, Reply::Touched),
        (RELEASE, Reply::Released),
        (BURY, Reply::Buried { id: None }),
        (KICK_JOB, KICKED),
        (STATS_JOB, state("reserved")),
        (STATS_JOB, state("buried")),
        (Command::PeekBuried { tube: "t".into() }, found(1)),
        (Command::PeekDelayed { tube: "t".into() }, found(1)),
    ];
    for (command, reply) in wrong {
        let mut story = Story::new();
        story.put(1, 10, 1).told(2, 20, command.clone(), reply).delete(2, 30, 1);
        assert_eq!(broken(&mut story), 1, "{command:?}");
    }
}

#[test]
fn a_holder_that_is_refused_in_its_time_is_noticed() {
    for command in [TOUCH, RELEASE, BURY, Command::Delete { id: 1 }] {
        let mut story = Story::new();
        story.put(1, 10, 1).reserve(2, 20, 1).told(2, 9_000, command.clone(), Reply::NotFound);
        assert_eq!(broken(&mut story), 1, "{command:?}");
        let mut story = Story::new();
        story.put(1, 10, 1).reserve(2, 20, 1).told(3, 5_000, STATS_JOB, state("reserved"));
        story.told(2, 10_020, command.clone(), Reply::NotFound);
        let expected = u64::from(command == Command::Delete { id: 1 });
        assert_eq!(broken(&mut story), expected, "{command:?} when its time is over");
    }
}

#[test]
fn a_waiting_reserve_does_not_get_what_was_deleted_meanwhile() {
    // Client 3 was already waiting when client 2 deleted the job, and got it after that.
    let mut story = Story::new();
    story.put(1, 10, 1).reserve(2, 20, 1).reserve_in(3, (30, 100), 1).delete(2, 50, 1);
    assert_eq!(broken(&mut story), 1);
}

#[test]
fn unanswered_commands_may_have_happened_or_not_or_late() {
    for seen in [state("ready"), Reply::NotFound] {
        let mut story = Story::new();
        story.put(1, 10, 1).unanswered(2, 20, Command::Delete { id: 1 });
        story.told(3, 60_000, STATS_JOB, seen);
        assert_eq!(broken(&mut story), 0);
    }
    for seen in ["reserved", "buried", "ready"] {
        let mut story = Story::new();
        story.put(1, 10, 1).reserve(2, 20, 1).unanswered(2, 30, BURY);
        story.told(3, 100, STATS_JOB, state(seen));
        assert_eq!(broken(&mut story), 0, "{seen}");
    }
    for seen in ["reserved", "delayed", "ready"] {
        let mut story = Story::new();
        story.put(1, 10, 1).reserve(2, 20, 1);
        story.unanswered(2, 30, Command::Release { id: 1, priority: 1, delay: 9 });
        story.told(3, 100, STATS_JOB, state(seen));
        assert_eq!(broken(&mut story), 0, "{seen}");
    }
    let mut story = Story::new();
    story.put(1, 10, 1).unanswered(2, 20, reserve()).told(3, 30, STATS_JOB, state("reserved"));
    story.told(3, 40, STATS_JOB, state("ready"));
    assert_eq!(broken(&mut story), 0, "a reserve may have held it");
    let mut story = Story::new();
    story.put(1, 10, 1).unanswered(2, 20, Command::Delete { id: 1 });
    story.told(3, 30, Command::Peek { id: 1 }, Reply::NotFound);
    story.told(3, 40, Command::Peek { id: 1 }, found(1));
    assert_eq!(broken(&mut story), 1, "what is gone does not come back");
}

#[test]
fn a_put_that_was_not_answered_may_come_late() {
    let mut story = Story::new();
    story.put_unanswered(1, 10, 1).told(2, 20, Command::Peek { id: 1 }, Reply::NotFound);
    story.told(2, 30, Command::Peek { id: 1 }, found(1)).reserve(2, 40, 1).delete(2, 50, 1);
    let finding = check(&story.history());
    assert_eq!((finding.cases, finding.broken), (1, 0));
}

#[test]
fn kicks_move_jobs_while_they_are_under_way() {
    let moved = Reply::Kicked { count: Some(1) };
    let mut story = Story::new();
    story.put_as(1, 10, 1, |put| put.delay = 100).op(2, (20, 50), kick(), moved.clone());
    story.told(3, 30, STATS_JOB, state("delayed")).told(3, 40, STATS_JOB, state("ready"));
    assert_eq!(broken(&mut story), 0);
    let mut story = Story::new();
    story.put_as(1, 10, 1, |put| put.delay = 100).op(2, (20, 50), kick(), moved);
    story.told(3, 60, STATS_JOB, state("delayed")).told(3, 70, STATS_JOB, state("ready"));
    assert_eq!(broken(&mut story), 1, "the kick was over");
}

#[test]
fn commands_at_once_may_have_any_order() {
    let mut story = Story::new();
    story.put(1, 10, 1);
    story.op(2, (20, 60), Command::Delete { id: 1 }, Reply::Deleted);
    story.op(3, (20, 60), Command::Delete { id: 1 }, Reply::NotFound);
    story.op(4, (20, 60), Command::Peek { id: 1 }, found(1));
    story.op(5, (20, 60), Command::ReserveJob { id: 1 }, Reply::NotFound);
    assert_eq!(broken(&mut story), 0);
    story.op(6, (21, 60), Command::Delete { id: 1 }, Reply::Deleted);
    assert_eq!(broken(&mut story), 1, "deleted twice");
}

#[test]
fn a_hundred_reads_at_once_need_no_long_search() {
    let mut story = Story::new();
    story.put(1, 10, 1).op(2, (20, 60), Command::Delete { id: 1 }, Reply::Deleted);
    for client in 10..60 {
        story.op(client, (20, 60), Command::Peek { id: 1 }, found(1));
        story.op(client + 100, (20, 60), Command::Peek { id: 1 }, Reply::NotFound);
    }
    let finding = check(&story.history());
    assert_eq!((finding.cases, finding.broken), (1, 0), "{:?}", finding.measures);
}

#[test]
fn a_time_to_run_begins_when_the_reserve_was_sent() {
    // The reserve is accepted at 100, and on the disk at 150. At 130, other clients still see the job as ready.
    let held = |again: u64| {
        let mut story = Story::new();
        story.put(1, 10, 1).op(2, (100, 160), reserve(), reserved(1));
        story.op(3, (128, 132), STATS_JOB, state("ready"));
        story.op(4, (10_000, again), reserve(), reserved(1));
        // The connection of client 2 still exists.
        story.told(2, 11_000, Command::Stats, Reply::Stats { values: Default::default() });
        broken(&mut story)
    };
    assert_eq!((held(10_101), held(10_099)), (0, 1));
}

#[test]
fn a_reserve_that_moved_may_have_held_a_job_until_it_was_answered() {
    for (at, expected) in [(9_500, 0), (11_000, 1)] {
        let mut story = Story::new();
        story.head().has_agent = true;
        story.fault("freeze", &[0], (9_100, 12_000), FaultState::Installed);
        story.at_member(3).put(1, 10, 1).put(1, 20, 2).reserve_in(4, (9_000, 10_500), 2);
        story.told(3, at, Command::StatsJob { id: 1 }, state("reserved"));
        assert_eq!(broken(&mut story), expected, "seen at {at}");
    }
}

#[test]
fn a_reserve_by_id_that_an_agent_has_repeated_is_noticed() {
    for (reply, expected) in [(Reply::NotFound, 1), (Reply::InternalError, 0)] {
        let mut story = Story::new();
        story.head().has_agent = true;
        story.fault("freeze", &[0], (1_000, 16_000), FaultState::Installed);
        story.at_member(3).put(1, 10, 1).reserve(2, 20, 1);
        story.told(2, 30, Command::Bury { id: 1, priority: 1 }, Reply::Buried { id: None });
        story.op(3, (1_000, 16_500), Command::ReserveJob { id: 1 }, reply).reserve(4, 15_000, 1);
        assert_eq!(broken(&mut story), expected);
    }
}

#[test]
fn a_priority_that_was_lost_is_noticed() {
    let release = Command::Release { id: 1, priority: 5, delay: 0 };
    let shown = |priority: &str| {
        let values = [("pri".to_owned(), priority.to_owned())].into_iter().collect();
        let mut story = Story::new();
        story.put(1, 10, 1).reserve(2, 20, 1).told(2, 30, release.clone(), Reply::Released);
        story.told(3, 40, Command::StatsJob { id: 1 }, Reply::Stats { values });
        check(&story.history()).broken
    };
    assert_eq!((shown("5"), shown("100")), (0, 1));
}
