//! `beanpole recover` with each kind of damage that a start refuses.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{run, run_well};
use crate::migration::import::scene::server;
use crate::support::{Client, PATIENCE, Target, wait_until};

/// Some jobs of this length fill a segment of 1 MiB.
const LONG_BYTES: usize = 60_000;

/// So many of them do not fit into the smallest memory budget.
const COLD_JOBS: usize = 400;

/// Jobs by when they were put, named by their bodies.
const JOBS: [&str; 8] =
    ["old 1", "old 2", "middle 1", "middle 2", "new 1", "new 2", "last 1", "last 2"];

/// A server that is killed with two checkpoints, and with a log of several segments that has all changes.
fn killed_server(scratch: &Path) -> PathBuf {
    let data = scratch.join("killed");
    let mut server = server(Target::Beanpole, &data, &["-s", "1048576"]);
    let mut client = server.connect();
    client.ask("use work").expect("the server answers");
    let deleted = put(&mut client, "deleted");
    JOBS[..2].iter().for_each(|body| drop(put(&mut client, body)));
    checkpoint(&data, 1);
    JOBS[2..4].iter().for_each(|body| drop(put(&mut client, body)));
    checkpoint(&data, 2);
    client.ask(&format!("delete {deleted}")).expect("the server answers");
    JOBS[4..6].iter().for_each(|body| drop(put(&mut client, body)));
    for _ in 0..40 {
        let filler = put(&mut client, &format!("{:LONG_BYTES$}", "filler"));
        client.ask(&format!("delete {filler}")).expect("the server answers");
    }
    JOBS[6..].iter().for_each(|body| drop(put(&mut client, body)));
    server.kill();
    data
}

/// A server that is killed with two checkpoints and most jobs in run files. The first jobs are no longer in its log.
fn killed_server_with_cold_jobs(scratch: &Path) -> PathBuf {
    let data = scratch.join("killed");
    let mut server = server(Target::Beanpole, &data, &["-s", "1048576", "--memory", "96M"]);
    let mut client = server.connect();
    for number in 1..COLD_JOBS {
        put(&mut client, &format!("{:LONG_BYTES$}", format!("cold {number}")));
    }
    checkpoint(&data, 1);
    put(&mut client, "the last");
    checkpoint(&data, 2);
    wait_until("the log is purged", PATIENCE, || !data.join("wal/log-1").exists());
    server.kill();
    data
}

/// A backup begins with a checkpoint.
fn checkpoint(data: &Path, number: u32) {
    let backup = data.with_extension(format!("backup-{number}"));
    run_well(&["backup"], &[("--data-dir", data), ("--to", &backup)]);
}

fn put(client: &mut Client, body: &str) -> String {
    let reply = client.put("0 0 60", body.as_bytes()).expect("the server answers");
    reply.strip_prefix("INSERTED ").unwrap_or_else(|| panic!("{reply}")).to_owned()
}

/// Starts a server, and returns the bodies of all jobs but those that only filled the log.
fn bodies(data: &Path) -> BTreeSet<String> {
    let mut server = server(Target::Beanpole, data, &[]);
    let mut client = server.connect();
    for tube in ["work", "recovered-1"] {
        client.ask(&format!("watch {tube}")).expect("the server answers");
    }
    let mut bodies = BTreeSet::new();
    loop {
        client.send(b"reserve-with-timeout 0\r\n").expect("the server answers");
        let reply = client.reply(PATIENCE).expect("the server answers");
        let reply = String::from_utf8(reply).expect("it is text");
        let Some((_, body)) = reply.trim_end().split_once("\r\n") else { return bodies };
        let is_new = bodies.insert(body.trim_end().to_owned());
        assert!(is_new || body.starts_with("filler"), "{body} is there twice");
    }
}

/// The files in a part of the directory that have `text`.
fn files_with(data: &Path, part: &str, text: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(data.join(part)).expect("it is there");
    let files = files.map(|entry| entry.expect("it can be read").path());
    files.filter(|file| place_of(text, file).is_some()).collect()
}

fn place_of(text: &str, file: &Path) -> Option<usize> {
    memchr::memmem::find(&fs::read(file).expect("it is there"), text.as_bytes())
}

/// A kind of damage.
#[derive(Clone, Copy, Debug)]
enum Damage {
    /// This file or directory is missing.
    Missing(&'static str),
    /// The run file with this text is missing.
    MissingRun(&'static str),
    /// One byte is changed in this file, at this place.
    Byte(&'static str, usize),
    /// In this directory, the text is changed in all files that have it.
    Text(&'static str, &'static str),
    /// In the run file with the first text, the second one is changed.
    Run(&'static str, &'static str),
}

/// Damages the directory, has it recovered, and repairs it again. Returns what was reported, and the recovered jobs.
fn recover(data: &Path, damage: Damage) -> (String, BTreeSet<String>) {
    let recovered = data.with_extension("recovered");
    let files = match damage {
        Damage::Missing(file) | Damage::Byte(file, _) => vec![data.join(file)],
        Damage::MissingRun(text) | Damage::Run(text, _) => files_with(data, "runs", text),
        Damage::Text(part, text) => files_with(data, part, text),
    };
    assert!(!files.is_empty(), "{damage:?}");
    let change = |file: &Path| match damage {
        Damage::Missing(_) | Damage::MissingRun(_) => {
            fs::rename(file, file.with_extension("away")).expect("it is there");
        }
        Damage::Byte(_, place) => flip(file, place),
        Damage::Text(_, text) | Damage::Run(_, text) => {
            flip(file, place_of(text, file).expect("it was found"))
        }
    };
    files.iter().for_each(|file| change(file));
    let report = run_well(&["recover"], &[("--from", data), ("--to", &recovered)]);
    for file in &files {
        match damage {
            Damage::Missing(_) | Damage::MissingRun(_) => {
                fs::rename(file.with_extension("away"), file).expect("it was moved");
            }
            // The same byte, because the text differs in it.
            Damage::Byte(_, place) => flip(file, place),
            Damage::Text(_, text) | Damage::Run(_, text) => {
                flip(file, place_of(&flipped(text), file).expect("it was changed"));
            }
        }
    }
    let found = bodies(&recovered);
    fs::remove_dir_all(&recovered).expect("it was made");
    (report, found)
}

/// Flips two bits, because one would be corrected.
fn flip(file: &Path, place: usize) {
    let mut bytes = fs::read(file).expect("it is there");
    bytes[place] ^= 3;
    fs::write(file, bytes).expect("it can be written");
}

/// The text after [`flip`] has changed its first byte.
fn flipped(text: &str) -> String {
    let mut bytes = text.as_bytes().to_owned();
    bytes[0] ^= 3;
    String::from_utf8(bytes).expect("it is ASCII")
}

#[test]
fn jobs_are_recovered_from_each_kind_of_damage() {
    use Damage::{Byte, Missing, Text};
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let data = killed_server(scratch.path());
    for (damage, lost, returned, said) in [
        (Missing("identity"), "", None, "identity is missing"),
        (Byte("identity", 20), "", None, "identity is damaged"),
        (Missing("wal/hard"), "", None, "both copies of the Raft state"),
        (Text("wal", "new 1"), "new 1", None, "is unreadable, although all records"),
        (Missing("wal/log-2"), "", None, "segment 2 is missing"),
        (Byte("wal/log-2", 78), "", None, "has an unreadable header"),
        (Missing("wal/log-1"), "new", Some("deleted"), "segment 1 is missing"),
        (Text("checkpoints", "old 1"), "", None, "invalid block 0"),
        (Missing("checkpoints"), "", None, "checkpoints is missing"),
    ] {
        let (report, mut found) = recover(&data, damage);
        assert!(report.contains(said), "{damage:?}: {report}");
        found.remove("filler");
        let is_left = |body: &&str| lost.is_empty() || !body.starts_with(lost);
        let left = JOBS.into_iter().filter(is_left).chain(returned);
        let expected: BTreeSet<String> = left.map(str::to_owned).collect();
        assert_eq!(found, expected, "{damage:?}: {report}");
    }
}

#[test]
#[ignore = "release: long"]
fn a_damaged_run_file_costs_only_the_jobs_in_it_and_the_report_counts_them() {
    use Damage::{MissingRun, Run, Text};
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let data = killed_server_with_cold_jobs(scratch.path());
    for (damage, before_count) in [
        (Run("cold 280 ", "cold 280 "), "jobs, "),
        (Run("cold 280 ", "recs"), "jobs, "),
        (MissingRun("cold 280 "), "up to "),
    ] {
        let (report, found) = recover(&data, damage);
        let count = |before: &str| {
            let (_, rest) = report.split_once(before)?;
            rest.split(' ').next()?.parse::<usize>().ok()
        };
        let lost = count(before_count).unwrap_or_else(|| panic!("{report}"));
        assert!(lost > 0, "{damage:?}: {report}");
        // The log may still have the puts of some.
        let put_again = report.lines().find_map(|line| {
            line.trim().split_once(" recovered jobs may have been")?.0.parse::<usize>().ok()
        });
        let put_again = put_again.unwrap_or(0);
        assert_eq!(found.len(), COLD_JOBS - lost + put_again, "{damage:?}: {report}");
    }
    // The first block of each checkpoint has the names of the tubes, and the first jobs that are in memory.
    let (report, found) = recover(&data, Text("checkpoints", "cold 1 "));
    assert!(report.contains("invalid block 0"), "{report}");
    assert!((COLD_JOBS - 2..COLD_JOBS).contains(&found.len()), "{}: {report}", found.len());
}

#[test]
#[ignore = "release: long"]
fn a_checkpoint_that_exceeds_the_memory_of_recover_is_recovered() {
    const LONG_JOBS: usize = 2000;
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let data = scratch.path().join("killed");
    let mut server = server(Target::Beanpole, &data, &["--memory", "1G", "-F"]);
    let mut client = server.connect();
    let padding = " ".repeat(LONG_BYTES);
    (0..LONG_JOBS).for_each(|number| drop(put(&mut client, &format!("{number}{padding}"))));
    checkpoint(&data, 1);
    server.kill();
    fs::remove_dir_all(data.join("wal")).expect("it exists");
    let to = scratch.path().join("recovered");
    let report = run_well(&["recover"], &[("--from", &data), ("--to", &to)]);
    assert!(report.contains(&format!("has {LONG_JOBS} jobs")), "{report}");
}

#[test]
fn a_directory_that_is_whole_or_in_use_is_refused() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let [data, recovered] = ["data", "recovered"].map(|name| scratch.path().join(name));
    let mut server = server(Target::Beanpole, &data, &[]);
    put(&mut server.connect(), "a job");
    let dirs = [("--from", data.as_path()), ("--to", recovered.as_path())];
    let refused = run(&["recover"], &dirs);
    assert!(refused.code == Some(1) && refused.stderr.contains("is in use"), "{refused:?}");
    server.kill();
    let refused = run(&["recover"], &dirs);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("nothing is damaged"),
        "{refused:?}"
    );
    assert!(!recovered.exists());
    let inside = data.join("recovered");
    let refused = run(&["recover"], &[("--from", &data), ("--to", &inside)]);
    assert!(refused.stderr.contains("is inside the source directory"), "{refused:?}");
}
