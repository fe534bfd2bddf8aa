//! btrfs keeps its checksums wherever it has a second copy, so that it never serves the stale one.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::scene::{expect_jobs, put_jobs};
use crate::support::{Client, Machine, PATIENCE, Process, alone, left_out, wait_until};

/// A btrfs at `mounted`, on the first of two loop devices or on both.
struct Volume {
    host: Machine,
    devices: Vec<String>,
}

impl Volume {
    /// `$A` and `$B` in the options of `mkfs.btrfs` are the devices.
    fn make(options: &str) -> Option<Self> {
        let mut volume = Self { host: Machine::new(), devices: Vec::new() };
        let made = ["a", "b"].iter().try_for_each(|image| {
            let device = volume
                .try_run(&format!("truncate -s 1G {image} && losetup --find --show {image}"))?;
            volume.devices.push(device.trim().to_owned());
            Ok(())
        });
        let script = format!("mkfs.btrfs -q {options} && mkdir mounted && mount $A mounted");
        let made = made.and_then(|()| volume.try_run(&script));
        made.inspect_err(|why| left_out(&format!("btrfs on two devices: {why}")))
            .ok()
            .map(|_| volume)
    }

    fn try_run(&self, script: &str) -> Result<String, String> {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(self.host.path(""));
        let output = command.envs(["A", "B"].into_iter().zip(&self.devices)).output().unwrap();
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    fn run(&self, script: &str) -> String {
        self.try_run(script).unwrap_or_else(|why| panic!("{script}: {why}"))
    }

    fn serve(&self) -> Process {
        self.host.serve("-b mounted/data -l unix:socket --memory 96M", "ready, listening")
    }

    fn client(&self) -> Client {
        Client::unix(&self.host.path("socket")).unwrap()
    }

    /// The files and folders for which btrfs keeps no checksums, apart from those that hold nothing of the queue.
    fn marked(&self) -> Vec<PathBuf> {
        let list = self.run("cd mounted/data; find . identity wal checkpoints runs -maxdepth 1 \\( -type d -o ! -path './*' \\) -exec lsattr -d {} + || true");
        let marked =
            list.lines().filter_map(|line| line.split_once(' ')).filter(|it| it.0.contains('C'));
        marked.map(|(_, path)| path.trim().into()).collect()
    }

    fn add_mirror(&self) {
        self.run("btrfs -q device add $B mounted && btrfs -q balance start -dconvert=raid1 -mconvert=raid1 mounted");
    }

    /// Has `write` miss the second disk. Then kills the server, mounts both disks again, and scrubs them.
    fn miss_writes(&self, mut server: Process, write: impl FnOnce()) {
        self.run("fsfreeze -f mounted; cp --sparse=always b stale; fsfreeze -u mounted");
        write();
        server.kill();
        // Removing the mount point also detaches the copies that other tests have in their namespaces.
        self.run("umount mounted; rmdir mounted; mkdir mounted; dd if=stale of=$B bs=4M conv=fsync status=none");
        self.run("mount -o device=$B $A mounted; btrfs -q scrub start -B mounted");
    }

    /// Each process reads another mirror, depending on its id.
    fn expect_jobs_at_each_start(&self, jobs: u64) {
        self.run("umount mounted; cp --sparse=always a a.kept; cp --sparse=always b b.kept");
        for _ in 0..6 {
            self.run("rmdir mounted; mkdir mounted; mount -o device=$B $A mounted");
            let mut server = self.serve();
            expect_jobs(&mut self.client(), jobs);
            server.kill();
            self.run("umount mounted; dd if=a.kept of=$A bs=4M conv=fsync status=none; dd if=b.kept of=$B bs=4M conv=fsync status=none");
        }
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        drop(self.try_run("umount -l mounted || true; losetup -d $A $B"));
    }
}

fn put_more(client: &mut Client, ids: std::ops::RangeInclusive<u64>) {
    for id in ids {
        let reply = client.put("0 0 60", super::scene::body(id).as_bytes()).unwrap();
        assert_eq!(reply, format!("INSERTED {id}"));
    }
}

#[test]
#[ignore = "release: file-systems"]
fn a_mirror_that_has_missed_writes_loses_no_job() {
    let _alone = alone();
    for is_added_later in [false, true] {
        let options = if is_added_later { "$A" } else { "-d raid1 -m raid1 $A $B" };
        let Some(volume) = Volume::make(options) else { return };
        let server = volume.serve();
        put_jobs(&mut volume.client(), 100);
        if is_added_later {
            volume.add_mirror();
            wait_until("the log has checksums", 2 * PATIENCE, || {
                volume.client().expect("pause-tube default 0", "PAUSED");
                let newest =
                    volume.run("cd mounted/data/wal; lsattr hard $(ls -v log-* | tail -n 1)");
                !newest.contains('C')
            });
        }
        volume.miss_writes(server, || put_more(&mut volume.client(), 101..=200));
        volume.expect_jobs_at_each_start(200);
    }
}

#[test]
#[ignore = "release: file-systems"]
fn a_start_replaces_the_files_without_checksums_unless_there_is_one_copy_on_one_disk() {
    let Some(volume) = Volume::make("$A") else { return };
    let restart = |mut server: Process| {
        server.kill();
        let server = volume.serve();
        expect_jobs(&mut volume.client(), 5000);
        server
    };
    // As after a restore into a marked directory, even the run files are marked.
    volume.run("chattr +C mounted");
    let mut server = volume.serve();
    put_jobs(&mut volume.client(), 5000);
    volume.host.output("backup -b mounted/data --to backup");
    server = restart(server);
    assert!(volume.marked().len() > 10 && !volume.host.log().contains("checksums"));
    server.kill();
    volume.run("btrfs -q balance start -dconvert=dup mounted");
    server = volume.serve();
    assert!(volume.host.log().contains("replaced the files for which btrfs kept no checksums"));
    assert_eq!(volume.marked(), [] as [PathBuf; 0]);
    let _server = restart(server);
    assert!(volume.marked().is_empty() && !volume.host.log().contains("checksums"));
    assert!(fs::read_dir(volume.host.path("mounted/data/runs")).unwrap().count() > 0);
}
