//! A data directory that begins with jobs from elsewhere.

use beanpole_protocol::TubeName;
use beanpole_queue::{
    FoundingJob, FoundingNumbers, FoundingPlace, JobStateName, LogicalTime, founding_records,
};

use beanpole_wal::founding::Founding;

use super::*;
use crate::{OpenError, found};

const NOW: LogicalTime = LogicalTime(1_000_000_000_000);
const JOBS: u64 = 2000;

fn job(id: u64) -> FoundingJob {
    let tube = if id.is_multiple_of(2) {
        TubeName::default_tube()
    } else {
        TubeName::new(b"odd").unwrap()
    };
    let place = match id % 3 {
        0 => FoundingPlace::Ready,
        1 => FoundingPlace::Delayed(NOW.after(Duration::from_secs(id))),
        _ => FoundingPlace::Buried(JOBS - id),
    };
    FoundingJob {
        id: JobId(id),
        tube,
        priority: 7,
        delay: 8,
        ttr: 9,
        created: LogicalTime(NOW.0 - 5_000_000_000),
        place,
        reserves: 1,
        timeouts: 2,
        releases: 3,
        buries: 4,
        kicks: 5,
        body: vec![b'j'; 100].into(),
    }
}

fn found_with(disk: &SimDisk, jobs: u64) -> Result<(), OpenError> {
    let numbers = FoundingNumbers { now: NOW, jobs, next_job: JobId(JOBS + 1), next_burial: JOBS };
    let tubes = [TubeName::new(b"odd").unwrap(), TubeName::default_tube()];
    let records = founding_records(numbers, &tubes, (1..=JOBS).map(|id| Ok(job(id))));
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new(None));
    let founding = Founding::begin(Arc::new(disk.clone()), data())?;
    found(founding, &clock, "a note".into(), records)
}

#[tokio::test]
async fn a_store_begins_with_the_jobs_that_it_was_founded_with() {
    let disk = SimDisk::new();
    found_with(&disk, JOBS).unwrap();
    for hot_bytes_max in [Some(64 << 10), None] {
        let member = Member::open(options(&disk.kill(), hot_bytes_max, NO_CHECKPOINTS));
        assert_eq!(member.store.log.note.as_deref(), Some(&b"a note"[..]));
        let state = member.store.state.lock();
        assert_eq!((state.jobs(), state.queue.now()), (JOBS, NOW));
        for id in 1..=JOBS {
            let stats = state.queue.job_stats(JobId(id), NOW).unwrap();
            let (expected, left) = match id % 3 {
                0 => (JobStateName::Ready, 0),
                1 => (JobStateName::Delayed, id),
                _ => (JobStateName::Buried, 0),
            };
            assert_eq!((stats.state, stats.time_left, stats.age), (expected, left, 5), "{id}");
            assert_eq!((stats.pri, stats.delay, stats.ttr, stats.kicks), (7, 8, 9, 5));
        }
        let (first_buried, _) =
            state.queue.peek_buried(&state.queue.tube_used(SessionId::default())).unwrap();
        assert_eq!(first_buried, JobId(2000));
    }
}

#[test]
fn records_that_contradict_each_other_are_refused_by_the_first_start() {
    let disk = SimDisk::new();
    found_with(&disk, JOBS + 1).unwrap();
    let refused = Store::open(options(&disk, None, NO_CHECKPOINTS)).err().unwrap();
    assert!(matches!(refused, OpenError::Restore { .. }), "{refused}");
}

#[test]
fn a_directory_that_its_first_start_could_fill_is_refused_and_removed() {
    let disk = SimDisk::new();
    disk.set_capacity(Some(32 << 20));
    let refused = found_with(&disk, JOBS).unwrap_err();
    assert!(refused.is_for_room(), "{refused}");
    assert_eq!(disk.list(data()).unwrap(), ["lock"]);
    disk.set_capacity(Some(34 << 20));
    found_with(&disk, JOBS).unwrap();
}
