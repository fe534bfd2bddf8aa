//! One bit is flipped in each kind of block of each file of stopped servers. The tests print what that costs.
//!
//! The bodies in run files are in `body_tests`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use memchr::memmem;
use rustix::process::Signal;

use super::scene::{Scene, Setup, expect_jobs, files, put_jobs};
use crate::support::{Client, Machine, PATIENCE, wait_until};
use beanpole_system::bytes_at::{u32_at, u64_at};

/// The last two jobs, which only the log has: one in a short record, and one in a long one.
const LOGGED: [(&str, usize); 2] = [("short-logged-job", 1), ("long-logged-job", 1000)];

/// Finds a byte in a data directory. Each member of a cluster gets another one, by its number from 0.
type Find = fn(&Path, usize) -> (PathBuf, usize);

const BLOCKS: [(&str, Find); 20] = [
    ("identity", |data, nth| (data.join("identity"), 20 + 10 * nth)),
    ("hard, first slot", |data, nth| (data.join("wal/hard"), 48 + 8 * nth)),
    ("hard, second slot", |data, nth| (data.join("wal/hard"), 4096 + 48 + 8 * nth)),
    ("log, header of a segment", |data, nth| (logged(data, 0).0, 40 + 8 * nth)),
    ("log, first record of a segment", |data, nth| (logged(data, 0).0, 128 + 24 + 8 * nth)),
    ("log, length of a record", |data, nth| record_header(data, 12 + nth)),
    ("log, header of a record", |data, nth| record_header(data, 16 + 8 * nth)),
    ("log, short entry", |data, nth| shifted(logged(data, 0), nth)),
    ("log, long entry", |data, nth| shifted(logged(data, 1), 5000 * nth)),
    ("newest checkpoint, header", |data, nth| (checkpoint(data, 0), 16 + 8 * nth)),
    ("newest checkpoint, membership", |data, nth| (checkpoint(data, 0), 48 + nth)),
    ("newest checkpoint, block", |data, nth| (checkpoint(data, 0), 1000 + 100_000 * nth)),
    ("newest checkpoint, footer", |data, nth| before_end(checkpoint(data, 0), 20 + 8 * nth)),
    ("older checkpoint, block", |data, nth| (checkpoint(data, 1), 1000 + 100_000 * nth)),
    ("run file, header", |data, nth| (run(data, nth), 40)),
    ("run file, block of records", |data, nth| part_of_run(data, nth, 80, 200)),
    ("run file, index page", |data, nth| part_of_run(data, nth, 96, 50)),
    ("run file, id page", |data, nth| part_of_run(data, nth, 104, 50)),
    ("run file, summary", |data, nth| part_of_run(data, nth, 112, 30)),
    ("run file, footer", |data, nth| before_end(run(data, nth), 70)),
];

/// Those that a server has are damaged together, in their middles.
const SMALL_FILES: [&str; 9] = [
    "lives",
    "port",
    "integrity",
    "scrub",
    "history",
    "advice",
    "last-backup",
    "catalog/conf",
    "catalog/db",
];

#[test]
#[ignore = "release: damage"]
fn one_flipped_bit_costs_a_single_server_nothing() {
    let (machine, jobs) = (Machine::new(), 5000);
    let start = || machine.serve("-b data -l unix:socket --memory 96M", "ready, listening");
    let client = || Client::unix(&machine.path("socket")).expect("it listens");
    let mut server = start();
    put_jobs(&mut client(), jobs);
    for copy in ["first", "second"] {
        client().expect("pause-tube default 0", "PAUSED");
        machine.output(&format!("backup -b data --to {copy}"));
    }
    put_logged(&mut client());
    server.signal(Signal::TERM).expect("it runs");
    assert!(server.wait_for_end(PATIENCE).expect("it exits").success());
    with_each_bit(&[machine.path("data")], |block| {
        let mut server = start();
        expect_all(&mut client(), jobs);
        // A backup verifies the files, and fails unless they have been mended.
        machine.output("backup -b data --to third");
        fs::remove_dir_all(machine.path("third")).expect("it is ours");
        let problems = || machine.json("cluster status -b data")["problems"].to_string();
        wait_until(block, PATIENCE, || problems() == "[]");
        server.kill();
        println!("| single server | {block} | {} |", cost(&machine.log()));
    });
}

#[test]
fn three_bits_of_a_logged_body_that_look_like_one_are_refused() {
    let machine = Machine::new();
    let mut server = machine.serve("-b data -l unix:socket", "ready, listening");
    put_logged(&mut Client::unix(&machine.path("socket")).unwrap());
    server.signal(Signal::TERM).expect("it runs");
    assert!(server.wait_for_end(PATIENCE).expect("it exits").success());
    let (path, at) = logged(&machine.path("data"), 1);
    let mut bytes = read(&path);
    // Together with bit 0, these would leave a CRC-32 as it is.
    [140, 791, 3006].into_iter().for_each(|bit| bytes[at + bit / 8] ^= 1 << (bit % 8));
    fs::write(path, bytes).expect("it is ours");
    let ended = machine.run("-b data -l unix:socket");
    assert!(ended.code == Some(10) && ended.stderr.contains("is unreadable"), "{ended:?}");
}

#[test]
#[ignore = "release: damage"]
fn a_restored_server_soon_has_a_second_checkpoint() {
    let machine = Machine::new();
    let start = |dir| machine.serve(&format!("-b {dir} -l unix:socket"), "ready, listening");
    let client = || Client::unix(&machine.path("socket")).unwrap();
    let mut server = start("old");
    put_jobs(&mut client(), 100);
    machine.output("backup -b old --to backup");
    server.kill();
    machine.output("restore --from backup --data-dir data");
    let (mut server, data) = (start("data"), machine.path("data"));
    wait_until("there are two", PATIENCE, || {
        files(&data.join("checkpoints"), "checkpoint-").len() == 2
    });
    server.kill();
    flip((checkpoint(&data, 0), 1000));
    let _server = start("data");
    expect_jobs(&mut client(), 100);
}

#[test]
#[ignore = "release: damage"]
fn one_flipped_bit_on_each_of_three_members_costs_nothing() {
    let mut scene = Scene::empty(Setup::Created);
    scene.jobs = 5000;
    scene.fill(&[0, 1, 2]);
    put_logged(&mut scene.client(0));
    (0..3).for_each(|host| expect_all(&mut scene.client(host), scene.jobs));
    (0..3).rev().for_each(|host| scene.stop(host));
    let dirs: Vec<_> = scene.hosts.iter().map(Machine::data).collect();
    with_each_bit(&dirs, |block| {
        (0..3).for_each(|host| scene.start(host));
        scene.until_healthy();
        (0..3).for_each(|host| expect_all(&mut scene.client(host), scene.jobs));
        scene.back_up(&[0, 1, 2]);
        scene.until_healthy();
        (0..3).for_each(|host| scene.kill(host));
        let logs: String = scene.hosts.iter().map(Machine::log).collect();
        println!("| three members | {block} | {} |", cost(&logs));
    });
}

/// Calls `check` for each kind of block, with these stopped directories as they are now, but for one bit in each.
fn with_each_bit(dirs: &[PathBuf], mut check: impl FnMut(&str)) {
    let copy = |from: &Path, to: &Path| {
        drop(fs::remove_dir_all(to));
        let copied = Command::new("cp").arg("-a").args([from, to]).status();
        assert!(copied.expect("cp exists").success());
    };
    let put_back = || dirs.iter().for_each(|it| copy(&it.with_extension("whole"), it));
    dirs.iter().for_each(|it| copy(it, &it.with_extension("whole")));
    for (block, find) in BLOCKS {
        dirs.iter().enumerate().for_each(|(nth, data)| flip(find(data, nth)));
        check(block);
        put_back();
    }
    for file in dirs.iter().flat_map(|data| SMALL_FILES.map(|name| data.join(name))) {
        if let Some(length @ 1..) = fs::read(&file).ok().map(|bytes| bytes.len()) {
            flip((file, length / 2));
        }
    }
    check("all small files");
}

/// What the servers with this log had to do. No job is lost, and none of them may have needed a restart.
fn cost(log: &str) -> &'static str {
    assert!(!log.contains("restarting") && !log.contains("aborting"), "{log}");
    match log.contains("falling back") {
        true => "a replay from the older checkpoint",
        false if log.contains("found a damaged file") => "new checkpoints",
        false => "nothing",
    }
}

fn put_logged(client: &mut Client) {
    for (word, times) in LOGGED {
        let reply = client.put("0 0 60", word.repeat(times).as_bytes()).expect("it answers");
        assert!(reply.starts_with("INSERTED"), "{reply}");
    }
}

/// Reads each job by its id, and the first one by its place.
fn expect_all(client: &mut Client, jobs: u64) {
    expect_jobs(client, jobs);
    for (id, (word, times)) in (jobs + 1..).zip(LOGGED) {
        let body = word.repeat(times);
        client.expect(&format!("peek {id}"), &format!("FOUND {id} {}\r\n{body}", body.len()));
    }
    client.expect_prefix("peek-ready", "FOUND 1 ");
}

fn flip((path, at): (PathBuf, usize)) {
    let mut bytes = read(&path);
    bytes[at] ^= 1 << (at % 8);
    fs::write(path, bytes).expect("it is ours");
}

fn read(path: &Path) -> Vec<u8> {
    fs::read(path).expect("it is ours")
}

fn shifted((path, at): (PathBuf, usize), bytes: usize) -> (PathBuf, usize) {
    (path, at + bytes)
}

fn before_end(path: PathBuf, bytes: usize) -> (PathBuf, usize) {
    let at = read(&path).len() - bytes;
    (path, at)
}

/// The body of one of [`LOGGED`].
fn logged(data: &Path, job: usize) -> (PathBuf, usize) {
    let find =
        |path: PathBuf| memmem::find(&read(&path), LOGGED[job].0.as_bytes()).map(|at| (path, at));
    files(&data.join("wal"), "log-").into_iter().rev().find_map(find).expect("the log has it")
}

fn record_header(data: &Path, within: usize) -> (PathBuf, usize) {
    let (path, body) = logged(data, 1);
    let start = memmem::rfind(&read(&path)[..body], b"rec1").expect("it is in a record");
    (path, start + within)
}

fn checkpoint(data: &Path, age: usize) -> PathBuf {
    let mut all = files(&data.join("checkpoints"), "checkpoint-").into_iter();
    all.nth_back(age).expect("there are two")
}

fn run(data: &Path, nth: usize) -> PathBuf {
    files(&data.join("runs"), "run-").swap_remove(nth)
}

/// A byte of the part whose offset is in this `field` of the footer.
fn part_of_run(data: &Path, nth: usize, field: usize, within: usize) -> (PathBuf, usize) {
    let (path, footer) = before_end(run(data, nth), 160);
    let bytes = read(&path);
    assert!(u32_at(&bytes, footer + 48) > 10, "it has records");
    (path, u64_at(&bytes, footer + field) as usize + within)
}
