//! Single cases of `move`.

use rustix::process::Signal;

use super::scene::{Scene, bury, put, source, take_jobs};
use crate::support::{
    Client, ClusterOptions, MEMBER, Machine, PATIENCE, Random, Server, Target, cluster_options,
    free_port, wait_for_log, wait_until,
};

/// A target, a source, and the command that moves the jobs through the trap.
fn start(program: Target) -> Option<(Scene, Server, Client, String)> {
    let (mut server, address) = source(program, None)?;
    let (scene, client) = (Scene::new(1), server.connect());
    let line = format!("move --from {}", scene.trap.before_port(address));
    Some((scene, server, client, line))
}

#[test]
fn a_closed_terminal_or_a_kill_makes_no_job_ready() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    let unstaged = format!("{line} --to {}", scene.target.address(0));
    for (line, signal) in [(&line, Signal::KILL), (&line, Signal::HUP), (&unstaged, Signal::HUP)] {
        put(&mut client, "a", (1, 86_400), 0);
        let mut process = scene.start(line, &["reserve-job ", "delete "], 1);
        process.signal(signal).unwrap();
        scene.trap.release(signal == Signal::HUP);
        process.wait_for_end(PATIENCE).expect("it ends");
        wait_until("the connection to end", PATIENCE, || {
            client.ask("stats").unwrap().contains("-jobs-reserved: 0\n")
        });
        let said = scene.expect(line, 0, "").stdout;
        assert_eq!(scene.take_jobs(), ["a delayed-24h 1 1"], "{line}: {signal:?}");
        assert_eq!(said.contains("at least once"), *line == unstaged);
    }
}

#[test]
#[ignore = "release: long"]
fn a_repeated_move_duplicates_nothing_at_a_busy_target() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    put(&mut client, "a", (1, 0), 0);
    scene.interrupt(&line, &["delete "], 0);
    let mut producer = scene.target.client(0);
    producer.expect_prefix("use other", "USING ");
    for round in 0..33 {
        let puts: String = (0..1000)
            .map(|number| format!("key {round}-{number}\r\nput 0 0 1 0\r\n\r\n"))
            .collect();
        producer.send(puts.as_bytes()).unwrap();
        (0..2000).for_each(|_| drop(producer.reply_line().unwrap()));
    }
    scene.expect(&line, 0, "Moved: 1.");
    assert_eq!(scene.take_jobs(), ["a ready 1 1"]);
}

#[test]
#[ignore = "release: long"]
fn an_interrupted_move_is_a_problem_until_its_fix_is_pasted() {
    let (scene, server, mut client, line) = start(Target::Beanpole).unwrap();
    put(&mut client, "a", (1, 0), 0);
    scene.interrupt(&line, &["delete "], 0);
    drop(server);
    let check = "cluster status --fail-on problem";
    wait_until("the check fails", 4 * PATIENCE, || {
        std::thread::sleep(std::time::Duration::from_secs(1));
        scene.run(check).code == Some(1)
    });
    let status = scene.expect(check, 1, "PROBLEM (transfer): a move was interrupted").stdout;
    let fix = status
        .rsplit('`')
        .find_map(|it| it.strip_prefix("beanpole ")?.starts_with("move").then_some(it));
    scene.expect(fix.unwrap().trim_start_matches("beanpole "), 0, "Moved: 1.");
    scene.expect(check, 0, "beanpole OK");
    assert_eq!(scene.take_jobs(), ["a ready 1 1"]);
}

#[test]
fn a_buried_job_needs_no_probe_and_no_reservation_at_the_target() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    let id = put(&mut client, "a", (1, 0), 0);
    bury(&mut client, id);
    scene.expect("tube set default coalesce=true max_jobs=2 max_reserved=1", 0, "");
    let mut worker = scene.target.client(0);
    put(&mut worker, "held", (1, 0), 0);
    worker.expect_prefix("reserve", "RESERVED ");
    scene.expect(
        &line,
        0,
        "TUBE     STATE   MOVED  AT SOURCE  AT TARGET\ndefault  buried  1      0          1\n",
    );
    assert!(worker.ask("stats").unwrap().contains("\ntotal-jobs: 2\n"));
    assert_eq!(scene.take_jobs(), ["a buried 3 1"]);
}

#[test]
fn a_misspelled_tube_gets_a_warning() {
    let (scene, _server, _, line) = start(Target::Beanpole).unwrap();
    scene.expect(&format!("{line} --tube mial"), 0, "warning: the source has no tube mial");
}

#[test]
#[ignore = "release: long"]
fn a_move_goes_on_when_its_member_stops() {
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    let mut scene = Scene::with(ClusterOptions { is_created: true, ..cluster_options() });
    let profile = scene.target.log_in(scene.target.program(), "ops").unwrap();
    for delay in [0, 3600] {
        put(&mut server.connect(), "a", (1, delay), 0);
    }
    let line =
        format!("move --from {} --profile {}", scene.trap.before_port(address), profile.display());
    let mut process = scene.start(&line, &["delete "], 0);
    scene.target.terminate(0);
    scene.trap.release(true);
    assert!(
        process.wait_for_end(PATIENCE * 2).is_some_and(|it| it.success()),
        "{}",
        scene.host.log()
    );
    let log = scene.host.log();
    assert!(
        log.contains("Moved: 2.") && log.contains("so their jobs will wait there: default."),
        "{log}"
    );
    scene.target.restart(0);
    scene.target.wait_in_step();
    scene.expect("token new app --allow work=default", 0, "");
    put(&mut server.connect(), "a", (1, 0), 0);
    assert!(!scene.expect(&line, 0, "Moved: 1.").stderr.contains("will wait there"));
}

#[test]
fn scattered_jobs_keep_their_order() {
    let Some((scene, _server, mut client, line)) = start(Target::Beanstalkd) else { return };
    let fill = |client: &mut Client| {
        let (mut random, mut buried) = (Random::new(7), Vec::new());
        for number in 0..150 {
            let id =
                put(client, &number.to_string(), (random.pick(&[1, 1, 1, 2, 3, number]), 0), 0);
            if random.once_in(5) {
                buried.insert(random.within(0..buried.len() as u64 + 1) as usize, id);
            }
            for _ in 0..if number % 50 == 3 { 2500 } else { 0 } {
                let id = put(client, "", (0, 0), 0);
                client.expect(&format!("delete {id}"), "DELETED");
            }
        }
        buried.into_iter().for_each(|id| bury(client, id));
    };
    fill(&mut client);
    let expected = take_jobs(&mut client);
    fill(&mut client);
    scene.expect(&line, 0, "Moved: 150.");
    assert_eq!(scene.take_jobs(), expected);
}

#[test]
fn jobs_that_are_too_big_are_named_and_block_no_others() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    for (name, bytes) in [("big", 200_001), ("fits", 200_000)] {
        let ids = [0, 0, 3600].map(|delay| put(&mut client, name, (1, delay), bytes));
        bury(&mut client, ids[0]);
    }
    let ended = scene.expect(
        &format!("{line} --json"),
        1,
        "job 1 of tube default is not moved, because it exceeds",
    );
    assert!(ended.stdout.contains(r#""refused":[1,2,3]"#), "{ended:?}");
    let jobs = |name, bytes| {
        ["ready 1", "buried 3", "delayed-1h 1"].map(|it| format!("{name} {it} {bytes}"))
    };
    assert_eq!(
        [scene.take_jobs(), take_jobs(&mut client)],
        [jobs("fits", 200_000), jobs("big", 200_001)]
    );
}

#[test]
fn the_pause_of_a_move_ends_and_that_of_an_operator_stays() {
    let Some((scene, _server, mut client, line)) = start(Target::Beanstalkd) else { return };
    for pause in [0, 900] {
        client.expect(&format!("pause-tube default {pause}"), "PAUSED");
        put(&mut client, "a", (1, 0), 0);
        scene.expect(&line, 0, "Moved: 1.");
        assert!(client.ask("stats-tube default").unwrap().contains(&format!("\npause: {pause}\n")));
    }
}

#[test]
fn a_restarted_source_keeps_the_job_that_has_reused_an_id() {
    let Some((scene, mut server, mut client, line)) = start(Target::Beanstalkd) else { return };
    let id = put(&mut client, "old", (1, 0), 0);
    scene.interrupt(&line, &["delete "], 1);
    server.restart();
    assert_eq!(put(&mut server.connect(), "new", (1, 0), 0), id);
    scene.expect(&line, 0, "Their ids at the source: 1\n");
    assert_eq!(scene.take_jobs(), ["old ready 1 3", "new ready 1 3"]);
}

#[test]
fn a_source_that_restarts_empty_keeps_the_twin_of_a_staged_job() {
    let programs = [Target::Beanstalkd, Target::Beanpole];
    for (program, has_log) in programs.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (scene, dir) = (Scene::new(1), tempfile::tempdir().unwrap());
        let log = dir.path().join("log");
        std::fs::create_dir(&log).unwrap();
        let Some((mut server, address)) = source(program, has_log.then_some(&log)) else {
            continue;
        };
        let line = format!("move --from {}", scene.trap.before_port(address));
        let id = put(&mut server.connect(), "tick", (1, 0), 0);
        scene.interrupt(&line, &["delete "], 1);
        server.kill();
        std::fs::remove_dir_all(&log).unwrap();
        std::fs::create_dir(&log).unwrap();
        server.restart();
        assert_eq!(put(&mut server.connect(), "tick", (1, 0), 0), id);
        scene.expect(&line, 0, "");
        assert_eq!(scene.take_jobs(), ["tick ready 1 4"; 2], "{program:?}, log: {has_log}");
    }
}

#[test]
fn a_staged_batch_is_shown_and_outlives_its_source_and_a_restart() {
    let (mut scene, mut server, mut client, line) = start(Target::Beanpole).unwrap();
    put(&mut client, "a", (1, 3600), 0);
    scene.interrupt(&line, &["delete "], 1);
    scene.target.kill(0);
    scene.target.restart(0);
    scene.target.wait_in_step();
    let status = scene.expect("cluster status", 0, "has staged 1 job").stdout;
    let line = format!(
        "move --resume {}",
        status.split(' ').find(|word| word.starts_with("move-")).unwrap()
    );
    assert!(scene.take_jobs().is_empty());
    scene.expect(&line, 1, "is still running");
    wait_until("the batch to count as interrupted", PATIENCE, || {
        scene.run("cluster status").stdout.contains("interrupted")
    });
    scene.expect("cluster status", 0, &format!("run `beanpole {line} --data-dir "));
    scene.expect(
        &format!("move --to {}", server.address()),
        1,
        "the source has jobs that were not moved",
    );
    server.signal(Signal::STOP).unwrap();
    scene.expect(&line, 1, "is still running");
    server.kill();
    scene.expect(&line, 0, "Their ids at the source: 1\n");
    scene.expect(&line, 1, "no transfer with the name");
    assert_eq!(scene.take_jobs(), ["a delayed-1h 1 1"]);
}

#[test]
fn a_batch_is_left_alone_by_another_source_and_follows_its_job_to_another_tube() {
    let (from, scene) = (Scene::new(1), Scene::new(1));
    let line = format!("move --from {}", scene.trap.before_port(from.target.address(0)));
    put(&mut from.target.client(0), "a", (1, 3600), 0);
    scene.interrupt(&line, &["delete "], 0);
    let (_other, address) = source(Target::Beanpole, None).unwrap();
    scene.expect(&format!("move --from {address}"), 0, "Moved: 0.");
    from.expect("tube move default --to other --yes", 0, "");
    scene.expect(&line, 0, "other  delayed  1      0          1\nMoved: 1.");
}

#[test]
fn a_new_ready_job_does_not_wait_for_a_backlog_of_buried_ones() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    let ids = [(); 3].map(|()| put(&mut client, "old", (1, 0), 0));
    ids.into_iter().rev().for_each(|id| bury(&mut client, id));
    let mut process = scene.start(&line, &["delete "], 0);
    put(&mut client, "new", (1, 0), 0);
    // The turn has to take this long.
    std::thread::sleep(std::time::Duration::from_secs(1));
    scene.trap.release(true);
    process.wait_for_end(PATIENCE).expect("it ends");
    scene.target.client(0).expect("peek-ready", "FOUND 200000001 3\r\nnew");
}

#[test]
#[ignore = "release: long"]
fn a_salvage_keeps_the_jobs_that_were_moved_after_many_refused_ones() {
    let (mut scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    scene.expect("tube set full* max_jobs=1", 0, "");
    let until = scene.target.status(0).unwrap().applied.unwrap().index;
    for tube in (0..10).map(|number| format!("full{number}")).chain(["z".to_owned()]) {
        client.expect_prefix(&format!("use {tube}"), "USING ");
        (0..256).for_each(|_| _ = put(&mut client, "a", (1, 0), 0));
    }
    scene.expect(&line, 1, "Moved: 266.");
    scene.target.kill(0);
    scene.host.run(&format!(
        "recover --from {} --to saved --until {until}",
        scene.target.data(0).display()
    ));
    let (mut saved, _) = source(Target::Beanpole, Some(&scene.host.path("saved"))).unwrap();
    assert!(saved.connect().ask("stats").unwrap().contains("\ncurrent-jobs-ready: 266\n"));
}

#[test]
fn follow_moves_what_arrives_until_it_is_stopped_and_respects_nohup() {
    let (mut scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    scene.host.wrapper = vec!["nohup".into()];
    let mut process = scene
        .host
        .spawn(scene.host.command(&format!("{line} --follow -b")).arg(scene.target.data(0)));
    wait_for_log(|| scene.host.log(), "Jobs get new ids");
    let mut worker = scene.target.client(0);
    for _ in 0..3 {
        process.signal(Signal::HUP).unwrap();
        put(&mut client, "a", (1, 0), 0);
        worker.expect_prefix("reserve", "RESERVED ");
    }
    process.signal(Signal::TERM).unwrap();
    assert!(process.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
    assert!(scene.host.log().contains("Moved: 3."));
}

#[test]
fn a_batch_is_neither_published_nor_moved_again_while_a_restarted_source_has_it() {
    let dir = tempfile::tempdir().unwrap();
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let (scene, line) = (Scene::new(1), format!("move --from {address}"));
    put(&mut server.connect(), "a", (1, 0), 0);
    scene.interrupt(&format!("move --from {}", scene.trap.before_port(address)), &["delete "], 0);
    server.restart();
    let status = scene.expect("cluster status", 0, "has staged 1 job").stdout;
    let name = status.split(' ').find(|word| word.starts_with("move-")).unwrap();
    scene.expect(&format!("move --resume {name}"), 1, "is still running");
    scene.expect(&line, 1, &format!("repeat the command with --resume {name}."));
    scene.expect(&format!("{line} --resume {name}"), 0, "Moved: 1.");
    assert_eq!(scene.take_jobs(), ["a ready 1 1"]);
}

#[test]
fn a_job_that_a_crash_of_beanstalkd_has_torn_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let (scene, line) = (Scene::new(1), format!("move --from {address}"));
    let [_, torn] = ["whole", "torn"].map(|name| put(&mut server.connect(), name, (1, 0), 0));
    let mut binlog = std::fs::read(dir.path().join("binlog.1")).unwrap();
    let end = binlog.windows(4).position(|it| it == b"rn\r\n").unwrap();
    binlog[end..].fill(0);
    std::fs::write(dir.path().join("binlog.1"), binlog).unwrap();
    server.restart();
    let mut client = server.connect();
    for line in [&line, &format!("{line} --to {}", scene.target.address(0))] {
        scene.expect(line, 1, &format!("an incomplete body for job {torn} "));
    }
    wait_until("the job is no longer reserved", PATIENCE, || {
        client.ask(&format!("delete {torn}")).unwrap().starts_with("DELETED")
    });
    scene.expect(&line, 0, "Moved: ");
    assert_eq!(scene.take_jobs(), ["whole ready 1 5"]);
}

#[test]
fn a_frozen_move_publishes_nothing_that_another_has_moved_from_the_restarted_source() {
    let dir = tempfile::tempdir().unwrap();
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let (scene, line) = (Scene::new(1), format!("move --from {address}"));
    put(&mut server.connect(), "a", (1, 0), 0);
    let mut frozen = scene.start(&line, &["\"stage\""], 0);
    server.restart();
    server.connect().expect_prefix("stats", "OK ");
    scene.expect(&line, 0, "Moved: 1.");
    scene.trap.release(true);
    frozen.wait_for_end(PATIENCE).expect("it ends");
    assert_eq!(scene.take_jobs(), ["a ready 1 1"]);
}

#[test]
fn a_move_by_puts_says_that_a_saved_id_can_name_another_job() {
    let (scene, _server, _, line) = start(Target::Beanpole).unwrap();
    let line = format!("{line} --to {}", scene.target.address(0));
    scene.expect(&line, 0, "can name another job afterwards. Only `beanpole import --data-dir`");
}

#[test]
fn a_paused_tube_is_named_before_its_jobs_are_moved() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    let warning = "pauses them at the target for the same time: default";
    client.expect("pause-tube default 3600", "PAUSED");
    put(&mut client, "a", (1, 0), 0);
    let mut process = scene.start(&line, &["\"stage\""], 0);
    assert!(scene.host.log().contains(warning));
    scene.expect(&format!("{line} --dry-run"), 0, warning);
    scene.trap.release(true);
    assert!(process.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
    assert_eq!(scene.host.log().matches(warning).count(), 1);
    scene.target.client(0).expect("reserve-with-timeout 0", "TIMED_OUT");
}

#[test]
fn an_administrator_without_other_permissions_cannot_move_a_cluster_into_itself() {
    let ((member, _server), app) = (Machine::created(""), Machine::new());
    let token = member.invite(&format!("--agent app --allow put=* work=* look=* {MEMBER}"));
    let address = format!("127.0.0.1:{}", free_port());
    let line = format!("agent --join {token} --foreground --listen {address}");
    let _agent = app.start(&line, "ready, listening");
    let operator = member.log_in(&format!("--admin ops {MEMBER}"));
    member.output(&format!("token set ops --allow admin {MEMBER}"));
    member.output(&format!("tube put mail a {MEMBER}"));
    let ended = operator.run(&format!("move --from {address} --profile default"));
    assert!(ended.code == Some(1) && ended.stderr.contains("members of one cluster"), "{ended:?}");
    let other = Scene::new(1);
    put(&mut other.target.client(0), "a", (1, 0), 0);
    let line = format!("move --from {} --profile default", other.target.address(0));
    assert_eq!(operator.json(&line)["jobs"], 1);
}

/// Returns a producer that is halfway through the body of the job with this id.
fn begin_put(server: &mut Server, id: u64) -> Client {
    let (mut producer, mut observer) = (server.connect(), server.connect());
    producer.send(b"put 1 0 77 1000\r\nhalf").expect("the server reads");
    wait_until("the put has begun", PATIENCE, || {
        observer.ask(&format!("stats-job {id}")).is_ok_and(|it| it.contains("state: invalid"))
    });
    producer
}

#[test]
fn a_dry_run_skips_a_job_that_is_still_being_put() {
    let Some((scene, mut server, mut client, line)) = start(Target::Beanstalkd) else { return };
    put(&mut client, "a", (1, 0), 0);
    let _producer = begin_put(&mut server, 2);
    put(&mut client, "big", (1, 0), 200_001);
    scene.expect(&format!("{line} --dry-run"), 0, "Too big for the target: job 3 ");
}

#[test]
fn a_job_that_is_still_being_put_is_not_taken_for_a_damaged_leftover() {
    let Some((scene, mut server, mut client, line)) = start(Target::Beanstalkd) else { return };
    let id = put(&mut client, "old", (1, 0), 0);
    scene.interrupt(&line, &["delete "], 1);
    server.restart();
    let _producer = begin_put(&mut server, id);
    scene.expect(&line, 0, "Moved: 1.");
}

#[test]
fn a_move_by_puts_names_the_jobs_in_doubt_and_says_how_to_repeat_it() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    let line = format!("{line} --to {}", scene.target.address(0));
    put(&mut client, "a", (1, 0), 0);
    let mut process = scene.start(&format!("{line} --follow"), &["delete "], 0);
    scene.trap.release(false);
    assert_eq!(process.wait_for_end(PATIENCE).unwrap().code(), Some(69));
    let log = scene.host.log();
    assert!(log.contains("Keep workers away") && log.contains("Their ids at the source: 1\n"));
    wait_until("the job is ready", PATIENCE, || client.ask("peek-ready").unwrap() != "NOT_FOUND");
    scene.expect(&line, 0, "Moved: 1.");
    assert_eq!(scene.take_jobs(), ["a ready 1 1"]);
}

#[test]
fn leftovers_are_not_left_to_workers_behind_a_job_that_the_target_refuses() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    put(&mut client, "left", (5, 0), 0);
    scene.interrupt(&line, &["delete "], 0);
    put(&mut client, "urgent", (1, 0), 0);
    put(&mut scene.target.client(0), "own", (1, 0), 0);
    scene.expect("tube set default max_jobs=1", 0, "");
    scene.expect(&line, 1, "has reached its max_jobs");
    assert_eq!(take_jobs(&mut client), ["urgent ready 1 6"]);
    assert_eq!(scene.take_jobs(), ["own ready 1 3", "left ready 5 4"]);
}

#[test]
#[ignore = "release: transfers"]
fn a_tube_stays_paused_while_a_batch_is_in_doubt_and_either_server_hangs() {
    let (mut scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    put(&mut client, "a", (1, 0), 0);
    let mut process = scene.start(&line, &["delete "], 0);
    client.expect("reserve-with-timeout 7", "TIMED_OUT");
    scene.target.freeze(0);
    scene.trap.release(false);
    client.expect("reserve-with-timeout 7", "TIMED_OUT");
    scene.target.thaw(0);
    assert!(process.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
    assert_eq!(scene.take_jobs(), ["a ready 1 1"]);
}

#[test]
#[ignore = "release: transfers"]
fn a_delay_does_not_grow_while_a_move_waits_for_its_target() {
    let (scene, _server, mut client, line) = start(Target::Beanpole).unwrap();
    put(&mut client, "a", (1, 1000), 0);
    let mut process = scene.start(&line, &["\"stage\""], 0);
    std::thread::sleep(std::time::Duration::from_secs(8));
    scene.trap.release(true);
    assert!(process.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
    let stats = scene.target.client(0).expect_prefix("stats-job 200000000", "OK ");
    let delay = stats.lines().find_map(|it| it.strip_prefix("delay: ")?.parse::<u32>().ok());
    assert!(delay.is_some_and(|it| (900..=994).contains(&it)), "{stats}");
}
