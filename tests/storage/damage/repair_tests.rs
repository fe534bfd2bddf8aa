//! Each way in which damage comes to light ends with three healthy voters.

use std::fs;
use std::time::Duration;

use super::scene::{Scene, Setup, expect_jobs, files, flip_bit, put_jobs, ruin_record};
use crate::support::{
    Cluster, ClusterOptions, MEMBER, PATIENCE, cluster_options, now, wait_for_log, wait_until,
};

const SETUPS: [Setup; 2] = [Setup::Created, Setup::Declared];

#[test]
#[ignore = "release: damage"]
fn a_returning_member_catches_up_although_the_leader_is_damaged() {
    for setup in SETUPS {
        let mut scene = Scene::empty(setup);
        scene.stop(2);
        scene.fill(&[0, 1]);
        let (file, id) = (scene.ruin(0), scene.id(0));
        scene.start(2);
        scene.until_set_aside(0, &file);
        scene.expect_whole();
        assert_eq!(scene.id(0), id);
    }
}

#[test]
#[ignore = "release: damage"]
fn a_replacement_finishes_although_the_leader_is_damaged() {
    for setup in SETUPS {
        let mut scene = Scene::filled(setup);
        let (file, id) = (scene.ruin(0), scene.id(2));
        scene.stop(2);
        fs::remove_dir_all(scene.hosts[2].data()).unwrap();
        scene.replace(2, id);
        scene.until_set_aside(0, &file);
        scene.expect_whole();
    }
}

#[test]
#[ignore = "release: damage"]
fn a_backup_of_a_damaged_member_succeeds() {
    for setup in SETUPS {
        let mut scene = Scene::filled(setup);
        scene.flip(0);
        let ended =
            scene.hosts[0].command(&format!("backup --to backup {MEMBER}")).output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        assert_eq!(scene.hosts[0].json("backup check backup")["jobs"], scene.jobs);
        scene.expect_whole();
    }
}

#[test]
#[ignore = "release: damage"]
fn a_backup_waits_for_a_restart_that_needs_no_download() {
    let scene = Scene::empty(Setup::Created);
    put_jobs(&mut scene.client(0), scene.jobs);
    // The oldest file is verified first, so the others are still being read when the member restarts.
    flip_bit(&files(&scene.hosts[0].data().join("runs"), "run-")[0], 20);
    let ended = scene.hosts[0].command(&format!("backup --to backup {MEMBER}")).output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    assert!(scene.hosts[0].log().contains("restarting"));
    assert_eq!(scene.hosts[0].json("backup check backup")["jobs"], scene.jobs);
}

#[test]
#[ignore = "release: damage"]
fn a_streamed_backup_comes_from_the_one_intact_member() {
    let mut scene = Scene::filled(Setup::Created);
    let operator = scene.hosts[0].log_in(&format!("--admin ops {MEMBER}"));
    let file = scene.ruin(0);
    scene.ruin(1);
    let archive = fs::File::create(operator.path("backup.tar")).unwrap();
    let ended =
        operator.command("backup --to - --profile default").stdout(archive).output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    assert_eq!(operator.json("backup check backup.tar")["jobs"], scene.jobs);
    scene.until_set_aside(0, &file);
    scene.until_healthy();
}

#[test]
#[ignore = "release: damage"]
fn a_member_repairs_the_job_that_a_worker_reserves() {
    for setup in SETUPS {
        let mut scene = Scene::filled(setup);
        let file = scene.ruin(0);
        assert!(scene.client(0).ask(&format!("reserve-job {}", scene.cold_job())).is_err());
        scene.expect_whole();
        scene.until_set_aside(0, &file);
    }
}

#[test]
#[ignore = "release: damage"]
fn a_follower_starts_although_files_are_missing() {
    for setup in SETUPS {
        let mut scene = Scene::filled(setup);
        let (data, id) = (scene.hosts[1].data(), scene.id(1));
        scene.stop(1);
        fs::remove_file(scene.flip(1)).unwrap();
        // The last release has not written this file.
        drop(fs::remove_file(data.join("integrity")));
        scene.start(1);
        scene.expect_whole();
        scene.stop(1);
        ["checkpoints", "runs"].iter().for_each(|it| fs::remove_dir_all(data.join(it)).unwrap());
        scene.start(1);
        scene.expect_whole();
        assert_eq!(scene.id(1), id);
    }
}

#[test]
#[ignore = "release: damage"]
fn the_third_member_repairs_two_that_have_found_the_same_job_damaged() {
    for setup in SETUPS {
        let mut scene = Scene::filled(setup);
        let damaged = [1, 2].map(|host| (host, scene.ruin(host)));
        damaged.iter().for_each(|(host, _)| scene.restart_for_scrub(*host));
        damaged.iter().for_each(|(host, file)| scene.until_set_aside(*host, file));
        scene.expect_whole();
    }
}

#[test]
#[ignore = "release: damage"]
fn a_damaged_checkpoint_is_written_again_without_a_restart() {
    let mut scene = Scene::filled(Setup::Created);
    scene.stop(1);
    let newest = files(&scene.hosts[1].data().join("checkpoints"), "checkpoint-").pop().unwrap();
    flip_bit(&newest, 100_000);
    scene.start(1);
    wait_until("newer checkpoints replace it", PATIENCE, || !newest.exists());
    scene.expect_whole();
    assert!(!scene.hosts[1].log().contains("restarting"));
}

#[test]
#[ignore = "release: damage"]
fn a_member_of_a_manual_setup_rebuilds_a_file_from_its_log_and_then_copies_one() {
    let flags = ["--memory", "96M"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::start_with(ClusterOptions { flags, ..cluster_options() }).unwrap();
    put_jobs(&mut cluster.client(0), 5000);
    for is_in_checkpoint in [false, true] {
        if is_in_checkpoint {
            crate::support::Machine::new()
                .output(&format!("backup --to backup -b {}", cluster.data(0).display()));
            // It has cached the records that it has served.
            cluster.kill(0);
            cluster.restart(0);
            cluster.wait_serving(0);
        }
        ruin_record(&cluster.data(0), 3000);
        assert!(cluster.client(0).ask("peek 3000").is_err());
        cluster.wait_serving(0);
        expect_jobs(&mut cluster.client(0), 5000);
        assert_eq!(cluster.logs().contains("a copy from another member"), is_in_checkpoint);
    }
}

#[test]
#[ignore = "release: damage"]
fn a_member_with_a_damaged_log_is_replaced_under_a_new_id() {
    for setup in SETUPS {
        let mut scene = Scene::filled(setup);
        let id = scene.id(1);
        scene.stop(1);
        files(&scene.hosts[1].data().join("wal"), "log-").iter().for_each(|it| flip_bit(it, 140));
        scene.start(1);
        assert_eq!(scene.exit_status(1), Some(if setup == Setup::Declared { 75 } else { 10 }));
        if setup == Setup::Created {
            wait_for_log(|| scene.hosts[1].log(), &format!("--replace {id}`"));
        }
        scene.replace(1, id);
        scene.expect_whole();
        assert!(scene.id(1) > 3 && scene.hosts[1].data().join("previous-1/wal").exists());
    }
}

#[test]
#[ignore = "release: damage"]
fn running_members_replace_their_damaged_logs_before_a_power_failure() {
    let mut scene = Scene::empty(Setup::Created);
    scene.jobs = 500;
    put_jobs(&mut scene.client(0), scene.jobs);
    scene.until_healthy();
    let segments = |host: usize| files(&scene.hosts[host].data().join("wal"), "log-");
    flip_bit(&segments(0)[0], 140);
    fs::remove_file(&segments(1)[1]).unwrap();
    segments(2).iter().for_each(|it| flip_bit(it, 140));
    scene.back_up(&[0, 1, 2]);
    for host in &scene.hosts {
        wait_for_log(|| host.log(), "found a damaged file");
    }
    scene.until_healthy();
    (0..3).for_each(|host| scene.kill(host));
    (0..3).for_each(|host| scene.start(host));
    scene.expect_whole();
}

#[test]
#[ignore = "release: damage"]
fn a_member_repairs_its_log_before_it_restarts_for_a_run_file() {
    let mut scene = Scene::filled(Setup::Created);
    files(&scene.hosts[1].data().join("wal"), "log-").iter().for_each(|it| flip_bit(it, 50));
    let run = scene.flip_with_header(1);
    scene.hosts[1].run(&format!("tube job {} {MEMBER}", scene.cold_job()));
    scene.until_set_aside(1, &run);
    scene.expect_whole();
}

#[test]
#[ignore = "release: damage"]
fn ten_times_the_backlog_is_repaired_within_the_memory_budget() {
    let mut scene = Scene::empty(Setup::Created);
    scene.jobs *= 10;
    scene.fill(&[0, 1, 2]);
    scene.ruin(1);
    // A restart resets the peak of a process.
    let peak_kib = |host| -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", scene.pid(host))).ok()?;
        status
            .lines()
            .find_map(|it| it.strip_prefix("VmHWM:")?.trim_end_matches("kB").trim().parse().ok())
    };
    let mut backup = scene.hosts[1].command(&format!("backup --to - {MEMBER}"));
    let mut backup =
        crate::support::Process::start(backup.stdout(std::process::Stdio::null())).unwrap();
    let (began, mut peak) = (now(), 0);
    wait_until("the backup has waited for the repair", Duration::from_secs(600), || {
        peak = (0..3).filter_map(peak_kib).fold(peak, u64::max);
        backup.ended().inspect(|status| assert!(status.success())).is_some()
    });
    println!(
        "| {} jobs, found, repaired and backed up in {:.0?} | peak {} MiB |",
        scene.jobs,
        now() - began,
        peak >> 10
    );
    assert!((1..96 << 10).contains(&peak), "{peak} KiB");
    scene.expect_whole();
}
