//! After an import, beanpole has the jobs that beanstalkd has after a restart.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tempfile::TempDir;

use super::scene::{expect_same, import, import_command, jobs, order, server, work};
use crate::support::{
    LoopDisk, PATIENCE, Process, Random, Server, ServerOptions, Target, alone, left_out, now,
    number_from_environment, run_to_end,
};

/// The exit status for a data directory that cannot be used.
const EXIT_DATA_DIR: i32 = 10;

/// The size of a disk that is filled.
const DISK_BYTES: u64 = 64 << 20;

struct Scene {
    /// A log of beanstalkd, an exact copy of it, and a directory for beanpole.
    log: PathBuf,
    copy: PathBuf,
    data: PathBuf,
    /// An empty working directory.
    work: PathBuf,
    greatest: u64,
    _dir: TempDir,
}

impl Scene {
    /// Lets beanstalkd write a log, and kills it several times. `None` without beanstalkd.
    fn new(seed: u64, steps: u64, flags: &[&str]) -> Option<Self> {
        if Target::Beanstalkd.program().is_none() {
            left_out("import: beanstalkd, to import from, is not installed");
            return None;
        }
        let dir = tempfile::tempdir().expect("a temporary directory can be made");
        let [log, copy, data, work_dir] =
            ["log", "copy", "data", "work"].map(|name| dir.path().join(name));
        for dir in [&log, &work_dir] {
            fs::create_dir(dir).expect("it is new");
        }
        let mut random = Random::new(seed);
        let mut beanstalkd = server(Target::Beanstalkd, &log, flags);
        let mut greatest = 0;
        for _ in 0..3 {
            greatest = work(&mut beanstalkd.connect(), &mut random, steps / 3).max(greatest);
            beanstalkd.kill();
            beanstalkd.restart();
        }
        greatest = work(&mut beanstalkd.connect(), &mut random, 20).max(greatest);
        beanstalkd.kill();
        copy_files(&log, &copy);
        Some(Self { log, copy, data, work: work_dir, greatest, _dir: dir })
    }
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir(to).expect("it is new");
    for entry in fs::read_dir(from).expect("the directory is there") {
        let path = entry.expect("it can be read").path();
        fs::copy(&path, to.join(path.file_name().expect("a file has a name")))
            .expect("it can be copied");
    }
}

/// The number of bytes that are not zero.
fn used(file: &PathBuf) -> usize {
    fs::read(file).expect("it was copied").iter().filter(|byte| **byte != 0).count()
}

/// Imports, and compares beanpole with a beanstalkd that starts with the copy.
fn expect_the_jobs_of_beanstalkd(scene: &Scene, flags: &[&str]) {
    let imported = import(&scene.log, &[], Some(&scene.data));
    assert_eq!(imported.code, Some(0), "{}", imported.stderr);
    let mut beanstalkd = server(Target::Beanstalkd, &scene.copy, flags);
    let mut beanpole = server(Target::Beanpole, &scene.data, &[]);
    let ask = |server: &mut Server| jobs(&mut server.connect(), scene.greatest);
    let began = now();
    let (expected, found) = (ask(&mut beanstalkd), ask(&mut beanpole));
    assert!(expected.len() > 50, "{} jobs", expected.len());
    expect_same(&expected, &found, began);
    crate::jobs::admin_requests::bytes_tests::expect_bytes_of_jobs(&scene.data);
    // A start from the log of beanpole, too.
    beanpole.kill();
    beanpole.restart();
    expect_same(&expected, &ask(&mut beanpole), began);
    let (expected_order, expected_next) = order(&mut beanstalkd.connect());
    let (found_order, next) = order(&mut beanpole.connect());
    assert_eq!(found_order, expected_order);
    assert!(next >= expected_next, "{next}, {expected_next}");
}

fn compare_random(seed: u64, steps: u64, flags: &[&str]) {
    // Shown if the test fails.
    eprintln!("BEANPOLE_SEED={seed}");
    if let Some(scene) = Scene::new(seed, steps, flags) {
        expect_the_jobs_of_beanstalkd(&scene, flags);
    }
}

#[test]
fn after_an_import_each_job_is_as_after_a_restart_of_beanstalkd() {
    let seed = number_from_environment("BEANPOLE_SEED").unwrap_or_else(Random::fresh_seed);
    // Many small files, and one.
    compare_random(seed, 1500, &["-s", "8192"]);
    compare_random(seed, 300, &[]);
}

#[test]
#[ignore = "release: variants"]
fn after_many_imports_each_job_is_as_after_a_restart_of_beanstalkd() {
    for _ in 0..10 {
        compare_random(Random::fresh_seed(), 3000, &["-s", "16384"]);
    }
}

#[test]
fn the_log_of_a_full_disk_is_imported_and_an_import_on_a_full_disk_leaves_nothing() {
    let flags = ["-s", "8192"];
    let _alone = alone();
    let disk = match LoopDisk::mount(DISK_BYTES) {
        Ok(disk) => disk,
        Err(why) => return left_out(&format!("import from a full disk: {why}")),
    };
    let Some(mut scene) = Scene::new(5, 0, &flags) else { return };
    scene.log = disk.path().join("log");
    fs::create_dir(&scene.log).expect("it is new");
    let mut beanstalkd = server(Target::Beanstalkd, &scene.log, &flags);
    let (mut client, mut random) = (beanstalkd.connect(), Random::new(5));
    scene.greatest = work(&mut client, &mut random, 500);
    disk.fill().expect("the disk is ours");
    scene.greatest = work(&mut client, &mut random, 500).max(scene.greatest);
    beanstalkd.kill();
    fs::remove_dir_all(&scene.copy).expect("it was copied");
    copy_files(&scene.log, &scene.copy);
    let full = disk.path().join("data");
    let refused = import(&scene.log, &[], Some(&full));
    assert_eq!(refused.code, Some(1), "{}", refused.stderr);
    assert!(refused.stderr.contains("No space left"), "{}", refused.stderr);
    assert!(!full.join("identity").exists() && !full.join("checkpoints").exists());
    expect_the_jobs_of_beanstalkd(&scene, &flags);
}

#[test]
fn an_import_into_a_running_server_can_be_cut_short_and_repeated() {
    let Some(scene) = Scene::new(6, 3000, &[]) else { return };
    let mut beanstalkd = server(Target::Beanstalkd, &scene.copy, &[]);
    let (expected, _) = order(&mut beanstalkd.connect());
    let data = scene.work.join("running");
    let mut beanpole = server(Target::Beanpole, &data, &[]);
    beanpole.connect().expect_prefix("stats", "OK ");
    let command = || {
        let mut command = import_command(&scene.log);
        command.arg("--to").env("BEANPOLE_DATA_DIR", &data);
        command
    };
    // Killed after the first jobs have come.
    let mut cut_short = Process::start(command().stdout(Stdio::null())).expect("it can be started");
    let mut client = beanpole.connect();
    let deadline = now() + PATIENCE;
    while client.ask("stats").expect("it answers").contains("total-jobs: 0\n") && now() < deadline {
    }
    cut_short.kill();
    let repeated = run_to_end(&mut command()).expect("it ends");
    assert_eq!(repeated.code, Some(0), "{}", repeated.stderr);
    let again = run_to_end(&mut command()).expect("it ends");
    assert!(again.stdout.contains("put 0 jobs"), "{}", again.stdout);
    let (found, _) = order(&mut client);
    let bodies = |order: &[String]| {
        let body = |reply: &String| reply.split_once("\r\n").expect("it has a body").1.to_owned();
        let mut bodies: Vec<_> = order.iter().map(body).collect();
        bodies.sort_unstable();
        bodies
    };
    assert_eq!(bodies(&found), bodies(&expected));
}

#[test]
fn a_dry_run_says_what_is_there_and_makes_nothing() {
    let Some(scene) = Scene::new(7, 300, &["-s", "8192"]) else { return };
    let ended = import(&scene.log, &["--dry-run"], Some(&scene.data));
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
    assert!(ended.stdout.contains("TUBE") && ended.stdout.contains("mails"), "{}", ended.stdout);
    assert!(!scene.data.exists());
}

#[test]
fn damage_is_refused_by_name_unless_it_may_be_skipped() {
    let Some(scene) = Scene::new(8, 300, &[]) else { return };
    let files = fs::read_dir(&scene.copy).expect("the directory is there");
    let files = files.map(|entry| entry.expect("it can be read").path());
    let is_log = |path: &PathBuf| path.extension().is_some();
    // The first record of the fullest file.
    let file = files.filter(is_log).max_by_key(used).expect("beanstalkd has written it");
    let mut bytes = fs::read(&file).expect("it was copied");
    bytes[4] = 201;
    fs::remove_file(&file).expect("it is there");
    fs::write(&file, bytes).expect("it can be written");
    let refused = import(&scene.copy, &[], Some(&scene.data));
    assert_eq!(refused.code, Some(1), "{}", refused.stderr);
    assert!(refused.stderr.contains("--skip-damaged"), "{}", refused.stderr);
    let named = format!("DAMAGED: {}: ", file.display());
    assert!(refused.stdout.contains(&named), "{}", refused.stdout);
    let skipped = import(&scene.copy, &["--skip-damaged"], Some(&scene.data));
    assert_eq!(skipped.code, Some(0), "{}", skipped.stderr);
    let kept = fs::read(scene.data.join("skipped")).expect("it was written");
    assert!(kept.windows(named.len() - 9).any(|part| part == &named.as_bytes()[9..]));
    server(Target::Beanpole, &scene.data, &[]);
}

#[test]
fn a_directory_in_use_and_one_with_data_are_refused() {
    let Some(scene) = Scene::new(9, 30, &[]) else { return };
    let running = server(Target::Beanstalkd, &scene.log, &[]);
    let refused = import(&scene.log, &[], Some(&scene.data));
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("is in use by beanstalkd"), "{}", refused.stderr);
    assert!(!scene.data.exists());
    drop(running);
    assert_eq!(import(&scene.log, &[], Some(&scene.data)).code, Some(0));
    let refused = import(&scene.log, &[], Some(&scene.data));
    assert_eq!(refused.code, Some(EXIT_DATA_DIR));
    assert!(refused.stderr.contains("already contains server data"), "{}", refused.stderr);
}

#[test]
fn a_start_on_a_log_of_beanstalkd_names_the_import() {
    let Some(scene) = Scene::new(10, 30, &[]) else { return };
    let options = ServerOptions { data: Some(scene.log), ..Default::default() };
    let refused =
        Server::try_start(Target::Beanpole, options).expect_err("it is not its directory");
    assert!(refused.contains("beanpole import --from"), "{refused}");
}
