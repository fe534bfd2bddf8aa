//! The server of the container image on a volume of beanstalkd. `packaging/tests/containers` has the cases that need a container.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::scene::server;
use crate::support::{Client, Process, Target, left_out, run_to_end, wait_for_log};

/// The image's entry point with this command, in `root`.
fn container(root: &Path, words: &str) -> Command {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    command.env("IN_BEANPOLE_IMAGE", "1").current_dir(root).args(words.split(' '));
    command
}

/// Starts a server, sends one command, and kills it.
fn ask(root: &Path, words: &str, command: &str) -> String {
    let log = File::create(root.join("log")).expect("the directory is writable");
    let mut container = container(root, &format!("{words} -l unix:socket"));
    let _process = Process::logging(&mut container, log).expect("it starts");
    wait_for_log(|| fs::read_to_string(root.join("log")).expect("it exists"), "ready, listening");
    Client::unix(&root.join("socket")).and_then(|mut it| it.ask(command)).expect("it serves")
}

fn refusal(root: &Path, words: &str, status: i32) -> String {
    let ended = run_to_end(&mut container(root, words)).expect("it ends");
    assert_eq!(ended.code, Some(status), "{ended:?}");
    ended.stderr
}

fn put_with_beanstalkd(root: &Path) {
    let mut old = server(Target::Beanstalkd, &root.join("data"), &["-s", "65536"]);
    old.connect().put("0 0 60", b"old").expect("it serves");
}

/// A directory whose `data` has a binlog with one job.
fn with_binlog() -> Option<TempDir> {
    if Target::Beanstalkd.program().is_none() {
        left_out("the import by the image: beanstalkd is not installed");
        return None;
    }
    let root = tempfile::tempdir().expect("a temporary directory can be made");
    fs::create_dir(root.path().join("data")).expect("the directory is writable");
    put_with_beanstalkd(root.path());
    Some(root)
}

#[test]
fn a_binlog_is_imported_once_under_each_name_of_the_program() {
    let Some(root) = with_binlog() else { return };
    let binlog = || fs::read(root.path().join("data/binlog.1")).expect("it stays");
    let before = binlog();
    assert_eq!(ask(root.path(), "beanstalkd -b data", "peek 1"), "FOUND 1 3\r\nold");
    assert_eq!(ask(root.path(), "/usr/bin/beanstalkd -b data", "delete 1"), "DELETED");
    assert_eq!(ask(root.path(), "-b data", "peek 1"), "NOT_FOUND");
    assert!(binlog() == before);
}

#[test]
fn jobs_that_beanstalkd_has_written_after_the_import_are_not_ignored() {
    let Some(root) = with_binlog() else { return };
    assert_eq!(ask(root.path(), "-b data", "put 0 0 60 3\r\nnew"), "INSERTED 2");
    put_with_beanstalkd(root.path());
    let text = refusal(root.path(), "-l unix:socket -b data", 10);
    assert!(text.contains("were not imported") && text.contains("--keep-queue"), "{text}");
}

#[test]
fn a_volume_without_a_binlog_is_the_data_directory() {
    let root = tempfile::tempdir().expect("a temporary directory can be made");
    assert_eq!(ask(root.path(), "beanstalkd -b data", "put 0 0 60 1\r\na"), "INSERTED 1");
    assert!(root.path().join("data/identity").exists());
}

#[test]
fn a_command_for_a_shell_is_told_what_to_write() {
    let text = refusal(Path::new("/"), "/bin/sh -c beanstalkd", 5);
    assert!(text.contains("`command: beanstalkd "), "{text}");
}
