//! Where a repair has to wait or cannot help, nothing is given up, and the status says what to do.

use std::fs;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::scene::{Scene, Setup, expect_jobs, flip_job, put_jobs, ruin_record, shell};
use crate::monitoring::metrics::get;
use crate::support::{Client, MEMBER, Machine, PATIENCE, wait_for_log, wait_until};

#[test]
#[ignore = "release: damage"]
fn nobody_discards_a_file_that_is_damaged_on_all_members() {
    let mut scene = Scene::filled(Setup::Created);
    let files = [0, 1, 2].map(|host| scene.flip_with_header(host));
    let ended = scene.hosts[0].command(&format!("backup --to backup {MEMBER}")).output().unwrap();
    assert!(String::from_utf8_lossy(&ended.stderr).contains("cluster status"), "{ended:?}");
    scene.until_problems(1, "beanpole recover", 3);
    assert!(files.iter().all(|it| it.exists()));
    assert!(scene.client(2).put("0 0 60", b"job").unwrap().starts_with("INSERTED"));

    // If none of them can start, each learns that from the others.
    (0..3).for_each(|host| scene.stop(host));
    files.iter().for_each(|it| fs::rename(it, it.with_extension("away")).unwrap());
    (0..3).for_each(|host| scene.start(host));
    (0..3).for_each(|host| assert_eq!(scene.exit_status(host), Some(10)));

    files.iter().for_each(|it| fs::rename(it.with_extension("away"), it).unwrap());
    let salvaged = scene.hosts[0].json("recover --from beanpole/member --to salvaged");
    assert_eq!(salvaged["jobs"], scene.jobs, "one was added, and one is lost: {salvaged}");
}

#[test]
#[ignore = "release: damage"]
fn a_damaged_member_keeps_voting_while_the_others_need_it() {
    let mut scene = Scene::filled(Setup::Created);
    let file = scene.ruin(0);
    scene.stop(2);
    scene.restart_for_scrub(0);
    let mut client = scene.client(0);
    scene.until_problems(1, "would cost the quorum", 1);
    assert!(client.put("0 0 60", b"job").unwrap().starts_with("INSERTED"));
    assert_eq!(scene.status(1)["leader"], scene.id(1));
    scene.start(2);
    scene.until_set_aside(0, &file);
    scene.expect_whole();
}

#[test]
#[ignore = "release: damage"]
fn a_member_that_cannot_start_waits_for_one_that_can_help() {
    let mut scene = Scene::filled(Setup::Declared);
    (0..3).for_each(|host| scene.stop(host));
    fs::remove_file(scene.flip(0)).unwrap();
    scene.start(0);
    scene.until_problems(0, "start the other members", 1);
    scene.stop(0);
    scene.start(0);
    // It has no quorum until it has helped.
    scene.start(1);
    assert!(scene.client(0).put("0 0 60", b"job").unwrap().starts_with("INSERTED"));
    scene.start(2);
    scene.expect_whole();
}

#[test]
#[ignore = "release: damage"]
fn two_members_recover_from_a_power_failure_although_only_the_damaged_one_has_checkpoints() {
    // After one backup, the damaged member still has its whole log.
    for (backups, remedy) in [(1, "this member's own log"), (2, "a copy from another member")] {
        let mut scene = Scene::empty(Setup::Created);
        put_jobs(&mut scene.client(0), scene.jobs);
        (0..backups).for_each(|_| scene.back_up(&[0]));
        (0..3).for_each(|host| scene.kill(host));
        fs::remove_file(scene.flip(0)).unwrap();
        (0..2).for_each(|host| scene.start(host));
        assert!(scene.client(0).put("0 0 60", b"job").unwrap().starts_with("INSERTED"));
        assert!(scene.hosts[0].log().contains(remedy), "{}", scene.hosts[0].log());
        scene.start(2);
        scene.expect_whole();
    }
}

/// Takes effect at the member's next start.
fn leave_no_space_for_a_copy(host: &Machine) {
    let (path, reserve) =
        (host.data().join("config.toml"), format!("disk_free_min = {}\n", 1_u64 << 50));
    fs::write(&path, reserve + &fs::read_to_string(&path).expect("it is ours"))
        .expect("it is ours");
}

#[test]
#[ignore = "release: damage"]
fn a_member_that_waits_for_its_repair_keeps_no_job_reserved() {
    let mut scene = Scene::filled(Setup::Created);
    let mut worker = scene.client(1);
    worker.expect_prefix("reserve", "RESERVED 1 ");
    leave_no_space_for_a_copy(&scene.hosts[1]);
    let file = scene.flip(1);
    scene.kill(1);
    fs::remove_file(file).unwrap();
    scene.start(1);
    wait_until("the job is ready", PATIENCE, || {
        scene.client(0).ask("stats-job 1").is_ok_and(|it| it.contains("\nstate: ready\n"))
    });
    scene.until_problems(0, "cannot write the new files", 1);
}

#[test]
#[ignore = "release: damage"]
fn two_members_that_lack_space_for_a_copy_do_not_both_wait() {
    let mut scene = Scene::filled(Setup::Created);
    let peek = format!("peek {}", scene.cold_job());
    for host in [0, 1] {
        scene.stop(host);
        leave_no_space_for_a_copy(&scene.hosts[host]);
        scene.ruin(host);
        scene.start(host);
    }
    // A member whose process has ended twice at one job would rather wait for space than start again.
    for host in [0, 0, 1, 1] {
        wait_until("it serves", PATIENCE, || scene.client(host).ask("peek 1").is_ok());
        assert!(scene.client(host).ask(&peek).is_err());
        wait_until("it lacks space", PATIENCE, || {
            scene.status(host)["problems"].to_string().contains("cannot write the new files")
        });
    }
    // Only deletes can free that space.
    wait_until("the cluster has a quorum", PATIENCE, || {
        scene.client(2).ask("delete 1").is_ok_and(|it| it == "DELETED")
    });
}

#[test]
#[ignore = "release: damage"]
fn a_disk_that_keeps_damaging_files_is_reported_and_not_repaired_again() {
    let mut scene = Scene::filled(Setup::Created);
    let peek = format!("peek {}", scene.cold_job());
    let ruin_uncached = |scene: &mut Scene| {
        scene.stop(1);
        scene.start(1);
        scene.client(1).expect_prefix("peek 1", "FOUND");
        scene.ruin(1)
    };
    for repair in 1..=3 {
        ruin_uncached(&mut scene);
        assert!(scene.client(1).ask(&peek).is_err());
        wait_until("it serves the job", PATIENCE, || {
            scene.client(1).ask(&peek).is_ok_and(|it| it.starts_with("FOUND"))
        });
        scene.until_problems(0, "disk-failing", usize::from(repair == 3));
        assert_eq!(fs::read_dir(scene.hosts[1].data().join("damaged")).unwrap().count(), 1);
    }
    let file = ruin_uncached(&mut scene);
    assert_eq!(scene.hosts[1].run(&format!("backup --to backup {MEMBER}")).code, Some(1));
    scene.until_problems(0, "keeps damaging files", 1);
    assert!(scene.client(1).ask(&peek).is_err());
    assert_eq!(scene.exit_status(1), Some(10));
    assert!(file.exists());
}

#[test]
#[ignore = "release: damage"]
fn a_member_does_not_restart_into_an_invalid_configuration() {
    let mut scene = Scene::filled(Setup::Created);
    let path = scene.hosts[1].data().join("config.toml");
    let (valid, file) = (fs::read_to_string(&path).unwrap(), scene.ruin(1));
    fs::write(&path, format!("mistake = 1\n{valid}")).unwrap();
    assert_eq!(scene.hosts[1].run(&format!("backup --to backup {MEMBER}")).code, Some(1));
    scene.until_problems(0, "--check-config fails", 1);
    fs::write(&path, valid).unwrap();
    scene.until_set_aside(1, &file);
    scene.expect_whole();
}

#[test]
#[ignore = "release: damage"]
fn a_single_server_reports_damage_until_the_file_is_put_back() {
    let machine = Machine::new();
    let start = || machine.serve("-b data -l unix:socket --memory 96M", "ready, listening");
    let mut server = start();
    put_jobs(&mut Client::unix(&machine.path("socket")).unwrap(), 5000);
    machine.output("backup --to first -b data");
    let problems = || machine.json("cluster status -b data")["problems"].to_string();
    ruin_record(&machine.path("data"), 3000);
    assert_eq!(machine.run("backup --to second -b data").code, Some(1));
    server.kill();
    server = start();
    assert!(problems().contains("beanpole recover"), "{}", problems());
    server.kill();
    ruin_record(&machine.path("data"), 3000);
    let _server = start();
    wait_until("the problem ends", PATIENCE, || problems() == "[]");
}

#[test]
#[ignore = "release: damage"]
fn a_single_server_keeps_the_log_that_rebuilds_a_damaged_file() {
    let machine = Machine::new();
    let start = || {
        machine.serve(
            "-b data -l unix:socket --memory 96M --checkpoint-log-min 50M",
            "ready, listening",
        )
    };
    let client = || Client::unix(&machine.path("socket")).unwrap();
    let mut server = start();
    put_jobs(&mut client(), 5000);
    flip_job(&machine.path("data"), 3000);
    assert_eq!(machine.run("backup --to backup -b data").code, Some(1));
    // A checkpoint becomes due.
    let mut producer = client();
    (0..1000).for_each(|_| {
        assert!(producer.put("0 0 60", &[b'x'; 60_000]).unwrap().starts_with("INSERTED"))
    });
    assert!(machine.output("cluster status -b data").contains("only a restart rebuilds it"));
    server.kill();
    let _server = start();
    expect_jobs(&mut client(), 5000);
}

#[test]
#[ignore = "release: damage"]
fn a_member_that_the_others_need_votes_again_before_it_downloads() {
    let mut scene = Scene::filled(Setup::Created);
    let (file, peek) = (scene.ruin(0), format!("peek {}", scene.cold_job()));
    scene.stop(2);
    assert!(scene.client(0).ask(&peek).is_err());
    scene.until_problems(1, "would cost the quorum", 1);
    assert!(scene.client(0).ask(&peek).is_err());
    scene.until_set_aside(0, &file);
    expect_jobs(&mut scene.client(0), scene.jobs);
}

#[test]
#[ignore = "release: damage"]
fn a_repair_does_not_hide_a_rollback() {
    for (setup, status) in [(Setup::Created, 10), (Setup::Declared, 75)] {
        let mut scene = Scene::filled(setup);
        let (data, copy) = (scene.hosts[1].data(), scene.hosts[1].path("copy"));
        scene.stop(1);
        assert!(
            std::process::Command::new("cp")
                .arg("-a")
                .args([&data, &copy])
                .status()
                .unwrap()
                .success()
        );
        scene.start(1);
        scene.client(1).put("0 0 60", b"job").unwrap();
        // Members tell each other twice a second how far their logs reach.
        std::thread::sleep(std::time::Duration::from_secs(2));
        scene.stop(1);
        fs::remove_dir_all(&data).unwrap();
        fs::rename(copy, &data).unwrap();
        fs::remove_file(scene.flip(1)).unwrap();
        scene.start(1);
        assert_eq!(scene.exit_status(1), Some(status));
        assert!(scene.hosts[1].log().contains("rolled back"));
    }
}

#[test]
#[ignore = "release: damage"]
fn a_mistake_that_a_start_tolerates_prevents_no_restart() {
    let mut scene = Scene::filled(Setup::Declared);
    let path = scene.hosts[0].path("cluster.toml");
    fs::write(&path, fs::read_to_string(&path).unwrap() + "[tubes.mail]\nmax_attemps = 3\n")
        .unwrap();
    let file = scene.ruin(1);
    scene.restart_for_scrub(1);
    scene.until_set_aside(1, &file);
    expect_jobs(&mut scene.client(1), scene.jobs);
}

#[test]
#[ignore = "release: damage"]
fn a_leader_that_loses_its_folder_of_run_files_repairs_itself() {
    let mut scene = Scene::filled(Setup::Created);
    scene.while_frozen(0, || fs::remove_dir_all(scene.hosts[0].data().join("runs")).unwrap());
    let mut producer = scene.client(1);
    for _ in 0..400 {
        assert!(producer.put("0 0 60", &[b'x'; 60_000]).unwrap().starts_with("INSERTED"));
    }
    wait_until("it is repaired", 4 * PATIENCE, || scene.hosts[0].data().join("damaged").exists());
    scene.expect_whole();
}

#[test]
#[ignore = "release: damage"]
fn a_single_server_saves_its_jobs_when_its_log_files_are_deleted() {
    let faults =
        ["rm wal/log-*", "rm wal/hard", "rm wal/*", "rm -r wal", "truncate -s 0 wal/log-*"];
    for (fault, is_stopped) in faults.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let machine = Machine::new();
        let start = || machine.serve("-b data -l unix:socket", "ready, listening");
        let client = || Client::unix(&machine.path("socket")).unwrap();
        let mut server = start();
        put_jobs(&mut client(), 1000);
        server.while_frozen(|| shell(&machine, &format!("cd data && {fault}")));
        if is_stopped {
            server.signal(Signal::TERM).unwrap();
            assert!(server.wait_for_end(PATIENCE).unwrap().success(), "{fault}");
        } else {
            wait_for_log(|| machine.log(), "found a damaged file");
            let is_well =
                || machine.run("cluster status --fail-on problem -b data").code == Some(0);
            wait_until("the damage has ended", PATIENCE, is_well);
            server.kill();
        }
        let _server = start();
        expect_jobs(&mut client(), 1000);
    }
}

#[test]
#[ignore = "release: damage"]
fn an_unreadable_log_file_counts_toward_a_failing_disk_but_a_deleted_one_does_not() {
    for is_deleted in [false, true] {
        let mut machine = Machine::new();
        if !is_deleted {
            let strace =
                "strace -D -f -qq -o /dev/null -e inject=openat:error=EIO -P data/wal/log-2";
            machine.wrapper = strace.split(' ').map(Into::into).collect();
        }
        let port = machine.port + 80;
        let _server =
            machine.serve(&format!("-b data -l unix:socket --metrics {port}"), "ready, listening");
        put_jobs(&mut Client::unix(&machine.path("socket")).unwrap(), 1000);
        if is_deleted {
            fs::remove_file(machine.path("data/wal/log-2")).unwrap();
        }
        machine.output("backup --to backup -b data");
        wait_for_log(|| machine.log(), "found a damaged file");
        // The metrics are read once per second.
        thread::sleep(Duration::from_secs(2));
        let incidents = get(port, "/metrics").value("beanpole_damage_incidents");
        assert_eq!(incidents, Some(if is_deleted { 0.0 } else { 1.0 }));
    }
}

#[test]
#[ignore = "release: damage"]
fn a_salvage_gets_past_a_copy_of_an_unreadable_job() {
    let machine = Machine::new();
    let mut server = machine.serve("-b data -l unix:socket --memory 96M", "ready, listening");
    put_jobs(&mut Client::unix(&machine.path("socket")).unwrap(), 5000);
    machine.output("backup --to backup -b data");
    let copy = "tube copy default --id 3000 --to saved --yes -b data";
    machine.output(copy);
    flip_job(&machine.path("data"), 3000);
    machine.output(copy);
    server.kill();
    assert_eq!(machine.json("recover --from data --to new")["jobs"], 4999);
}

#[test]
#[ignore = "release: damage"]
fn a_recovery_shows_that_a_damaged_survivor_is_newer_than_a_stale_one() {
    let mut scene = Scene::empty(Setup::Created);
    scene.stop(2);
    scene.fill(&[0, 1]);
    (0..2).for_each(|host| scene.kill(host));
    fs::remove_file(scene.flip(1)).unwrap();
    (1..3).for_each(|host| scene.start(host));
    scene.until_problems(2, "damaged file", 1);
    scene.until_problems(2, "cluster recover", 1);
    (1..3).for_each(|host| scene.kill(host));
    let [damaged, stale] = [1, 2].map(|host| {
        let said = scene.hosts[host].run(&format!("cluster recover {MEMBER} --foreground")).stderr;
        let (_, rest) = said.split_once(" at entry ").expect(&said);
        rest.split('.').next().unwrap().parse::<u64>().unwrap()
    });
    assert!(damaged > stale, "{damaged}, {stale}");
}

#[test]
#[ignore = "release: damage"]
fn a_declared_member_does_not_restart_into_an_invalid_tokens_file() {
    let scene = Scene::filled(Setup::Declared);
    fs::write(scene.hosts[1].data().join("credentials/tokens"), "no token\n").unwrap();
    scene.flip_with_header(1);
    scene.hosts[1].run(&format!("tube job {} {MEMBER}", scene.cold_job()));
    scene.until_problems(1, "cannot do that by itself", 1);
}
