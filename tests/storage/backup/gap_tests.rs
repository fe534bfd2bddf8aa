//! What `recover` makes of the commands that follow a damaged log entry.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use super::run_well;
use crate::migration::import::scene::server;
use crate::support::{Client, Server, Target};

const DAMAGED: &str = "the-damaged-entry";

struct Scene {
    client: Client,
    server: Server,
    data: PathBuf,
    scratch: TempDir,
}

impl Scene {
    /// A server with the jobs 1 and 2 in the tube `work`, which the client uses.
    fn new() -> Self {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let data = scratch.path().join("data");
        let mut server = server(Target::Beanpole, &data, &[]);
        let mut scene = Self { client: server.connect(), server, data, scratch };
        scene.ask("use work");
        assert_eq!([scene.put(), scene.put()], ["INSERTED 1", "INSERTED 2"]);
        scene
    }

    fn ask(&mut self, command: &str) -> String {
        self.client.ask(command).expect("the server answers")
    }

    fn put(&mut self) -> String {
        self.client.put("0 0 60", b"job").expect("the server answers")
    }

    fn put_with_key(&mut self, key: &str) -> String {
        self.ask(&format!("key {key}"));
        self.put()
    }

    fn tube(&self, line: &str) {
        let words: Vec<&str> = std::iter::once("tube").chain(line.split(' ')).collect();
        run_well(&words, &[("--data-dir", &self.data)]);
    }

    fn stat(&mut self, tube: &str, key: &str) -> u64 {
        let stats = self.ask(&format!("stats-tube {tube}"));
        let value = stats.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
        value.unwrap_or_else(|| panic!("{tube}: {stats}")).parse().expect("a number")
    }

    /// Writes the entry that will be damaged.
    fn gap(&mut self) {
        self.ask(&format!("watch {DAMAGED}"));
        // Commits the watch, which would otherwise share the entry of the next command.
        self.ask("list-tubes");
    }

    /// Damages the log, and continues with a recovered server. Returns the report.
    fn recover(&mut self) -> String {
        self.server.kill();
        let log = self.data.join("wal/log-1");
        let mut bytes = fs::read(&log).expect("it exists");
        let at = memchr::memmem::find(&bytes, DAMAGED.as_bytes()).expect("it was logged");
        // One bit would be corrected.
        bytes[at] ^= 3;
        fs::write(log, bytes).expect("it can be written");
        let from = std::mem::replace(&mut self.data, self.scratch.path().join("recovered"));
        let report = run_well(&["recover"], &[("--from", &from), ("--to", &self.data)]);
        self.server = server(Target::Beanpole, &self.data, &[]);
        self.client = self.server.connect();
        report
    }
}

#[test]
fn jobs_that_were_copied_and_cleared_survive() {
    let mut scene = Scene::new();
    scene.gap();
    scene.tube("copy work --to kept --yes");
    scene.tube("clear work --yes");
    let report = scene.recover();
    assert_eq!(scene.stat("kept", "current-jobs-ready"), 2);
    assert_eq!(scene.stat("work", "current-jobs-buried"), 2);
    assert!(report.contains("2 jobs are buried") && report.contains("them: 1, 2\n"), "{report}");
}

#[test]
fn a_refused_delete_loses_no_job() {
    let mut scene = Scene::new();
    scene.gap();
    let mut worker = scene.server.connect();
    assert!(worker.ask("reserve-job 1").expect("the server answers").starts_with("RESERVED"));
    assert_eq!(scene.ask("delete 1"), "NOT_FOUND");
    let report = scene.recover();
    assert_eq!(scene.ask("kick-job 1"), "KICKED");
    assert!(report.contains("them: 1\n"), "{report}");
}

#[test]
fn a_put_with_a_key_makes_one_job() {
    let mut scene = Scene::new();
    scene.put_with_key("before");
    scene.gap();
    for key in ["before", "after", "after", "after"] {
        scene.put_with_key(key);
    }
    scene.recover();
    assert_eq!(scene.stat("work", "current-jobs-ready"), 4);
    scene.ask("use work");
    assert_eq!(scene.put_with_key("before"), "INSERTED 3");
    assert!(scene.put_with_key("after").starts_with("INSERTED"));
    assert_eq!(scene.stat("work", "current-jobs-ready"), 4);
}

#[test]
fn puts_that_a_rule_may_have_refused_are_kept_and_reported() {
    let mut scene = Scene::new();
    scene.tube("set work max_jobs=2");
    scene.gap();
    assert_eq!([scene.put(), scene.put()], ["OUT_OF_MEMORY"; 2]);
    let report = scene.recover();
    assert_eq!(scene.stat("work", "current-jobs-ready"), 4);
    assert!(report.contains("2 of these may have been refused by max_jobs"), "{report}");
    assert!(report.contains("bury, kick, release, move"), "{report}");
}

#[test]
fn pauses_before_and_after_the_gap_are_kept() {
    let mut scene = Scene::new();
    scene.ask("pause-tube default 1000");
    scene.ask("use mail");
    scene.put();
    scene.gap();
    scene.ask("pause-tube mail 2000");
    scene.tube("pause work --for 3000s");
    scene.recover();
    assert_eq!(
        ["default", "mail", "work"].map(|tube| scene.stat(tube, "pause")),
        [1000, 2000, 3000]
    );
}

#[test]
fn a_different_put_under_a_known_key_is_kept_because_the_key_may_have_expired() {
    let mut scene = Scene::new();
    scene.put_with_key("key");
    scene.gap();
    scene.ask("use other");
    scene.put_with_key("key");
    scene.recover();
    assert_eq!(scene.stat("other", "current-jobs-ready"), 1);
}

/// As on a member that has installed a snapshot.
#[test]
fn a_log_that_lacks_the_entries_of_a_damaged_checkpoint_is_not_taken_for_complete() {
    let mut scene = Scene::new();
    let [log, backup, new] = ["log", "backup", "new"].map(|name| scene.scratch.path().join(name));
    let wal = scene.data.join("wal");
    scene.server.kill();
    assert!(
        std::process::Command::new("cp").arg("-r").args([&wal, &log]).status().unwrap().success()
    );
    scene.server = server(Target::Beanpole, &scene.data, &[]);
    scene.client = scene.server.connect();
    scene.put();
    run_well(&["backup"], &[("-b", &scene.data), ("--to", &backup)]);
    scene.server.kill();
    fs::remove_dir_all(&wal).and_then(|()| fs::rename(log, wal)).unwrap();
    for entry in fs::read_dir(scene.data.join("checkpoints")).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(path, bytes).unwrap();
    }
    let said = run_well(&["recover"], &[("--from", &scene.data), ("--to", &new)]);
    assert!(said.contains("other jobs in damaged parts"), "{said}");
    server(Target::Beanpole, &new, &[]).connect().expect_prefix("peek 3", "FOUND 3");
}
