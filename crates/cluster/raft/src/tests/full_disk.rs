//! Another program takes all free space for good, at each allocation in turn. Workers still finish every job.

use beanpole_protocol::TubeName;
use futures_util::future::join_all;

use super::*;

const JOBS: usize = 40;
const BODY_BYTES: usize = 3000;

/// Most jobs are evicted.
const HOT_BYTES: u64 = 60_000;

/// Each writes about 40 kB of log, so together they write more than the log's three files hold.
const ROUNDS: usize = 6;

/// The cases spend most of their time waiting for the upkeep, so they run side by side.
const AT_ONCE: u64 = 8;

async fn start(disk: &SimDisk) -> Member {
    let options = options(disk, TestClock::ticking(), NO_CHECKPOINTS);
    Member::start(OpenOptions { hot_bytes_max: Some(HOT_BYTES), ..options })
        .await
        .expect("it starts")
}

/// Puts jobs as a server does, and returns those that it has accepted.
async fn put_jobs(member: &Member) -> Vec<JobId> {
    let (mut jobs, bodies) = (Vec::new(), [BODY_BYTES as u64]);
    for _ in 0..JOBS {
        until("the files have grown", || !member.gauges.awaits_space(&bodies)).await;
        if member.gauges.admits(&bodies) {
            jobs.push(inserted(&member.act(put(0, vec![b'j'; BODY_BYTES])).await));
        }
    }
    jobs
}

/// Releases all jobs, which makes their records longer, and writes as much log as hours of that would.
async fn work(member: &Member, jobs: &[JobId]) {
    for &job in jobs {
        member.ask(Action::ReserveJob { job });
        member.ask(Action::Release { job, priority: u32::MAX, delay: 0 });
    }
    let tube = TubeName::new(&[b't'; 200]).unwrap();
    (0..200).for_each(|_| member.ask(Action::Use { tube: tube.clone() }));
    for _ in 0..2 * jobs.len() + 200 {
        member.outcome().await;
    }
}

/// Returns whether the disk was filled while jobs were put.
async fn fill_at(allocation: u64) -> bool {
    let mut disk = SimDisk::new();
    let mut member = start(&disk).await;
    disk.fill_after(allocation);
    let jobs = put_jobs(&member).await;
    let was_filled = disk.free_bytes(data()).unwrap() == 0;
    for round in 0..ROUNDS {
        work(&member, &jobs).await;
        if round as u64 == allocation % ROUNDS as u64 {
            let killed = disk.kill();
            member.stop().await;
            disk = killed;
            disk.set_capacity(Some(0));
            member = start(&disk).await;
        }
    }
    for &job in &jobs {
        let deleted = member.act(Action::Delete { job }).await;
        assert_eq!(deleted, Outcome::Reply(Reply::Deleted), "full at allocation {allocation}");
    }
    member.stop().await;
    was_filled
}

#[tokio::test]
async fn workers_finish_all_jobs_at_whichever_allocation_the_disk_is_filled() {
    for first in (0..).step_by(AT_ONCE as usize) {
        if join_all((first..first + AT_ONCE).map(fill_at)).await.contains(&false) {
            return assert!(first > 0, "putting the jobs allocates several times");
        }
    }
}
