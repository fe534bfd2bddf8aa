//! A full disk: puts are refused, all other commands work, and puts are accepted again when there is room. No
//! acknowledged job is lost, even if the server starts with a full disk.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::disk::{SmallDisk, with_small_btrfs, with_small_disk};
use crate::support::{Client, Machine, PATIENCE, Server, ServerOptions, Target, now, wait_for_log};

const DISK_BYTES: u64 = 64 << 20;
const BODY: [u8; 10_000] = [b'x'; 10_000];

/// Segments are small, because the disk has no room for a second one of 64 MiB.
const SEGMENT_FLAGS: [&str; 2] = ["-s", "1048576"];

/// More jobs than the disk has room for.
const PUTS_MAX: usize = 20_000;

/// The size of a disk for a queue with few jobs and a long log.
const CHURN_DISK_BYTES: u64 = 256 << 20;
static CHURN_BODY: [u8; 60_000] = [b'x'; 60_000];
/// The number of jobs that are put at once, and then deleted.
const CHURN_BATCH: usize = 5;

/// All batches together are larger than the disk.
const CHURN_BATCHES: usize = 1000;

/// The longest time until there is room for one more job.
const RESUME_WITHIN: Duration = Duration::from_secs(20);

fn start(disk: &SmallDisk) -> Server {
    let flags = SEGMENT_FLAGS.map(str::to_owned).to_vec();
    let options = ServerOptions { flags, data: Some(disk.data()), ..Default::default() };
    Server::start(Target::Beanpole, options)
}

/// Puts jobs until there is no room. Returns how many were accepted.
fn put_until_full(client: &mut Client, jobs: &mut BTreeSet<u64>) -> usize {
    for count in 0..PUTS_MAX {
        let reply = client.put("0 0 600", &BODY).expect("a put is answered");
        match reply.strip_prefix("INSERTED ") {
            Some(id) => drop(jobs.insert(id.parse().expect("an id"))),
            None => {
                assert_eq!(reply, "OUT_OF_MEMORY");
                return count;
            }
        }
    }
    panic!("the disk is never full");
}

/// Puts jobs until `count` are accepted. Space is freed in small parts, and never completely, because two
/// checkpoints and the room for a third stay beside the log.
fn put_until_taken(client: &mut Client, jobs: &mut BTreeSet<u64>, count: usize) {
    let mut deadline = now() + RESUME_WITHIN;
    let mut taken = 0;
    while taken < count {
        let reply = client.put("0 0 600", &BODY).expect("a put is answered");
        if let Some(id) = reply.strip_prefix("INSERTED ") {
            jobs.insert(id.parse().expect("an id"));
            taken += 1;
            deadline = now() + RESUME_WITHIN;
            continue;
        }
        assert_eq!(reply, "OUT_OF_MEMORY");
        assert!(now() < deadline, "puts do not resume: {taken} of {count} are taken");
        thread::sleep(Duration::from_millis(50));
    }
}

/// Checks that all commands but `put` work. `job` must be ready.
fn expect_the_rest_works(client: &mut Client, job: u64) {
    let reserved = format!("RESERVED {job} {}\r\n{}", BODY.len(), String::from_utf8_lossy(&BODY));
    for (command, reply) in [
        (format!("reserve-job {job}"), reserved.as_str()),
        (format!("touch {job}"), "TOUCHED"),
        (format!("bury {job} 5"), "BURIED"),
        (format!("kick-job {job}"), "KICKED"),
        (format!("reserve-job {job}"), reserved.as_str()),
        (format!("release {job} 6 0"), "RELEASED"),
    ] {
        assert_eq!(client.ask(&command).expect("answered"), reply, "{command}");
    }
}

fn delete(client: &mut Client, jobs: &mut BTreeSet<u64>, count: usize) {
    for _ in 0..count {
        let job = jobs.pop_last().expect("there are so many");
        assert_eq!(client.ask(&format!("delete {job}")).expect("answered"), "DELETED");
    }
}

fn expect_jobs(client: &mut Client, jobs: &BTreeSet<u64>) {
    let stats = client.ask("stats").expect("answered");
    let ready = stats.lines().find_map(|line| line.strip_prefix("current-jobs-ready: "));
    assert_eq!(ready, Some(jobs.len().to_string().as_str()));
    for job in jobs {
        let reply = client.ask(&format!("stats-job {job}")).expect("answered");
        assert!(reply.starts_with("OK "), "job {job}: {reply}");
    }
}

#[test]
#[ignore = "release: long"]
fn a_full_disk_refuses_puts_until_there_is_room_and_nothing_else() {
    with_small_disk(DISK_BYTES, "the full disk", |disk| {
        let mut server = start(disk);
        let mut client = server.connect();
        let mut jobs = BTreeSet::new();
        let taken = put_until_full(&mut client, &mut jobs);
        assert!(taken > 500, "full after {taken} jobs");
        for _ in 0..3 {
            let first = *jobs.first().expect("there are some");
            expect_the_rest_works(&mut client, first);
            let count = jobs.len() * 9 / 10;
            delete(&mut client, &mut jobs, count);
            put_until_taken(&mut client, &mut jobs, count / 4);
            put_until_full(&mut client, &mut jobs);
        }
        expect_jobs(&mut client, &jobs);
        server.restart();
        expect_jobs(&mut server.connect(), &jobs);
    });
}

/// Leaves two checkpoints, and so many jobs that the next one is much larger.
fn outgrow_two_checkpoints(client: &mut Client, disk: &SmallDisk) -> BTreeSet<u64> {
    let mut jobs = BTreeSet::new();
    for count in [400, 1] {
        put_until_taken(client, &mut jobs, count);
        Machine::new().output(&format!("backup --to backup -b {}", disk.data().display()));
    }
    put_until_taken(client, &mut jobs, 200);
    jobs
}

#[test]
#[ignore = "release: long"]
fn a_full_disk_does_not_cost_the_only_intact_checkpoint() {
    with_small_disk(DISK_BYTES, "the full disk", |disk| {
        let mut server = start(disk);
        let jobs = outgrow_two_checkpoints(&mut server.connect(), disk);
        let checkpoints = std::fs::read_dir(disk.data().join("checkpoints")).unwrap().flatten();
        let kept = checkpoints.filter(|it| it.file_name().to_str().unwrap().starts_with("check"));
        let newest = kept.max_by_key(|it| it.metadata().unwrap().len()).unwrap();
        std::fs::write(newest.path(), b"damaged").unwrap();
        // Without the spares, the next checkpoint could only overwrite the older one.
        server.signal(Signal::STOP).unwrap();
        for spare in ["spare-1", "spare-2"] {
            std::fs::remove_file(disk.data().join("checkpoints").join(spare)).unwrap();
        }
        disk.fill();
        server.signal(Signal::CONT).unwrap();
        wait_for_log(|| server.log(), "no checkpoint could be made");
        server.kill();
        disk.drain();
        server.restart();
        expect_jobs(&mut server.connect(), &jobs);
    });
}

/// Writes about 40 kB of log per round, and changes no job. Long names do that as quickly as hours of workers that only
/// release their jobs.
fn write_log(server: &Server, client: &mut Client, rounds: usize) {
    let uses = Vec::from_iter((0..200).map(|tube| format!("use {tube:0>190}\r\n")));
    for _ in 0..rounds {
        client.send(uses.concat().as_bytes()).expect("it takes commands");
        uses.iter().for_each(|_| assert!(client.reply(PATIENCE).is_some(), "{}", server.log()));
    }
}

#[test]
#[ignore = "release: long"]
fn workers_go_on_when_a_third_checkpoint_does_not_fit() {
    with_small_disk(DISK_BYTES, "the full disk", |disk| {
        let mut server = start(disk);
        let mut client = server.connect();
        let jobs = outgrow_two_checkpoints(&mut client, disk);
        disk.fill();
        write_log(&server, &mut client, 500);
        expect_the_rest_works(&mut client, 1);
        expect_jobs(&mut client, &jobs);
        server.restart();
        expect_jobs(&mut server.connect(), &jobs);
    });
}

#[test]
#[ignore = "release: long"]
fn a_backlog_that_no_checkpoint_has_seen_does_not_block_the_log() {
    with_small_disk(CHURN_DISK_BYTES, "the full disk", |disk| {
        let options = ServerOptions { data: Some(disk.data()), ..Default::default() };
        let mut server = Server::start(Target::Beanpole, options);
        let mut client = server.connect();
        let mut jobs = BTreeSet::new();
        put_until_taken(&mut client, &mut jobs, 200);
        disk.fill();
        write_log(&server, &mut client, 500);
        expect_jobs(&mut client, &jobs);
    });
}

#[test]
#[ignore = "release: long"]
fn a_restarted_server_gives_up_its_older_checkpoint_too() {
    with_small_disk(DISK_BYTES, "the full disk", |disk| {
        let mut server = start(disk);
        let jobs = outgrow_two_checkpoints(&mut server.connect(), disk);
        server.kill();
        disk.fill();
        server.restart();
        let mut client = server.connect();
        write_log(&server, &mut client, 300);
        expect_jobs(&mut client, &jobs);
    });
}

#[test]
#[ignore = "release: long"]
fn workers_get_the_space_of_a_checkpoint_that_does_not_fit() {
    with_small_disk(DISK_BYTES, "the full disk", |disk| {
        let mut server = start(disk);
        let mut client = server.connect();
        let mut jobs = BTreeSet::new();
        put_until_taken(&mut client, &mut jobs, 400);
        Machine::new().output(&format!("backup --to backup -b {}", disk.data().display()));
        put_until_taken(&mut client, &mut jobs, 600);
        disk.fill();
        // This is more than the log's own files hold, and less than the disk has once the old log is removed.
        write_log(&server, &mut client, 130);
        let finished = jobs.split_off(&100);
        let deletes = String::from_iter(finished.iter().map(|id| format!("delete {id}\r\n")));
        client.send(deletes.as_bytes()).unwrap();
        finished.iter().for_each(|_| assert_eq!(client.reply_line().unwrap(), "DELETED"));
        write_log(&server, &mut client, 300);
        server.restart();
        expect_jobs(&mut server.connect(), &jobs);
    });
}

#[test]
#[ignore = "release: long"]
fn a_server_restarts_on_a_full_btrfs_and_the_queue_can_be_emptied() {
    with_small_btrfs(CHURN_DISK_BYTES, "the start on a full btrfs", |disk| {
        let options = ServerOptions { data: Some(disk.data()), ..Default::default() };
        let mut server = Server::start(Target::Beanpole, options);
        let mut jobs = BTreeSet::new();
        put_until_taken(&mut server.connect(), &mut jobs, 100);
        server.kill();
        disk.fill();
        for _ in 0..2 {
            server.restart();
            let mut client = server.connect();
            expect_jobs(&mut client, &jobs);
            expect_the_rest_works(&mut client, *jobs.first().expect("there are some"));
            delete(&mut client, &mut jobs, 50);
        }
        disk.drain();
        put_until_taken(&mut server.connect(), &mut jobs, 100);
        server.restart();
        expect_jobs(&mut server.connect(), &jobs);
    });
}

#[test]
#[ignore = "release: long"]
fn a_start_on_a_full_disk_loses_nothing_and_the_queue_can_be_emptied() {
    with_small_disk(DISK_BYTES, "the start on a full disk", |disk| {
        let mut server = start(disk);
        let mut jobs = BTreeSet::new();
        put_until_full(&mut server.connect(), &mut jobs);
        server.kill();
        disk.fill();
        server.restart();
        let mut client = server.connect();
        expect_jobs(&mut client, &jobs);
        put_until_full(&mut client, &mut jobs);
        expect_the_rest_works(&mut client, *jobs.first().expect("there are some"));
        let count = jobs.len() / 2;
        delete(&mut client, &mut jobs, count);
        disk.drain();
        put_until_taken(&mut client, &mut jobs, count / 4);
        server.restart();
        expect_jobs(&mut server.connect(), &jobs);
    });
}

#[test]
#[ignore = "release: long"]
fn a_small_disk_takes_any_number_of_jobs_that_are_deleted_soon() {
    with_small_disk(CHURN_DISK_BYTES, "a long log on a small disk", |disk| {
        let options = ServerOptions { data: Some(disk.data()), ..Default::default() };
        let mut server = Server::start(Target::Beanpole, options);
        let mut client = server.connect();
        let put = [b"put 0 0 600 60000\r\n", &CHURN_BODY[..], b"\r\n"].concat();
        for batch in 0..CHURN_BATCHES {
            client.send(&put.repeat(CHURN_BATCH)).expect("it takes commands");
            let first = batch * CHURN_BATCH + 1;
            for id in first..first + CHURN_BATCH {
                let reply = client.reply_line().expect("a put is answered");
                assert_eq!(reply, format!("INSERTED {id}"), "{}", server.log());
            }
            let deletes = (first..first + CHURN_BATCH).map(|id| format!("delete {id}\r\n"));
            client.send(deletes.collect::<String>().as_bytes()).expect("it takes commands");
            for _ in 0..CHURN_BATCH {
                assert_eq!(client.reply_line().expect("a delete is answered"), "DELETED");
            }
        }
    });
}

#[test]
#[ignore = "release: long"]
fn a_disk_below_the_minimum_of_free_space_refuses_only_puts() {
    let home = tempfile::tempdir().expect("a temporary directory can be made");
    let start = |flags: &[&str]| {
        let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        let data = Some(home.path().join("data"));
        Server::start(Target::Beanpole, ServerOptions { flags, data, ..Default::default() })
    };
    std::fs::create_dir(home.path().join("data")).expect("a directory can be made");
    let mut server = start(&[]);
    let mut client = server.connect();
    assert_eq!(client.put("0 0 600", b"one").expect("a put is answered"), "INSERTED 1");
    drop((client, server));
    let mut server = start(&["--disk-free-min", "1000000G"]);
    let mut client = server.connect();
    for _ in 0..3 {
        assert_eq!(client.put("0 0 600", b"two").expect("a put is answered"), "OUT_OF_MEMORY");
    }
    client.send(b"reserve\r\nbury 1 0\r\nkick 1\r\ndelete 1\r\n").expect("it takes commands");
    for awaited in ["RESERVED 1 3\r\none", "BURIED", "KICKED 1", "DELETED"] {
        assert_eq!(client.reply_line().expect("it answers"), awaited);
    }
    let log = wait_for_log(|| server.log(), "puts are refused");
    let told: Vec<_> = log.lines().filter(|line| line.contains("puts are refused")).collect();
    let [line] = told[..] else { panic!("one line says so: {log}") };
    assert!(line.contains("WARN") && line.contains("free=") && line.contains("kept="), "{line}");
}
