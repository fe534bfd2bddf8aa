//! A program begins to fill the disks at a random moment and never stops, while servers are killed at random moments.
//!
//! `BEANPOLE_CASES` chooses the rows that have all words of one of its lists, as in `ext4 small,zfs 1`. `BEANPOLE_SEED` repeats
//! the choices of a run, and `BEANPOLE_JOBS` sets the size of the large state.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use beanpole_testbed::FileSystem;

use super::servers::Servers;
use super::worker::{BLOCKED_AFTER, Worker};
use crate::support::{Random, alone, left_out, now, number_from_environment};

/// The disk space beside one and a half times the state. XFS needs 300 MiB.
const SPARE_DISK_BYTES: u64 = 320 << 20;

/// The speed of a filler that is gradual. The other kind takes everything at once.
const FILLED_BYTES_PER_SECOND: u32 = 100_000_000;

#[derive(Clone, Copy)]
struct Work {
    name: &'static str,
    flags: &'static [&'static str],
    jobs: usize,
    body_bytes: usize,
    /// The number of commands that are pipelined.
    batch: usize,
    /// The number of batches that are released, and the number of long tube names after each.
    releases: (usize, usize),
    kills: usize,
    /// The filler begins after at least this part of the puts, in percent.
    filled_from: usize,
    filler: Filler,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Filler {
    /// It takes all space that is ever freed.
    Endless,
    /// It stops when the disk is full, and keeps its file.
    Stops,
    /// It is endless, but its file is removed once the queue is blocked.
    Removed,
    /// It stops when the disk is full. Its file is removed once the queue is blocked, or the workers begin to delete.
    Brief,
}

/// Its releases write about 25 MB of log.
const SMALL: Work = Work {
    name: "small",
    flags: &[],
    jobs: 5000,
    body_bytes: 300,
    batch: 25,
    releases: (600, 200),
    kills: 5,
    filled_from: 10,
    filler: Filler::Endless,
};

/// Ten times the memory.
const LARGE: Work = Work {
    name: "large",
    flags: &["--memory", "96M"],
    jobs: 17_600,
    body_bytes: 60_000,
    batch: 16,
    releases: (300, 200),
    kills: 5,
    filled_from: 96,
    filler: Filler::Endless,
};

/// Nothing but releases, each in a write of its own, and no restart that could free anything.
const RELEASES: Work =
    Work { name: "releases", batch: 1, releases: (50_000, 0), kills: 0, filled_from: 100, ..SMALL };

const SEGMENTS: Work =
    Work { name: "segments", flags: &["-s", "1M"], releases: (0, 0), ..RELEASES };

/// ZFS needs free space even to overwrite a file, so an endless filler can block the queue. A full `zfs-fuse` also takes seconds
/// for a write, so there are few batches, but none so large that it takes many writes. With a large state, one fsync
/// can take over a minute. Then it only holds that no job is lost, and that the workers finish when there is space.
/// In a run with three such pools, even the filler's own fsync has never returned, so only a single server gets that state.
fn on_zfs(work: Work, members: u8) -> Vec<Work> {
    let batch = (work.jobs / 20).min(2_000_000 / work.body_bytes);
    let few = Work { batch, releases: (5, 200), kills: 2, filled_from: 96, ..work };
    let fillers: &[Filler] = match (work.name == LARGE.name, members) {
        (true, 1) => &[Filler::Brief],
        (true, _) => &[],
        (false, _) => &[Filler::Stops, Filler::Removed],
    };
    fillers.iter().map(|&filler| Work { filler, ..few }).collect()
}

#[test]
#[ignore = "release: draining"]
fn workers_finish_all_jobs_while_another_program_keeps_the_disk_full() {
    let _alone = alone();
    let seed = number_from_environment("BEANPOLE_SEED").unwrap_or_else(Random::fresh_seed);
    let wanted = std::env::var("BEANPOLE_CASES").unwrap_or_default();
    let large =
        Work { jobs: number_from_environment("BEANPOLE_JOBS").unwrap_or(LARGE.jobs), ..LARGE };
    let kinds = [(SMALL, 1), (SMALL, 3), (large, 1), (large, 3)];
    let cases = kinds.into_iter().flat_map(|kind| FileSystem::ALL.map(|it| (it, kind)));
    let cases = cases.flat_map(|(file_system, (work, members))| {
        let works = if file_system == FileSystem::Zfs { on_zfs(work, members) } else { vec![work] };
        works.into_iter().map(move |work| (file_system, (work, members)))
    });
    let cases = cases.chain([RELEASES, SEGMENTS].map(|work| (FileSystem::Ext4, (work, 1))));
    println!("BEANPOLE_SEED={seed}\n| File system | Servers | Work | Filler | Seconds | Result |");
    let (mut ran, mut failed) = (0, Vec::new());
    for (place, (file_system, (work, members))) in (0..).zip(cases) {
        let name = format!("{file_system:?} | {members} | {} | {:?}", work.name, work.filler)
            .to_lowercase();
        let has = |word| name.split(' ').any(|it| it == word);
        if !wanted.split(',').any(|words| words.split_whitespace().all(has)) {
            continue;
        }
        let (began, state_bytes) = (now(), (work.jobs * work.body_bytes) as u64);
        let disk = (file_system, SPARE_DISK_BYTES + state_bytes * 3 / 2);
        ran += 1;
        let mut worker = match Servers::start(members, disk, work.flags) {
            Ok(servers) => Worker::new(servers, (work.batch, work.body_bytes), seed + place),
            Err(why) => {
                left_out(&format!("the file system {file_system:?}: {why}"));
                continue;
            }
        };
        let result = play(&mut worker, work).unwrap_or_else(|why| {
            eprintln!("{}", worker.servers.logs());
            failed.push(name.clone());
            format!("FAILED: {why}")
        });
        println!("| {name} | {} | {result} |", (now() - began).as_secs());
    }
    assert!(
        ran > 0 && failed.is_empty(),
        "BEANPOLE_SEED={seed}: of {ran} cases, these fail: {failed:?}"
    );
}

fn play(worker: &mut Worker, work: Work) -> Result<String, String> {
    let (puts, (releases, tubes)) = (work.jobs / work.batch, work.releases);
    let (random, first) = (&mut worker.random, puts * work.filled_from / 100);
    let filled_at = first + random.index(puts - first + releases / 8 + 1);
    let is_gradual = work.filler == Filler::Endless && (random.once_in(2) || work.kills == 0);
    let killed_at = BTreeSet::from_iter((0..work.kills).map(|_| random.index(2 * puts + releases)));
    let mut accepted = 0;
    worker.may_free_disks = matches!(work.filler, Filler::Removed | Filler::Brief);
    for step in 0.. {
        if step == filled_at {
            fill(&worker.servers, work.filler, is_gradual)?;
        }
        // A quick worker would be done before a gradual filler.
        if is_gradual && step == filled_at.max(puts) {
            wait("the disks are not full", || Ok(are_full(&worker.servers)))?;
        }
        if work.filler == Filler::Brief && step == puts + releases {
            worker.servers.disks().try_for_each(|disk| disk.drain())?;
        }
        worker.must_kill |= killed_at.contains(&step);
        match step {
            _ if step < puts.min(filled_at) => wait("puts are refused before the filler", || {
                accepted += worker.put()?;
                Ok(accepted >= (step + 1) * work.batch)
            })?,
            _ if step < puts => accepted += worker.put()?,
            _ if step < puts + releases => worker.release(step, tubes)?,
            _ if worker.delete()? => {}
            _ => break,
        }
    }
    worker.drain()?;
    recover(worker)?;
    let how = if is_gradual { "gradually" } else { "at once" };
    let blocked = if worker.has_freed_disks { "; blocked until space was freed" } else { "" };
    Ok(format!(
        "{accepted} jobs finished; filled {how} at step {filled_at}; {} exits{blocked}",
        worker.exits
    ))
}

fn fill(servers: &Servers, filler: Filler, is_gradual: bool) -> Result<(), String> {
    for disk in servers.disks() {
        if !is_gradual {
            disk.fill()?;
        }
        if matches!(filler, Filler::Endless | Filler::Removed) {
            disk.keep_filling(FILLED_BYTES_PER_SECOND);
        }
    }
    Ok(())
}

fn are_full(servers: &Servers) -> bool {
    servers.disks().all(|disk| disk.free_bytes().is_ok_and(|bytes| bytes < 2 << 20))
}

/// Once there is space, all members catch up and take puts, and no deleted job returns with a restart.
fn recover(worker: &mut Worker) -> Result<(), String> {
    worker.servers.disks().try_for_each(|disk| disk.drain())?;
    wait("members do not catch up", || {
        worker.exits += worker.servers.revive()?;
        Ok(worker.servers.are_in_step())
    })?;
    (0..worker.servers.count()).try_for_each(|member| worker.servers.restart(member))?;
    wait("puts do not resume", || Ok(worker.put()? > 0))?;
    worker.drain()
}

fn wait(failure: &str, mut is_over: impl FnMut() -> Result<bool, String>) -> Result<(), String> {
    let deadline = now() + BLOCKED_AFTER;
    while !is_over()? {
        if now() > deadline {
            return Err(failure.to_owned());
        }
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
