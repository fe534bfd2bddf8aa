//! Ways in which a file system has less space than it reports, or than the files seem to hold.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use beanpole_system::disk::{Disk, RealDisk};
use beanpole_testbed::FileSystem;
use beanpole_wal::allocation::Unclaimed;

use super::servers::Servers;
use super::size_tests::start;
use super::worker::Worker;
use crate::support::{
    LoopDisk, PATIENCE, alone, cluster_command, left_out, run_to_end, wait_for_log, wait_until,
};

fn mount(kind: FileSystem, bytes: u64) -> Option<LoopDisk> {
    LoopDisk::mount_with(kind, bytes).inspect_err(|why| left_out(&format!("{kind:?}: {why}"))).ok()
}

#[test]
#[ignore = "release: file-systems"]
fn a_file_on_xfs_grows_with_less_free_space_than_its_length() {
    let Some(disk) = mount(FileSystem::Xfs, 500 << 20) else { return };
    let [file, other] = ["file", "other"].map(|it| RealDisk.create(&disk.path().join(it)).unwrap());
    file.allocate(200 << 20).unwrap();
    other.allocate(disk.free_bytes().unwrap() - (114 << 20)).unwrap();
    file.allocate(210 << 20).unwrap();
    assert!(file.holds_space() && file.length().unwrap() == 210 << 20);
}

#[test]
#[ignore = "release: file-systems"]
fn workers_finish_on_a_full_disk_after_a_copy_of_the_directory() {
    const JOBS: usize = 4000;
    let _alone = alone();
    let copy = |from: &Path, to: &Path, sparse| {
        assert!(
            Command::new("cp").args(["-a", sparse]).args([from, to]).status().unwrap().success()
        );
    };
    for (kind, uses_copy) in
        [(FileSystem::Xfs, false), (FileSystem::Xfs, true), (FileSystem::Ext4, true)]
    {
        let Ok(servers) = Servers::start(1, (kind, 600 << 20), &[]) else {
            return left_out(&format!("a copy on {kind:?}"));
        };
        let mut worker = Worker::new(servers, (25, 1000), 0);
        (0..JOBS / 25).for_each(|_| assert_eq!(worker.put(), Ok(25)));
        let Servers::Single(server, disk) = &mut worker.servers else { unreachable!() };
        let (data, other) = (disk.path().join("data"), disk.path().join("other"));
        if uses_copy {
            server.kill();
            fs::rename(&data, &other).unwrap();
            // Whether `cp` finds the holes of ext4 by itself depends on the page cache.
            let sparse = if kind == FileSystem::Xfs { "--sparse=auto" } else { "--sparse=always" };
            copy(&other, &data, sparse);
            server.restart();
        } else {
            copy(&data, &other, "--sparse=auto");
        }
        wait_for_log(|| server.log(), "had holes or shared their blocks");
        // The copy may have outlasted the first round.
        wait_until("the files have their own blocks", PATIENCE, || {
            let mut unclaimed = Unclaimed::default();
            let mut add = |name| unclaimed.add(&RealDisk, &data.join(name)).unwrap();
            ["identity", "wal", "checkpoints"].into_iter().for_each(&mut add);
            unclaimed.bytes() == 0
        });
        disk.keep_full().unwrap();
        worker.must_kill = true;
        let released = (1..300).try_for_each(|priority| worker.release(priority, 200));
        assert_eq!(
            released.and_then(|()| worker.drain()),
            Ok(()),
            "{kind:?}: {}",
            worker.servers.logs()
        );
        assert_eq!(worker.exits, 0);
    }
}

#[test]
#[ignore = "release: file-systems"]
fn a_copy_on_xfs_that_is_too_large_to_unshare_is_a_problem_but_stops_no_put() {
    let Some(disk) = mount(FileSystem::Xfs, 600 << 20) else { return };
    let (data, copy) = (disk.path().join("data"), disk.path().join("copy"));
    let mut server = start(&data, "96M");
    let (mut client, body) = (server.connect(), [b'x'; 60_000]);
    (0..1500).for_each(|_| assert!(client.put("0 0 60", &body).unwrap().starts_with("INSERTED")));
    let other = RealDisk.create(&disk.path().join("other")).unwrap();
    other.allocate(disk.free_bytes().unwrap().saturating_sub(80 << 20)).unwrap();
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    let status = || run_to_end(&mut cluster_command(&data, &["status"])).unwrap().stdout;
    wait_until("the status names the copy", PATIENCE, || status().contains("shared with a copy"));
    assert!(client.put("0 0 60", &body).unwrap().starts_with("INSERTED"));
    assert!(disk.free_bytes().unwrap() > 20 << 20);
    fs::remove_dir_all(&copy).unwrap();
    wait_until("the problem ends", PATIENCE, || !status().contains("shared with a copy"));
}

#[test]
#[ignore = "release: file-systems"]
fn a_lack_of_inodes_is_named_and_workers_go_on() {
    let Some(disk) = mount(FileSystem::Ext4, 1 << 30) else { return };
    let (data, other) = (disk.path().join("data"), disk.path().join("other"));
    let mut server = start(&data, "96M");
    fs::create_dir(&other).unwrap();
    assert!(
        (0..).take_while(|it| File::create(other.join(format!("{it}"))).is_ok()).count() > 1000
    );
    let (mut client, body) = (server.connect(), [b'x'; 60_000]);
    let jobs =
        (0..).take_while(|_| client.put("0 0 60", &body).unwrap().starts_with("INSERTED")).count();
    let status = || run_to_end(&mut cluster_command(&data, &["status"])).unwrap().stdout;
    wait_until("the status names them", PATIENCE, || status().contains("no free inodes"));
    assert!(server.log().contains("no free inodes") && disk.free_bytes().unwrap() > 500 << 20);
    (1..=jobs).for_each(|id| client.expect(&format!("delete {id}"), "DELETED"));
    fs::remove_dir_all(&other).unwrap();
    wait_until("the problem ends", PATIENCE, || !status().contains("inodes"));
    assert!(client.put("0 0 60", &body).unwrap().starts_with("INSERTED"));
}
