//! On a volume whose reads and writes take 20 ms, what a member reads for others delays no command that needs no disk,
//! and no number of cold jobs causes an election.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use beanpole_testbed::{SlowVolume, run};
use rustix::fs::{Advice, fadvise};

use super::scenario::has_jobs;
use super::stall_tests::{longest_stall, pipeline, report};
use crate::support::{
    Client, Cluster, ClusterOptions, Lock, PATIENCE, alone, cluster_options, left_out, now,
    tube_command, wait_until,
};

const LATENCY: Duration = Duration::from_millis(20);

/// The longest delay by work that the main thread only coordinates.
const STALL_MAX: Duration = Duration::from_millis(100);

/// The longest delay by cold jobs, which the main thread reads itself: half of the election timeout.
const COLD_STALL_MAX: Duration = Duration::from_millis(200);

/// With the smallest budget, four fifths of these jobs are cold.
const JOBS: u64 = 24_000;
const BODY_BYTES: usize = 4000;
const TUBES: u64 = 8;

/// The number of commands that are sent before their replies are read.
const PIPELINED: u64 = 200;

const SENDING: &str = "sending a snapshot";

/// Three members, each on a slow volume of its own.
struct Scene {
    cluster: Cluster,
    volumes: Vec<SlowVolume>,
    _alone: Lock,
}

impl Scene {
    fn start(flags: &str) -> Option<Self> {
        let _alone = alone();
        let volumes: Result<Vec<_>, _> =
            (0..3).map(|_| SlowVolume::mount_with_slow_reads(LATENCY, LATENCY)).collect();
        let volumes = volumes.inspect_err(|why| left_out(&format!("a slow volume: {why}"))).ok()?;
        let flags = flags.split_whitespace().map(str::to_owned).collect();
        let options = ClusterOptions { flags, segment_size: Some(8 << 20), ..cluster_options() };
        let mut cluster = Cluster::start_with(options).expect("the cluster starts");
        (0..3).for_each(|member| assert!(cluster.terminate(member).success()));
        for (member, volume) in volumes.iter().enumerate() {
            let (data, moved) = (cluster.data(member), volume.path().join("data"));
            run(Command::new("mv").arg(&data).arg(&moved)).expect("the volume has room");
            symlink(moved, data).expect("the test owns the path");
            cluster.spawn(member);
        }
        cluster.wait_in_step();
        (0..3).for_each(|member| cluster.wait_serving(member));
        Some(Self { cluster, volumes, _alone })
    }

    /// Runs `work` with nothing in the page cache, and requires that it reads a volume and stalls none of these members
    /// for `limit`. Returns the number of elections, which a log write can cause too if it waits for other writes.
    fn measure(
        &self,
        what: &str,
        (members, limit): (&[usize], Duration),
        mut work: impl FnMut(),
    ) -> u64 {
        let term = || self.cluster.status(members[0]).expect("it answers").term;
        let reads = || {
            members
                .iter()
                .map(|it| self.volumes[*it].reads().expect("they are counted"))
                .sum::<u64>()
        };
        self.volumes.iter().for_each(|volume| forget_cached(volume.path()));
        let (term_before, reads_before, began) = (term(), reads(), now());
        let stall = longest_stall(&self.cluster, members, &mut work);
        let (took, elections, reads) =
            (now() - began, term() - term_before, reads() - reads_before);
        report(&format!(
            "{what} on a 20 ms volume | {took:.1?} | {reads} reads | {elections} elections | longest stall {stall:.1?}"
        ));
        assert!(reads > 0, "{what}: nothing was read");
        assert!(stall < limit, "{what}: {stall:?}");
        elections
    }

    /// Like [`Self::measure`], for work on cold jobs.
    fn measure_cold(&self, what: &str, work: impl FnMut()) {
        let elections = self.measure(what, (&[0, 1, 2], COLD_STALL_MAX), work);
        assert_eq!(elections, 0, "{what}: {}", self.cluster.logs());
    }

    /// Kills a follower, and puts jobs meanwhile. Returns it, and the other members with the leader first.
    fn leave_a_follower_behind(&mut self, jobs: u64) -> (usize, [usize; 2]) {
        let leader = self.cluster.leader();
        let [away, other] = [1, 2].map(|offset| (leader + offset) % 3);
        self.cluster.kill(away);
        fill(&mut self.cluster.client(leader), jobs);
        (away, [leader, other])
    }

    /// Starts a member again, and measures the others until it has caught up.
    fn measure_return(&mut self, what: &str, away: usize, others: [usize; 2], limit: Duration) {
        let applied = |cluster: &Cluster, member| Some(cluster.status(member).ok()?.applied?.index);
        let last = applied(&self.cluster, others[0]).expect("the leader answers");
        self.cluster.spawn(away);
        // The member must not catch up before the measurement begins.
        self.cluster.freeze(away);
        self.measure(what, (&others, limit), || {
            self.cluster.signal(away, rustix::process::Signal::CONT);
            wait_until("it has caught up", PATIENCE * 4, || {
                applied(&self.cluster, away) >= Some(last)
            });
        });
        self.cluster.thaw(away);
    }

    fn back_up(&self, member: usize, name: &str) {
        let to = self.volumes[member].path().join(name);
        let mut command = Command::new(self.cluster.program());
        run(command.args(["backup", "-b"]).arg(self.cluster.data(member)).arg("--to").arg(&to))
            .expect("it works");
        assert!(fs::read_dir(to.join("checkpoints")).is_ok_and(|files| files.count() == 1));
    }

    fn checkpoints(&self, member: usize) -> usize {
        self.cluster.log(member).lines().filter(|it| it.contains("checkpoint index=")).count()
    }
}

/// Drops the files in a directory and below from the page cache, as the memory pressure of a busy host does.
fn forget_cached(dir: &Path) {
    // The members remove files meanwhile.
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => forget_cached(&entry.path()),
            Ok(kind) if kind.is_file() => {
                let Ok(file) = File::open(entry.path()) else { continue };
                fadvise(file, 0, None, Advice::DontNeed).expect("it is a regular file");
            }
            _ => {}
        }
    }
}

/// Puts jobs into all tubes in turn.
fn fill(client: &mut Client, jobs: u64) {
    let body = "x".repeat(BODY_BYTES);
    let put = |job: u64| format!("use t{}\r\nput 0 0 600 {BODY_BYTES}\r\n{body}\r\n", job % TUBES);
    let puts: String = (0..PIPELINED).map(put).collect();
    for _ in 0..jobs / PIPELINED {
        pipeline(client, &puts, 2 * PIPELINED, &["USING", "INSERTED"]);
    }
}

#[test]
#[ignore = "release: stalls"]
fn a_follower_that_returns_from_the_log_stalls_nobody() {
    let Some(mut scene) = Scene::start("--memory 1G") else { return };
    let (away, others) = scene.leave_a_follower_behind(JOBS / 2);
    // With readahead, a leader that read this log on its main thread would stay below `STALL_MAX`.
    scene.measure_return("A returning follower", away, others, 2 * LATENCY);
    assert!(!scene.cluster.logs().contains(SENDING), "{}", scene.cluster.logs());
}

#[test]
#[ignore = "release: stalls"]
fn a_snapshot_stalls_nobody() {
    let Some(mut scene) = Scene::start("--memory 96M") else { return };
    let (away, others) = scene.leave_a_follower_behind(JOBS / 2);
    // The second checkpoint removes the log before the first.
    for name in ["first", "second"] {
        fill(&mut scene.cluster.client(others[0]), PIPELINED);
        others.iter().for_each(|member| scene.back_up(*member, name));
    }
    scene.measure_return("A snapshot", away, others, STALL_MAX);
    assert!(scene.cluster.logs().contains(SENDING), "{}", scene.cluster.logs());
}

#[test]
#[ignore = "release: stalls"]
fn checkpoints_stall_nobody() {
    let Some(mut scene) = Scene::start("--memory 96M --checkpoint-ops-max 10000") else { return };
    let leader = scene.cluster.leader();
    let mut client = scene.cluster.client(leader);
    // The third one removes the first.
    scene.measure("Three checkpoints", (&[0, 1, 2], STALL_MAX), || {
        wait_until("each member has made three", PATIENCE * 4, || {
            fill(&mut client, PIPELINED);
            (0..3).all(|member| scene.checkpoints(member) >= 3)
        });
    });
}

#[test]
#[ignore = "release: stalls"]
fn a_backup_stalls_nobody() {
    let Some(mut scene) = Scene::start("--memory 96M") else { return };
    let leader = scene.cluster.leader();
    fill(&mut scene.cluster.client(leader), JOBS / 2);
    scene.measure("A backup", (&[0, 1, 2], STALL_MAX), || scene.back_up(leader, "backup"));
    assert_eq!(scene.checkpoints(leader), 1);
}

/// The ids of jobs that share no page of the cache. Different `offset`s give different jobs.
fn scattered(offset: u64, count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(move |number| 1 + offset + number * 7919 % PIPELINED * (JOBS / PIPELINED))
}

#[test]
#[ignore = "release: stalls"]
fn commands_on_cold_jobs_cause_no_election() {
    let Some(mut scene) = Scene::start("--memory 96M") else { return };
    let leader = scene.cluster.leader();
    let mut client = scene.cluster.client(leader);
    fill(&mut client, JOBS);
    let each = |command: &str, offset| -> String {
        scattered(offset, PIPELINED).map(|id| format!("{command} {id}\r\n")).collect()
    };
    // The last command is an op, so the reads are answered while its entry is applied.
    let before_op = each("peek", 10) + "touch 1\r\n";
    let watches: String = (0..TUBES).map(|tube| format!("watch t{tube}\r\n")).collect();
    pipeline(&mut client, &watches, TUBES, &["WATCHING"]);
    for (what, commands, word, last) in [
        ("200 peeks", each("peek", 0), "FOUND", None),
        ("200 peeks before an op", before_op, "FOUND", Some("NOT_FOUND")),
        ("200 deletes", each("delete", 20), "DELETED", None),
        ("200 reserves by id", each("reserve-job", 30), "RESERVED", None),
        ("4,000 reserves", "reserve\r\n".repeat(4000), "RESERVED", None),
    ] {
        let count = commands.lines().count() as u64 - u64::from(last.is_some());
        scene.measure_cold(what, || {
            pipeline(&mut client, &commands, count, &[word]);
            last.into_iter().for_each(|word| pipeline(&mut client, "", 1, &[word]));
        });
    }
    operate_on_cold_jobs(&scene, leader);
    scene.cluster.wait_in_step();
}

fn operate_on_cold_jobs(scene: &Scene, leader: usize) {
    let mut client = scene.cluster.client(leader);
    let tube = |words: &str| {
        let words: Vec<_> = words.split(' ').collect();
        run(&mut tube_command(&scene.cluster.data(leader), &words)).expect("the command works");
    };
    let ids: Vec<_> = scattered(41, 100).map(|id| format!("--id {id}")).collect();
    for (what, words) in [
        ("A search", "search absent --tube t5".to_owned()),
        ("A listing", "jobs t7 --sort priority".to_owned()),
        ("A copy", "copy t3 --to copies --yes".to_owned()),
        ("A bulk burial", "bury t2 --yes".to_owned()),
        ("A deletion of 100 ids", format!("clear t* --yes {}", ids.join(" "))),
    ] {
        scene.measure_cold(what, || tube(&words));
    }
    // The buried jobs become cold again.
    fill(&mut client, JOBS / 3);
    scene.measure_cold("A kick", || {
        pipeline(&mut client, "use t2\r\nkick 100000\r\n", 2, &["USING", "KICKED"])
    });
    assert!(has_jobs(&mut client, "stats", "buried", 0));
}

/// The latencies of the puts of eight clients, in order.
fn put_latencies(cluster: &Cluster, leader: usize, lasts: Duration) -> Vec<Duration> {
    let end = now() + lasts;
    let put = |mut client: Client| {
        let mut latencies = Vec::new();
        while now() < end {
            let began = now();
            assert!(client.put("0 0 60", b"job").expect("it answers").starts_with("INSERTED"));
            latencies.push(now() - began);
        }
        latencies
    };
    let mut all: Vec<Duration> = std::thread::scope(|scope| {
        let clients = (0..8).map(|_| cluster.client(leader));
        let threads: Vec<_> = clients.map(|client| scope.spawn(move || put(client))).collect();
        threads.into_iter().flat_map(|it| it.join().expect("no put fails")).collect()
    });
    all.sort_unstable();
    all
}

#[test]
#[ignore = "release: stalls"]
fn the_daily_verification_leaves_the_slowest_puts_within_the_noise() {
    const ROUNDS: usize = 4;
    let Some(mut scene) = Scene::start("--memory 96M") else { return };
    let leader = scene.cluster.leader();
    fill(&mut scene.cluster.client(leader), JOBS);
    (0..3).for_each(|member| scene.back_up(member, "checkpoint"));
    let paths = [0, 1, 2].map(|member| scene.cluster.data(member).join("scrub"));
    let finished =
        paths.each_ref().map(|path| fs::read(path).expect("the first pass had no files"));
    let mut tails = [Vec::new(), Vec::new()];
    for is_due in [false, true].repeat(ROUNDS) {
        for member in 0..3 {
            assert!(scene.cluster.terminate(member).success());
            fs::write(&paths[member], if is_due { &[][..] } else { &finished[member] })
                .expect("it is ours");
        }
        (0..3).for_each(|member| scene.cluster.spawn(member));
        (0..3).for_each(|member| scene.cluster.wait_serving(member));
        let leader = scene.cluster.leader();
        // The log needs a few writes to find that they should overlap.
        put_latencies(&scene.cluster, leader, Duration::from_secs(2));
        let reads = || scene.volumes[leader].reads().expect("they are counted");
        let reads_before = reads();
        let latencies = put_latencies(&scene.cluster, leader, Duration::from_secs(10));
        let (tail, reads) = (latencies[latencies.len() * 999 / 1000], reads() - reads_before);
        report(&format!(
            "verifying: {is_due} | {} puts | {reads} reads | p99.9 {tail:.1?}",
            latencies.len()
        ));
        assert!(!is_due || reads > 10, "the files were not read from the volume");
        tails[usize::from(is_due)].push(tail);
    }
    tails.iter_mut().for_each(|it| it.sort_unstable());
    let [without, with] = tails;
    // The noise is the spread of the rounds without it, or one write.
    assert!(
        with[ROUNDS / 2] <= without[ROUNDS - 1].max(without[ROUNDS / 2] + LATENCY),
        "{with:?}, {without:?}"
    );
}
