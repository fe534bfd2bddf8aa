//! The disk space that a queue needs without any other program.

use std::path::Path;
use std::time::Duration;

use beanpole_testbed::FileSystem;

use super::ledger::Ledger;
use super::servers::Servers;
use super::worker::Worker;
use crate::support::{
    LoopDisk, Machine, Server, ServerOptions, Target, alone, left_out, now, wait_until,
};

const BODY_BYTES: usize = 60_000;
const BATCH: usize = 10;

#[test]
#[ignore = "release: draining"]
fn most_of_the_disk_space_is_back_within_a_minute_after_a_burst() {
    const BURST_BYTES: usize = 400_000_000;
    let _alone = alone();
    let mut worker = match Servers::start(1, (FileSystem::Ext4, 8 << 30), &[]) {
        Ok(servers) => Worker::new(servers, (BATCH, BODY_BYTES), 0),
        Err(why) => return left_out(&format!("the fault full-disk: {why}")),
    };
    let free_mib =
        |worker: &Worker| worker.servers.disks().next().unwrap().free_bytes().unwrap() >> 20;
    let before = free_mib(&worker);
    (0..BURST_BYTES / BODY_BYTES / BATCH).for_each(|_| assert_eq!(worker.put(), Ok(BATCH)));
    let peak = before - free_mib(&worker);
    worker.drain().unwrap();
    let (finished, kept) = (now(), || before.saturating_sub(free_mib(&worker)));
    let is_back = || kept() <= (BURST_BYTES as u64 / 4) >> 20;
    wait_until(&format!("most of {peak} MiB are back"), Duration::from_secs(60), is_back);
    println!("| After a burst | {peak} MiB | {} MiB after {:.0?} |", kept(), now() - finished);
}

#[test]
#[ignore = "release: draining"]
fn most_of_the_log_is_back_within_a_minute_while_200_jobs_a_second_go_on() {
    let (_alone, host) = (alone(), Machine::new());
    let mut server = start(&host.path("data"), "1G");
    let (mut client, body) = (server.connect(), [b'x'; BODY_BYTES]);
    (0..4000).for_each(|_| assert!(client.put("0 0 600", &body).unwrap().starts_with("INSERTED")));
    let log_mib = || {
        let files = std::fs::read_dir(host.path("data/wal")).unwrap().flatten();
        files.filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum::<u64>() >> 20
    };
    // The others stay, with 9 MB.
    client
        .send(String::from_iter((1..=3850).map(|id| format!("delete {id}\r\n"))).as_bytes())
        .unwrap();
    (0..3850).for_each(|_| assert_eq!(client.reply_line().unwrap(), "DELETED"));
    let (peak, began) = (log_mib(), now());
    assert!(peak > 200, "{peak} MiB");
    client.expect("use steady", "USING steady");
    client.expect("watch steady", "WATCHING 2");
    client.expect("ignore default", "WATCHING 1");
    for (round, id) in (1..).zip(4001..) {
        if round % 200 == 0 && log_mib() < peak / 4 {
            break;
        }
        assert!(now() - began < Duration::from_secs(60), "{} of {peak} MiB", log_mib());
        assert_eq!(client.put("0 0 60", &body[..1000]).unwrap(), format!("INSERTED {id}"));
        client.expect_prefix("reserve", "RESERVED");
        client.expect(&format!("delete {id}"), "DELETED");
        std::thread::sleep(
            (began + round * Duration::from_millis(5)).saturating_duration_since(now()),
        );
    }
    println!(
        "| With 200 jobs a second | {peak} MiB of log | {} MiB after {:.0?} |",
        log_mib(),
        now() - began
    );
}

#[test]
#[ignore = "release: draining"]
fn the_few_buried_jobs_of_a_burst_do_not_keep_its_space() {
    let (_alone, host) = (alone(), Machine::new());
    let mut server = start(&host.path("data"), "96M");
    let (mut client, body) = (server.connect(), [b'x'; BODY_BYTES]);
    (0..6000).for_each(|_| assert!(client.put("0 0 600", &body).unwrap().starts_with("INSERTED")));
    for id in 1..=6000 {
        client.expect_prefix("reserve", &format!("RESERVED {id} "));
        match id % 25 {
            0 => client.expect(&format!("bury {id} 0"), "BURIED"),
            _ => client.expect(&format!("delete {id}"), "DELETED"),
        }
    }
    let mib = |folder| {
        let files = std::fs::read_dir(host.path("data").join(folder)).unwrap().flatten();
        files.filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum::<u64>() >> 20
    };
    // The buried jobs have 14 MiB. They may keep up to 64 MiB of dead bodies, depending on when the server last looked.
    let is_back = || mib("runs") < 14 + 64 + 2 && mib("wal") + mib("checkpoints") < 200;
    wait_until("most of the space is back", Duration::from_secs(60), is_back);
    client.expect("kick 1000", "KICKED 240");
    client.expect_prefix("reserve", "RESERVED 25 60000\r\nxxx");
}

#[test]
#[ignore = "release: draining"]
fn a_new_directory_is_refused_unless_it_can_be_drained_with_the_least_memory() {
    const JOBS: usize = 660;
    let (_alone, host) = (alone(), Machine::new());
    let mut ledger = Ledger::new(BODY_BYTES);
    let mut old = start(&host.path("old"), "1G");
    let mut client = old.connect();
    for id in 1..=JOBS {
        client.send(&ledger.put().1).unwrap();
        assert_eq!(client.reply_line().unwrap(), format!("INSERTED {id}"));
    }
    host.output("backup -b old --to backup");
    old.kill();
    std::fs::remove_file(host.path("old/identity")).unwrap();
    for command in ["restore --from backup --data-dir", "recover --from old --to"] {
        let is_made = [50, 60, 80, 100, 130, 400].map(|mib| {
            let disk = match LoopDisk::mount(mib << 20) {
                Ok(disk) => disk,
                Err(why) => {
                    left_out(&format!("the fault full-disk: {why}"));
                    return None;
                }
            };
            let data = disk.path().join("data");
            let ended = host.run(&format!("{command} {}", data.display()));
            println!("| {command} | {mib} MiB | exit code {:?} |", ended.code);
            if ended.code != Some(0) {
                assert!(ended.code == Some(1) && ended.stderr.contains("space"), "{ended:?}");
                assert!(!data.join("checkpoints").exists() && !data.join("identity").exists());
                return Some(false);
            }
            let servers = Servers::Single(Box::new(start(&data, "96M")), disk);
            let mut worker = Worker::new(servers, (BATCH, BODY_BYTES), 0);
            (0..JOBS).for_each(|_| worker.ledger.restored());
            let released = (1..200).try_for_each(|priority| worker.release(priority, 200));
            let drained = released.and_then(|()| worker.drain());
            assert_eq!(drained, Ok(()), "{}", worker.servers.logs());
            Some(true)
        });
        assert!(is_made[0] != Some(true) && is_made[5] != Some(false), "{command}: {is_made:?}");
    }
}

pub(super) fn start(data: &Path, memory: &str) -> Server {
    let (flags, data) = (vec!["--memory".to_owned(), memory.to_owned()], Some(data.to_owned()));
    Server::start(Target::Beanpole, ServerOptions { flags, data, ..Default::default() })
}
