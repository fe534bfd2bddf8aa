//! Small tubes share their batches.

use super::scene::{Scene, bury, put, source, take_jobs};
use crate::support::{Client, PATIENCE, Random, Target};

const TUBES: u32 = 40;

/// Gives each tube up to four jobs, with mixed priorities and states.
fn fill(client: &mut Client) {
    let (mut random, mut buried) = (Random::new(3), Vec::new());
    for number in (0..4 * TUBES).filter(|it| it / TUBES <= it % 4) {
        enter(client, number % TUBES);
        let (priority, delay) = (random.pick(&[1, 1, 2]), random.pick(&[0, 0, 0, 3600]));
        let id = put(client, &number.to_string(), (priority, delay * (1 + number)), 0);
        if random.once_in(3) {
            buried.insert(random.within(0..buried.len() as u64 + 1) as usize, id);
        }
    }
    buried.into_iter().for_each(|id| bury(client, id));
}

fn enter(client: &mut Client, tube: u32) {
    client.expect_prefix(&format!("use t{tube}"), "USING ");
}

fn take_all(client: &mut Client) -> Vec<Vec<String>> {
    let take = |tube| {
        enter(client, tube);
        take_jobs(client)
    };
    (0..TUBES).map(take).collect()
}

#[test]
fn small_tubes_keep_their_order_and_take_fewer_steps_than_there_are_tubes() {
    for program in [Target::Beanstalkd, Target::Beanpole] {
        let Some((mut server, address)) = source(program, None) else { continue };
        let (scene, mut client) = (Scene::new(1), server.connect());
        fill(&mut client);
        let expected = take_all(&mut client);
        fill(&mut client);
        // Each step has two points.
        let (line, points) = (format!("move --from {address}"), 2 * TUBES as usize);
        let mut process = scene.start(&line, &[r#""what":"step""#], points);
        assert_eq!(scene.trap.caught(), None);
        assert!(process.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
        assert_eq!(take_all(&mut scene.target.client(0)), expected);
    }
}

#[test]
fn a_full_tube_a_large_job_and_an_operator_s_pause_affect_no_other_tube_of_their_batch() {
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    let (scene, mut client) = (Scene::new(1), server.connect());
    for (tube, name, bytes) in
        [(0, "a", 0), (0, "b", 0), (1, "c", 250_000), (1, "d", 0), (2, "e", 0)]
    {
        enter(&mut client, tube);
        put(&mut client, name, (1, 0), bytes);
    }
    client.expect("pause-tube t2 3600", "PAUSED");
    scene.expect("tube set t0 max_jobs=1", 0, "");
    scene.expect(&format!("move --from {address}"), 1, "Moved: 3.");
    let pauses = [0, 1, 2].map(|tube| client.expect_prefix(&format!("stats-tube t{tube}"), "OK "));
    assert_eq!(pauses.map(|it| it.contains("\npause: 0\n")), [true, true, false]);
    assert_eq!(take_all(&mut client).concat(), ["b ready 1 1", "c ready 1 250000"]);
    let arrived = take_all(&mut scene.target.client(0)).concat();
    assert_eq!(arrived, ["a ready 1 1", "d ready 1 1", "e ready 1 1"]);
}

#[test]
fn a_move_of_one_tube_finishes_a_shared_batch_and_takes_no_other_job_of_its_tubes() {
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    let (scene, mut client) = (Scene::new(1), server.connect());
    for (tube, name) in [(0, "a"), (1, "b")] {
        enter(&mut client, tube);
        put(&mut client, name, (5, 0), 0);
    }
    let line = format!("move --from {}", scene.trap.before_port(address));
    scene.interrupt(&line, &["delete "], 0);
    put(&mut client, "urgent", (1, 0), 0);
    scene.expect(&format!("{line} --tube t0"), 0, "Moved: 2.");
    assert_eq!(take_all(&mut client).concat(), ["urgent ready 1 6"]);
    assert_eq!(take_all(&mut scene.target.client(0)).concat(), ["a ready 5 1", "b ready 5 1"]);
}
