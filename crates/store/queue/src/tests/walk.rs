//! Walks over selected jobs.

use beanpole_protocol::admin::{JobSelection, JobState};

use super::cold::ColdModel;
use super::script::Player;
use crate::*;

/// Tubes with jobs in all states, of which a third is cold.
fn player() -> Player {
    let mut player = Player::new();
    player.queue.cold = Box::new(ColdModel::default());
    for number in 1..=900 {
        let (tube, delay) = (["b", "a.1", "a.2"][number % 3], [0, 0, 50][number % 7 % 3]);
        player.line(&format!("1 use {tube}"));
        player.line(&format!("1 put {} {delay} 60 job-{number}", number * 7919 % 100));
        if number % 5 == 0 {
            player.line(&format!("! operator bury {number}"));
        }
        if number == 300 {
            player.queue.evict(u64::MAX, 0);
        }
    }
    player.line("2 watch a.1");
    player.line("2 watch b");
    (0..5).for_each(|_| drop(player.line("2 reserve")));
    player
}

/// The jobs of a walk that stops after each page of `page` jobs and goes on from its text.
fn walk(player: &Player, selection: &JobSelection, page: usize) -> Vec<u64> {
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let mut walk =
            JobWalk::new(selection, after.as_deref(), &player.queue).expect("it is sound");
        let end = found.len() + page;
        let take = |found: &mut Vec<u64>, id: JobId| {
            if found.len() == end {
                return Take::Full;
            }
            found.push(id.0);
            Take::Taken
        };
        while walk.step(&player.queue, player.now, |id, _| take(&mut found, id)) {}
        after = walk.next();
        if after.is_none() {
            return found;
        }
    }
}

fn of_tubes(pattern: &str, states: &[JobState]) -> JobSelection {
    JobSelection { tubes: pattern.into(), states: states.into(), ..JobSelection::default() }
}

#[test]
fn all_jobs_come_once_in_the_order_of_workers_however_long_a_page_is() {
    let player = player();
    let queue = &player.queue;
    let all = walk(&player, &JobSelection::default(), usize::MAX);
    for page in [1, 7, 100] {
        assert_eq!(walk(&player, &JobSelection::default(), page), all, "pages of {page}");
    }
    let mut by_id = all.clone();
    by_id.sort_unstable();
    assert_eq!(by_id, (1..=900).collect::<Vec<_>>());
    let rank = |id: &u64| {
        let job = queue.find_job(JobId(*id)).expect("it is there");
        let stats = queue.job_stats(JobId(*id), player.now).expect("it is there");
        let tube =
            if stats.state == JobStateName::Reserved { String::new() } else { stats.tube.into() };
        (
            stats.state == JobStateName::Reserved,
            tube,
            job.shelf(JobId(*id)).map(|it| (it.0.order, it.1)),
        )
    };
    assert!(all.is_sorted_by_key(rank));
}

#[test]
fn jobs_are_selected_by_tube_state_id_age_and_body() {
    let mut player = player();
    let stats = |player: &Player, id: &u64| {
        player.queue.job_stats(JobId(*id), player.now).expect("it is there")
    };
    let buried = walk(&player, &of_tubes("a.*", &[JobState::Buried]), 10);
    assert_eq!(buried.len(), 120);
    for id in &buried {
        let stats = stats(&player, id);
        assert!(stats.tube.as_str().starts_with("a.") && stats.state == JobStateName::Buried);
    }
    let reserved = walk(&player, &of_tubes("", &[JobState::Reserved]), 2);
    assert_eq!(reserved.len(), 5);
    assert_eq!(walk(&player, &of_tubes("a.2", &[JobState::Reserved]), 2), []);

    let contains = Some("job-70".to_owned());
    let selection = JobSelection { contains, ..JobSelection::default() };
    let mut found = walk(&player, &selection, 3);
    found.sort_unstable();
    assert_eq!(found, [70, 700, 701, 702, 703, 704, 705, 706, 707, 708, 709]);

    let selection = JobSelection { ids: vec![900, 5, 7, 1000], ..of_tubes("a.*", &[]) };
    let expected: Vec<u64> = [5, 7, 900]
        .into_iter()
        .filter(|id| stats(&player, id).tube.as_str().starts_with("a."))
        .collect();
    assert_eq!(walk(&player, &selection, 1), expected);

    player.line("+60000");
    player.line("1 put 0 0 60 new");
    let selection = JobSelection { older_than: Some(60), ..JobSelection::default() };
    assert_eq!(walk(&player, &selection, 100).len(), 900);
}

#[test]
fn jobs_put_since_a_walk_has_begun_are_left_out() {
    let mut player = player();
    let selection = of_tubes("b", &[JobState::Ready]);
    let whole = walk(&player, &selection, usize::MAX);
    let mut first = JobWalk::new(&selection, None, &player.queue).expect("it is sound");
    let mut found = Vec::new();
    first.step(&player.queue, player.now, |id, _| {
        if found.len() == 5 {
            return Take::Full;
        }
        found.push(id.0);
        Take::Taken
    });
    player.line("1 use b");
    player.line("1 put 4000000000 0 60 new");
    let after = first.next();
    let mut rest = JobWalk::new(&selection, after.as_deref(), &player.queue).expect("it is sound");
    while rest.step(&player.queue, player.now, |id, _| {
        found.push(id.0);
        Take::Taken
    }) {}
    assert_eq!(found, whole);
}

#[test]
fn wrong_selections_are_refused() {
    let queue = Queue::new();
    let refusal = |selection: &JobSelection, after| {
        JobWalk::new(selection, after, &queue).map(|_| ()).expect_err("it is wrong").to_string()
    };
    let all = JobSelection::default();
    for after in
        ["", "x", "ready:1:2:3", "ready:1:2:3:-a", "ready:x:2:3:a", "id:1", "reserved:1:2:3:4:5"]
    {
        let refusal = refusal(&all, Some(after));
        assert_eq!(
            refusal,
            format!("invalid cursor `{after}`: expected the `next` value of the previous page")
        );
    }
    assert!(refusal(&of_tubes("a b", &[]), None).contains("invalid tube pattern"));
    let many = JobSelection { ids: (1..=101).collect(), ..all };
    assert_eq!(refusal(&many, None), "too many ids (101): the maximum is 100");
}
