//! Crashes of both servers, with what each promises. Also tests that a server that breaks its promises would
//! be noticed.

use std::fs;
use std::path::Path;

use super::disk::Disk;
use super::rounds::{Course, Crash, Kill, run};
use crate::support::{Random, Server, Target, alone, left_out, number_from_environment};

const ROUNDS: usize = 10;
/// With two rounds, there is an old copy of the directory.
const ROUNDS_OF_BROKEN: usize = 2;
/// Enough for the second round to delete some jobs of the first, however slow the machine is.
const WRITES_OF_BROKEN: u64 = 500;
const CLIENTS: u32 = 16;
/// The promises that a lost job breaks.
const LOST: &[&str] = &["Q1"];
/// The promises that a deleted job breaks if it exists again.
const BACK: &[&str] = &["Q2"];

#[test]
fn beanpole_loses_nothing_when_killed() {
    expect_kept(&course(Target::Beanpole, &[]), &mut kill());
}

#[test]
#[ignore = "release: long"]
fn beanstalkd_loses_nothing_when_killed() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("the check of the crash test: beanstalkd is not installed");
    }
    expect_kept(&Course { rounds: 5, ..course(Target::Beanstalkd, &["-f0"]) }, &mut kill());
}

#[test]
#[ignore = "release: long"]
fn beanpole_loses_nothing_in_a_power_failure() {
    match Disk::mount(Target::Beanpole) {
        Ok(mut disk) => expect_kept(&course(Target::Beanpole, &[]), &mut disk),
        Err(why) => left_out(&format!("the file system going down under beanpole: {why}")),
    }
}

#[test]
#[ignore = "release: long"]
fn a_power_failure_loses_unsynced_jobs() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("the check of the file system going down: beanstalkd is not installed");
    }
    let _alone = alone();
    match Disk::mount(Target::Beanstalkd) {
        Ok(mut disk) => expect_broken(&course(Target::Beanstalkd, &["-F"]), &mut disk, LOST),
        Err(why) => left_out(&format!("the check of the file system going down: {why}")),
    }
}

#[test]
fn a_lost_directory_is_noticed() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("the check of lost directories: beanstalkd is not installed");
    }
    let mut forgetful = Forgetful(kill());
    expect_broken(&course(Target::Beanstalkd, &["-F"]), &mut forgetful, LOST);
}

#[test]
fn an_old_copy_of_the_directory_is_noticed() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("the check of lost directories: beanstalkd is not installed");
    }
    let mut rewinding = Rewinding { kill: kill(), saved: tempfile::tempdir().unwrap() };
    expect_broken(&course(Target::Beanstalkd, &["-F"]), &mut rewinding, BACK);
}

fn kill() -> Kill {
    Kill(tempfile::tempdir().expect("a temporary directory can be made"))
}

fn course(target: Target, flags: &[&str]) -> Course {
    Course {
        target,
        flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
        rounds: number_from_environment("BEANPOLE_ROUNDS").unwrap_or(ROUNDS),
        writes: 1,
        clients: CLIENTS,
        seed: number_from_environment("BEANPOLE_SEED").unwrap_or_else(Random::fresh_seed),
    }
}

fn expect_kept(course: &Course, crash: &mut dyn Crash) {
    let _alone = alone();
    let verdict = run(course, crash).unwrap_or_else(|why| panic!("seed {}: {why}", course.seed));
    assert!(verdict.broken.is_empty(), "seed {}: {verdict:#?}", course.seed);
}

/// At least one of `promises` must be broken.
fn expect_broken(course: &Course, crash: &mut dyn Crash, promises: &[&str]) {
    let course = &Course { rounds: ROUNDS_OF_BROKEN, writes: WRITES_OF_BROKEN, ..course.clone() };
    let verdict = match run(course, crash) {
        Ok(verdict) => verdict,
        // beanstalkd can end up with jobs that cannot be drained after an old copy has come back. The run has then
        // failed before its history is judged.
        Err(why) if promises == BACK && why.starts_with("not empty within") => return,
        Err(why) => panic!("seed {}: {why}", course.seed),
    };
    let is_noticed = promises.iter().any(|name| verdict.broken.contains_key(name));
    assert!(is_noticed, "seed {}: {verdict:#?}", course.seed);
}

/// A crash that also removes the data directory.
struct Forgetful(Kill);

impl Crash for Forgetful {
    fn data(&self) -> &Path {
        self.0.data()
    }

    fn crash(&mut self, server: &mut Server) -> Result<(), String> {
        self.0.crash(server)?;
        fs::remove_dir_all(self.data().join("data")).map_err(|error| error.to_string())
    }
}

/// A crash that restores the directory from the last crash.
struct Rewinding {
    kill: Kill,
    saved: tempfile::TempDir,
}

impl Crash for Rewinding {
    fn data(&self) -> &Path {
        self.kill.data()
    }

    fn crash(&mut self, server: &mut Server) -> Result<(), String> {
        self.kill.crash(server)?;
        let data = self.data().join("data");
        let now = tempfile::tempdir().map_err(|error| error.to_string())?;
        copy_files(&data, now.path())?;
        if fs::read_dir(self.saved.path()).is_ok_and(|mut files| files.next().is_some()) {
            fs::remove_dir_all(&data).map_err(|error| error.to_string())?;
            fs::create_dir(&data).map_err(|error| error.to_string())?;
            copy_files(self.saved.path(), &data)?;
        }
        self.saved = now;
        Ok(())
    }
}

fn copy_files(from: &Path, to: &Path) -> Result<(), String> {
    for entry in fs::read_dir(from).map_err(|error| error.to_string())? {
        let entry = entry.map_err(|error| error.to_string())?;
        fs::copy(entry.path(), to.join(entry.file_name())).map_err(|error| error.to_string())?;
    }
    Ok(())
}
