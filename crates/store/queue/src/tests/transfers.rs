//! Jobs that are staged and published.

use beanpole_protocol::admin::StagingRefusal::{Busy, TooBig, TubeFull, TubeLimit};
use beanpole_protocol::admin::{JobBody, StagingChange, StagingJob, StagingReply, StagingRequest};

use super::play;
use super::script::Player;
use crate::*;

fn step(transfer: &str, command: u64, number: u64, change: StagingChange) -> TransferStep {
    TransferStep::new(
        &StagingRequest::Step { transfer: transfer.into(), command, number, change },
        10,
    )
    .unwrap()
}

fn part(step: &TransferStep) -> Part {
    Part::Operator { number: 1, action: OperatorAction::Transfer(step.clone().into()) }
}

fn apply(queue: &mut Queue, step: &TransferStep) -> StagingReply {
    queue.apply(
        &Batch { now: LogicalTime(queue.now().0 + 1), parts: vec![part(step)] },
        &mut Nobody,
    );
    queue.answer_step(step).unwrap()
}

/// Takes the next step of the transfer `t`, twice, and with a restart in between.
fn take(player: &mut Player, change: StagingChange) -> StagingReply {
    let step =
        step("t", 1, player.queue.transfers.get("t").map_or(0, |row| row.number) + 1, change);
    player.apply(vec![part(&step)]);
    player.restore();
    player.apply(vec![part(&step)]);
    player.queue.answer_step(&step).unwrap()
}

fn open() -> StagingChange {
    StagingChange::Open { source: "old:11300".into(), host: "old".into(), sample: vec![11] }
}

fn job(id: u64, tube: &str, change: impl Fn(&mut StagingJob)) -> StagingJob {
    let mut job = StagingJob {
        id,
        tube: tube.into(),
        priority: 7,
        ttr: 60,
        bytes: 1,
        body: JobBody(b"x".into()),
        ..StagingJob::default()
    };
    change(&mut job);
    job
}

fn stage(id: u64) -> StagingChange {
    StagingChange::Stage(vec![job(id, "default", |_| ())])
}

fn publish(ids: &[u64]) -> StagingChange {
    StagingChange::Publish { publish: ids.into(), discard: Vec::new(), done: Vec::new() }
}

#[test]
fn jobs_are_invisible_until_they_are_published_in_their_states() {
    let mut player = play("! level 5\n! rules default coalesce=true");
    take(&mut player, open());
    let jobs: [fn(&mut StagingJob); 5] =
        [|_| (), |_| (), |it| it.is_buried = true, |it| it.delay = 100, |it| it.bytes = 3];
    take(
        &mut player,
        StagingChange::Stage(
            (1..).zip(jobs).map(|(id, change)| job(id, "default", change)).collect(),
        ),
    );
    player.play("+30500\n1 reserve-with-timeout 0 = 1 TIMED_OUT");
    take(&mut player, publish(&[4, 3, 2, 1, 5]));
    player.play(
        "? stats-job 1 state time-left = delayed 70
         ? stats-job 2 state pri ttr = buried 7 60
         ? stats-job 4 state = ready
         1 reserve-job 5 = 1 NOT_FOUND",
    );
    take(&mut player, StagingChange::Append(JobBody(b"yz".into())));
    take(&mut player, publish(&[5]));
    player.play("1 reserve-job 5 = 1 RESERVED 5 xyz");
    assert_eq!(part(&step("t", 1, 1, open())).level(), Level(5));
}

#[test]
fn limits_apply_to_staging_and_never_to_publishing() {
    let mut player = play("! level 5\n! rules a max_jobs=1\n! limit tubes 1");
    take(&mut player, open());
    let jobs = vec![
        job(1, "a", |it| it.bytes = 11),
        job(2, "a", |_| ()),
        job(3, "a", |_| ()),
        job(4, "b", |_| ()),
    ];
    let refused = vec![(1, TooBig), (3, TubeFull), (4, TubeLimit)];
    assert_eq!(
        take(&mut player, StagingChange::Stage(jobs)),
        StagingReply::Applied { number: 2, refused, done: Vec::new() }
    );
    player.play("1 use c = 1 USING c");
    take(&mut player, publish(&[1, 2, 3, 4]));
    player.play("? stats-job 1 state = ready\n1 reserve-job 2 = 1 NOT_FOUND");
}

/// Every sequence of four steps after a takeover. The old command wants to discard the job that the new one publishes.
#[test]
fn no_order_of_repeated_or_late_steps_lets_a_fenced_command_act() {
    let discard =
        StagingChange::Publish { publish: Vec::new(), discard: vec![1], done: Vec::new() };
    let old = [step("t", 1, 1, open()), step("t", 1, 2, stage(1)), step("t", 1, 3, discard)];
    let new = [step("t", 2, 1, open()), step("t", 2, 4, publish(&[1]))];
    let steps = [&old[..], &new].concat();
    for order in 0..steps.len().pow(4) {
        let mut queue = Queue::new();
        [&old[0], &old[1], &new[0]].into_iter().for_each(|step| drop(apply(&mut queue, step)));
        for chosen in (0..4).map(|position| order / steps.len().pow(position) % steps.len()) {
            let reply = apply(&mut queue, &steps[chosen]);
            assert!(![1, 2].contains(&chosen) || reply == StagingReply::Fenced, "{order}");
            assert_eq!(
                queue.jobs.len() + queue.staged_jobs("t", 0, queue.now()).len(),
                1,
                "{order}"
            );
        }
    }
}

#[test]
fn the_last_thousand_transfers_and_all_staged_jobs_are_remembered() {
    let mut queue = Queue::new();
    for number in 0..1200 {
        apply(&mut queue, &step(&number.to_string(), 1, 1, open()));
        let refused = Vec::from_iter((number >= 64).then_some((1, Busy)));
        let reply = apply(&mut queue, &step(&number.to_string(), 1, 2, stage(1)));
        assert_eq!(reply, StagingReply::Applied { number: 2, refused, done: Vec::new() });
    }
    let known = (0..1200).filter(|number| queue.transfers.get(&number.to_string()).is_some());
    assert!(known.eq((0..64).chain(200..1200)));
    queue.check_invariants();
}

#[test]
fn transfers_of_one_source_take_turns_at_a_tube() {
    let mut queue = Queue::new();
    for (name, tube, is_busy) in [
        ("move-a", "x", false),
        ("move-a-1", "x", true),
        ("move-a-2", "y", false),
        ("move-b", "x", false),
    ] {
        apply(&mut queue, &step(name, 1, 1, open()));
        apply(&mut queue, &step(name, 1, 2, StagingChange::Stage(vec![job(1, tube, |_| ())])));
        assert_eq!(queue.staged_jobs(name, 0, queue.now()).is_empty(), is_busy, "{name}");
    }
}

#[test]
fn staged_jobs_survive_a_restore_and_a_salvage() {
    let mut player = play("! level 5");
    [open(), stage(1), stage(2)].into_iter().for_each(|change| drop(take(&mut player, change)));
    let (mut backup, mut remains) = (Backup::default(), Remains::default());
    for record in player.queue.records() {
        backup.look(&record);
        remains.look_at_certain(&record);
    }
    let restored =
        Queue::restore(backup.head().unwrap().into_iter(), Box::new(ColdInMemory::default()))
            .unwrap();
    assert_eq!(restored.staged_jobs("t", 0, restored.now()).len(), 2);
    // After a gap, and repeated.
    let steps = [step("t", 1, 8, stage(3)), step("t", 1, 9, publish(&[1, 3]))];
    let batch = Batch { now: player.now, parts: steps.iter().chain(&steps).map(part).collect() };
    assert_eq!(remains.puts(&batch, |_| Vec::new()).len(), 2);
    assert!(
        remains
            .head()
            .any(|record| matches!(record, Record::Transfer(_, row) if row.position(2) == Some(0)))
    );
}

/// A record with a value in each field.
pub(super) fn sample() -> Record {
    let mut queue = Queue::new();
    apply(&mut queue, &step("t", 9, 1, open()));
    apply(
        &mut queue,
        &step(
            "t",
            9,
            2,
            StagingChange::Stage(vec![job(3, "mail", |it| {
                (it.delay, it.age, it.hash) = (4, 5, 6)
            })]),
        ),
    );
    let mut row = queue.transfers.get("t").unwrap().clone();
    (row.refused, row.done) =
        ((1..).zip([TooBig, TubeFull, TubeLimit, Busy]).collect(), vec![(0, 300)]);
    Record::Transfer("t".into(), row.into())
}
