//! Backups as tar archives.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use super::{run, run_well};
use crate::migration::import::scene::server;
use crate::support::Target;

fn beanpole(arguments: &[&str], data: &Path) -> Command {
    let mut command = Command::new(Target::Beanpole.program().expect("the tests have built it"));
    command.args(arguments).arg("--data-dir").arg(data);
    command
}

fn back_up(data: &Path) -> Output {
    beanpole(&["backup", "--to", "-"], data).output().expect("it runs")
}

/// The archive of a server with one job.
fn archive(scratch: &Path) -> PathBuf {
    let [data, archive] = ["data", "jobs.tar"].map(|name| scratch.join(name));
    let mut server = server(Target::Beanpole, &data, &[]);
    server.connect().put("0 0 60", b"archived").expect("the server answers");
    let made = back_up(&data);
    assert!(made.status.success(), "{made:?}");
    fs::write(&archive, made.stdout).expect("it can be written");
    archive
}

#[test]
fn a_failed_backup_is_not_a_valid_archive() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let failed = back_up(scratch.path());
    assert_eq!((failed.status.code(), failed.stdout.len()), (Some(69), 0));
}

#[test]
fn an_archive_is_not_written_to_a_terminal() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let flags = rustix::fs::OFlags::NOCTTY.bits().cast_signed();
    let terminal = File::options().write(true).custom_flags(flags).open("/dev/ptmx");
    let mut command = beanpole(&["backup", "--to", "-"], scratch.path());
    let refused = command.stdout(terminal.expect("a new terminal")).output().expect("it runs");
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("terminal"), "{refused:?}");
}

#[test]
fn files_in_an_archive_have_the_date_of_the_backup() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let before = fs::metadata(scratch.path()).expect("it exists").mtime().cast_unsigned();
    let mut archive = tar::Archive::new(File::open(archive(scratch.path())).expect("it exists"));
    let entries = archive.entries().expect("it is an archive");
    let dates: Vec<u64> =
        entries.map(|it| it.and_then(|it| it.header().mtime()).expect("a date")).collect();
    assert_eq!(dates.len(), 2);
    assert!(dates.iter().all(|date| (before..before + 3600).contains(date)), "{dates:?}");
}

#[test]
fn an_archive_is_checked_and_restored_from_a_file_or_standard_input() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let archive = archive(scratch.path());
    let said = run_well(&["backup"], &[("check", &archive)]);
    assert!(said.contains("Jobs: 1,"), "{said}");
    for (from, name) in [(archive.to_str().expect("it is UTF-8"), "file"), ("-", "input")] {
        let data = scratch.path().join(name);
        let input = File::open(&archive).expect("it exists");
        let restored = beanpole(&["restore", "--from", from], &data).stdin(input).output();
        assert!(restored.as_ref().is_ok_and(|it| it.status.success()), "{restored:?}");
        assert_eq!(fs::read_dir(data.join("runs")).map_or(0, Iterator::count), 0);
        let mut server = server(Target::Beanpole, &data, &[]);
        assert!(server.connect().ask("peek 1").expect("the server answers").contains("archived"));
    }
}

#[test]
fn an_archive_of_several_backups_is_refused() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let [one, both, data] = ["one", "both.tar", "restored"].map(|it| scratch.path().join(it));
    let single = File::open(archive(scratch.path())).expect("it exists");
    tar::Archive::new(single).unpack(&one).expect("it is an archive");
    let mut builder = tar::Builder::new(File::create(&both).expect("it can be written"));
    for name in ["monday", "tuesday"] {
        builder.append_dir_all(name, &one).expect("it can be written");
    }
    builder.finish().expect("it can be written");
    let refused = run(&["restore"], &[("--from", &both), ("--data-dir", &data)]);
    assert!(refused.code == Some(1) && refused.stderr.contains("several backups"), "{refused:?}");
}

#[test]
fn a_truncated_or_foreign_archive_is_refused() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (archive, data) = (archive(scratch.path()), scratch.path().join("restored"));
    let whole = fs::read(&archive).expect("it exists");
    let note = memchr::memmem::find(&whole, b"backup.json").expect("it is the last file");
    for bytes in [&whole[..0], &whole[..600], &whole[..note], &whole[..note + 520], &[0x8b; 2000]] {
        fs::write(&archive, bytes).expect("it can be written");
        let refused = run(&["restore"], &[("--from", &archive), ("--data-dir", &data)]);
        assert!(refused.code == Some(1) && refused.stderr.contains("truncated"), "{refused:?}");
        assert_eq!(fs::read_dir(&data).map_or(0, Iterator::count), 1, "only the lock is left");
    }
}
