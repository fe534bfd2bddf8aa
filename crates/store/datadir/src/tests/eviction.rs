//! Jobs go from memory to run files, and are found there.

use beanpole_protocol::TubeName;
use beanpole_queue::{ColdJobs, Job, Wait};

use super::sides::{Side, disk_with};
use super::*;

#[tokio::test]
async fn where_reserved_jobs_and_tubes_take_up_the_memory_few_runs_are_made() {
    const HOT_BYTES_MAX: u64 = 256 << 10;
    const JOBS: u64 = 1500;
    let mut member = Member::open(options(&SimDisk::new(), Some(HOT_BYTES_MAX), NO_CHECKPOINTS));
    for tube in 0..100 {
        let tube = TubeName::new(format!("tube-{tube}").as_bytes()).unwrap();
        member.act(Action::Watch { tube });
    }
    for _ in 0..800 {
        member.act(put(Vec::new()));
        member.act(Action::Reserve { wait: Wait::Seconds(0), half_closed: false });
    }
    let coolable_bytes = |member: &Member| member.store.state.lock().queue.evictable_bytes();
    assert_eq!(coolable_bytes(&member), 0);
    for _ in 0..JOBS {
        member.act(put(vec![b'j'; 100]));
    }
    // Only a few runs may wait for the writer.
    until("the rest is on disk", || {
        member.store.state.evict();
        coolable_bytes(&member) <= HOT_BYTES_MAX / 8 + 1000
    })
    .await;
    let runs = member.checkpointer().cold.with(|set| set.freeze().held().uids().len());
    assert!((5..60).contains(&runs), "{runs} runs of {JOBS} jobs");
}

#[tokio::test]
async fn a_member_starts_on_a_full_disk_with_more_jobs_than_memory_may_have() {
    let disk = disk_with(&SimDisk::new(), 2000, None).await;
    let digest = Side::open(&disk.kill()).digest();
    let small = Side::open_within(&disk.kill(), Some(64 << 10));
    assert_eq!(small.digest(), digest);
    assert!(small.checkpointer().cold.with(|set| set.records()) > 1000);
    disk.set_capacity(Some(disk.used_bytes() + 1000));
    let side = Side::open_within(&disk, Some(64 << 10));
    assert_eq!(side.digest(), digest);
    assert!(side.store.state.lock().queue.hot_bytes() > 64 << 10);
}

#[tokio::test]
async fn a_start_with_little_available_memory_keeps_few_jobs_hot() {
    let open = |disk: &SimDisk, available: u64| {
        let memory = Arc::new(Memory::new(1 << 30, true).within(move || Some(available)));
        Member::open(OpenOptions { memory, ..options(disk, Some(256 << 20), NO_CHECKPOINTS) })
    };
    for (available, hot_mib) in [(1 << 40, 24..25), (0, 12..18)] {
        let mut member = open(&SimDisk::new(), available);
        for _ in 0..24 {
            member.act(put(vec![b'j'; 1 << 20]));
        }
        let state = member.store.state.lock();
        assert_eq!(state.jobs(), 24);
        assert!(hot_mib.contains(&(state.queue.hot_bytes() >> 20)), "{}", state.queue.hot_bytes());
    }
}

#[tokio::test]
async fn a_job_is_the_one_that_was_asked_for_whatever_was_found_before_it() {
    let disk = disk_with(&SimDisk::new(), 500, Some(16 << 10)).await;
    let side = Side::open_within(&disk, Some(16 << 10));
    let mut cold = side.checkpointer().cold.clone();
    let all: BTreeMap<JobId, Job> = cold.all().into_iter().collect();
    assert!(all.len() > 100);
    let ids: Vec<JobId> = all.keys().copied().collect();
    for &[one, other] in ids.as_chunks().0 {
        assert_eq!(cold.find(one).as_ref(), Some(&all[&one]));
        assert_eq!(cold.take(other).as_ref(), Some(&all[&other]));
        assert_eq!(cold.find(other), None);
        assert_eq!(cold.take(one).as_ref(), Some(&all[&one]));
        assert_eq!(cold.take(one), None);
    }
    // A job that is stored again is a new record.
    assert!(cold.find(ids[0]).is_none());
    cold.store(vec![(ids[0], all[&ids[0]].clone())]);
    assert_eq!(cold.find(ids[0]).as_ref(), Some(&all[&ids[0]]));
    assert_eq!(cold.take(ids[0]).as_ref(), Some(&all[&ids[0]]));
}
