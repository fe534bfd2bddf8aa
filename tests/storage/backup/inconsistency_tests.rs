//! Files with valid checksums and contents that only a bug could have written.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use beanpole_queue::{Batch, Level, LogicalTime, Part};
use beanpole_system::disk::RealDisk;
use beanpole_wal::background::{Background, BackgroundOptions};
use beanpole_wal::checkpoint::{self, Checkpoints};
use beanpole_wal::identity;
use beanpole_wal::wal::{EntryId, Fatal, Payload, Wal, WalOptions};

use super::backup_tests::expect_all;
use super::{run, run_well};
use crate::migration::import::scene::server;
use crate::support::{Target, wait_for_log};

/// An entry whose application panics.
struct Poison;

impl Payload for Poison {
    fn encode(&self, out: &mut Vec<u8>) {
        const BATCH: u8 = 1;
        let batch = Batch { now: LogicalTime(0), parts: vec![Part::Level { level: Level(99) }] };
        out.push(BATCH);
        beanpole_datadir::codec::append(&batch, out);
    }
}

fn background() -> Background {
    let now = Arc::new(|| Duration::ZERO);
    Background::start(BackgroundOptions { rate_bytes_per_second: u64::MAX, now }).expect("a thread")
}

/// A stopped server with the jobs 1 to 3, and checkpoints and backups after the first two.
fn stopped_server(scratch: &Path) -> PathBuf {
    let data = scratch.join("data");
    let mut server = server(Target::Beanpole, &data, &[]);
    for backup in ["older", "newer"] {
        server.connect().put("0 0 60", b"job").expect("the server answers");
        run_well(&["backup"], &[("--data-dir", &data), ("--to", &scratch.join(backup))]);
    }
    server.connect().put("0 0 60", b"job").expect("the server answers");
    data
}

/// Appends [`Poison`] to the log. Returns its index.
fn poison(data: &Path) -> u64 {
    let owner = identity::read(&RealDisk, data).expect("it is valid").expect("it exists").owner;
    let (background, options) =
        (background(), WalOptions::new(owner, beanpole_testing::test_now()));
    let fatal: Fatal = Arc::new(|error| panic!("{error}"));
    let opened =
        Wal::open(Arc::new(RealDisk), &data.join("wal"), options, background.handle(), fatal);
    let (wal, found) = opened.expect("the log is valid");
    let last = found.last.expect("it has entries");
    let (id, (done, is_done)) = (EntryId { index: last.index + 1, ..last }, channel());
    wal.append(vec![(id, Arc::new(Poison))], Box::new(move || _ = done.send(())));
    is_done.recv().expect("it is written");
    id.index
}

/// Writes the newest checkpoint again without its last job.
fn drop_a_record(dir: &Path) {
    let (dir, background) = (dir.join("checkpoints"), background());
    let cluster = checkpoint::any_cluster(&RealDisk, &dir).expect("there is a checkpoint");
    let all = Checkpoints::open(Arc::new(RealDisk), &dir, background.handle()).expect("it exists");
    let index = all.list().expect("it exists")[0];
    let mut reader = all.read(cluster, index).expect("it is valid");
    fs::remove_file(all.path(index)).expect("it exists");
    let mut writer = all.begin(reader.info().head.clone(), Arc::new(|| ()));
    for _ in 1..reader.info().records {
        let record = reader.next_record().expect("it is valid").expect("it was counted");
        assert!(writer.try_push(record).is_ok());
    }
    let (done, result) = channel();
    writer.finish(Box::new(move |made| drop(done.send(made))));
    result.recv().expect("it ends").expect("it is written");
}

#[test]
fn an_entry_that_panics_is_named_and_recover_stops_before_it() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (data, recovered) = (stopped_server(scratch.path()), scratch.path().join("recovered"));
    let index = poison(&data).to_string();
    let advice = format!("--until {index}`");
    let failed = run(&["-l", "127.0.0.1", "-p", "0"], &[("-b", &data)]);
    assert!(failed.code != Some(0) && failed.stderr.contains(&advice), "{failed:?}");
    let failed = run(&["cluster", "recover"], &[("-b", &data), ("--to", &recovered)]);
    assert!(failed.code == Some(1) && failed.stderr.contains(&advice), "{failed:?}");

    let dirs = [("--from", data.as_path()), ("--to", &recovered)];
    let refused = run(&["recover", "--until", "100000"], &dirs);
    assert!(refused.code == Some(1) && refused.stderr.contains("not in the log"), "{refused:?}");
    let report = run_well(&["recover", "--until", &index], &dirs);
    assert!(report.contains("has 3 jobs"), "{report}");
    expect_all(&mut server(Target::Beanpole, &recovered, &[]).connect(), 1..=3);
}

#[test]
fn a_start_falls_back_from_an_inconsistent_checkpoint() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let data = stopped_server(scratch.path());
    drop_a_record(&data);
    let mut server = server(Target::Beanpole, &data, &[]);
    wait_for_log(|| server.log(), "falling back to checkpoint");
    expect_all(&mut server.connect(), 1..=3);
    run_well(&["backup"], &[("--data-dir", &data), ("--to", &scratch.path().join("after"))]);
    server.restart();
    expect_all(&mut server.connect(), 1..=3);
}

#[test]
fn recover_treats_an_inconsistent_checkpoint_as_damage() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (data, recovered) = (stopped_server(scratch.path()), scratch.path().join("recovered"));
    drop_a_record(&data);
    let report = run_well(&["recover"], &[("--from", &data), ("--to", &recovered)]);
    assert!(report.contains("cannot be restored"), "{report}");
    expect_all(&mut server(Target::Beanpole, &recovered, &[]).connect(), 1..=3);
}

#[test]
fn backup_check_refuses_an_inconsistent_checkpoint() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    stopped_server(scratch.path());
    let backup = scratch.path().join("newer");
    drop_a_record(&backup);
    let refused = run(&["backup"], &[("check", &backup)]);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("cannot be restored"),
        "{refused:?}"
    );
}
