//! Single cases of `import --to`.

use super::scene::{Scene, put, source};
use crate::support::{Machine, Target};

#[test]
#[ignore = "release: long"]
fn an_import_continues_in_another_directory() {
    let dir = tempfile::tempdir().unwrap();
    let Some((mut server, _)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let mut client = server.connect();
    for _ in 0..50 {
        client.send("put 0 0 60 1\r\nx\r\n".repeat(1000).as_bytes()).unwrap();
        (0..1000).for_each(|_| drop(client.reply_line().unwrap()));
    }
    server.kill();
    let (mut scene, line) = (Scene::new(1), format!("import --from {} --to", dir.path().display()));
    for (max_jobs, code) in [(34_000, 1), (100_000, 0)] {
        scene.host = Machine::new();
        scene.expect(&format!("tube set default max_jobs={max_jobs}"), 0, "");
        scene.expect(&line, code, "");
    }
    scene.expect("cluster status", 0, "jobs 50000,");
}

#[test]
fn refused_jobs_block_no_others_and_arrive_with_a_repetition() {
    let dir = tempfile::tempdir().unwrap();
    let Some((mut server, _)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let mut client = server.connect();
    for (tube, name, bytes) in
        [("default", "a", 0), ("z", "big", 200_001), ("default", "b", 0), ("z", "c", 0)]
    {
        client.expect_prefix(&format!("use {tube}"), "USING ");
        put(&mut client, name, (1, 0), bytes);
    }
    server.kill();
    let (scene, line) = (Scene::new(1), format!("import --from {} --to", dir.path().display()));
    scene.expect("tube set default max_jobs=1", 0, "");
    let said = scene.expect(&line, 1, "put 2 jobs; 0 were").stderr;
    assert!(
        said.contains("job 2 of tube z is not")
            && said.contains("job 3 and the remaining jobs of tube default"),
        "{said}"
    );
    assert_eq!(scene.take_jobs(), ["a ready 1 1"]);
    // That changes the files, but not the jobs.
    server.restart();
    server.connect().expect_prefix("stats", "OK ");
    server.kill();
    scene.expect(&line, 1, "put 1 jobs; 2 were");
    assert_eq!(scene.take_jobs(), ["b ready 1 1"]);
    server.restart();
    server.connect().expect("delete 2", "DELETED");
    server.kill();
    scene.expect(&line, 1, "beanstalkd has changed its jobs");
    assert!(scene.take_jobs().is_empty());
    scene.expect(&format!("{line} --allow-duplicates"), 1, "put 2 jobs; 0 were");
}

#[test]
fn an_imported_binlog_is_recognized_by_its_one_remaining_job() {
    let dir = tempfile::tempdir().unwrap();
    let Some((mut server, _)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let mut client = server.connect();
    let mut ids = Vec::from_iter((0..2000).map(|_| put(&mut client, "a", (1, 0), 0)));
    server.kill();
    let (scene, line) = (Scene::new(1), format!("import --from {} --to", dir.path().display()));
    scene.expect(&line, 0, "put 2000 jobs");
    server.restart();
    let mut client = server.connect();
    ids.remove(1000);
    ids.iter().for_each(|id| client.expect(&format!("delete {id}"), "DELETED"));
    put(&mut client, "new", (1, 0), 0);
    server.kill();
    scene.expect(&line, 1, "beanstalkd has changed its jobs");
}

#[test]
fn a_queue_knows_its_own_import_and_an_address_is_refused() {
    let (dir, host) = (tempfile::tempdir().unwrap(), Machine::new());
    let Some((mut old, _)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    put(&mut old.connect(), "a", (1, 0), 0);
    old.kill();
    let import = format!("import --from {}", dir.path().display());
    let serve = |data: &str| {
        host.start(&format!("-l 127.0.0.1 -p {} -b {data}", host.port), "ready, listening")
    };
    host.output(&format!("{import} -b offline"));
    let _server = serve("offline");
    std::fs::write(host.path("toml"), "data_dir = 'offline'").unwrap();
    assert!(host.output(&format!("{import} --to --config toml")).contains("put 0 jobs; 1 were"));
    let ended = host.run(&format!("{import} --to 127.0.0.1:{}", host.port));
    assert!(ended.code == Some(5) && ended.stderr.contains("127.0.0.1"), "{ended:?}");
}

#[test]
fn a_move_does_not_bring_the_jobs_of_a_binlog_that_became_its_data_directory() {
    let (dir, host) = (tempfile::tempdir().unwrap(), Machine::new());
    let Some((mut old, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    put(&mut old.connect(), "a", (1, 0), 0);
    old.kill();
    host.output(&format!("import --from {} -b data", dir.path().display()));
    let _server = host.serve(&format!("-l 127.0.0.1 -p {} -b data", host.port), "ready, listening");
    old.restart();
    let mut client = old.connect();
    let line = format!("move --from {address} -b data");
    let ended = host.run(&line);
    assert!(
        ended.code == Some(1) && ended.stderr.contains("a binlog that was imported"),
        "{ended:?}"
    );
    client.expect("delete 1", "DELETED");
    put(&mut client, "b", (1, 0), 0);
    assert!(host.output(&line).contains("Moved: 1."));
}

#[test]
fn a_move_does_not_bring_the_jobs_of_an_imported_binlog() {
    let (scene, dir) = (Scene::new(1), tempfile::tempdir().unwrap());
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let mut client = server.connect();
    for id in 1..=600 {
        put(&mut client, "a", (1, if id == 333 { 3600 } else { 0 }), 0);
    }
    let import = format!("import --from {} --to", dir.path().display());
    let line = format!("move --from {address}");
    for (jobs, code) in [(300, 1), (600, 0)] {
        server.kill();
        scene.expect(&format!("tube set default max_jobs={jobs}"), 0, "");
        let said = scene.expect(&import, code, "put 300 jobs").stdout;
        scene.expect("tube set default max_jobs=9000", 0, "");
        server.restart();
        client = server.connect();
        for line in [&line, &format!("{line} --dry-run")] {
            scene.expect(line, 1, "a binlog that was imported");
        }
        scene.expect("cluster status", 0, &format!("jobs {jobs},"));
        assert!(said.contains("Do not start beanstalkd"), "{said}");
    }
    for id in (1..=600).filter(|id| *id != 333) {
        client.expect(&format!("delete {id}"), "DELETED");
    }
    scene.expect(&line, 1, "such as job 333.");
    scene.expect(&format!("{line} --to {}", scene.target.address(0)), 0, "Moved: 1.");
    let (mut other, address) = source(Target::Beanpole, None).unwrap();
    put(&mut other.connect(), "b", (1, 0), 0);
    scene.expect(&format!("move --from {address}"), 0, "Moved: 1.");
}

#[test]
fn a_move_recognizes_any_job_of_an_imported_binlog() {
    let (scene, dir) = (Scene::new(1), tempfile::tempdir().unwrap());
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let mut client = server.connect();
    (1..=2000).for_each(|_| _ = put(&mut client, "a", (1, 0), 0));
    server.kill();
    scene.expect(&format!("import --from {} --to", dir.path().display()), 0, "put 2000 jobs");
    server.restart();
    client = server.connect();
    for id in (1..=2000).filter(|id| ![777, 778, 1500].contains(id)) {
        client.expect(&format!("delete {id}"), "DELETED");
    }
    scene.expect(&format!("move --from {address}"), 1, "a binlog that was imported");
    scene.expect("cluster status", 0, "jobs 2000,");
    scene.target.client(0).expect("peek 777", "NOT_FOUND");
    scene.expect(&format!("move --from {address} --allow-duplicates"), 0, "Moved: 3.");
}
