//! The work that a start has to do, counted and not timed.

use beanpole_protocol::TubeName;
use beanpole_queue::{FoundingJob, FoundingNumbers, FoundingPlace, founding_records};
use beanpole_wal::founding::Founding;

use super::*;
use crate::{OpenError, found};

const TUBES: u64 = 20;
const JOBS: u64 = 4000;

/// A directory whose checkpoint has the jobs tube by tube, with interleaved ids, as after a restore.
fn restored() -> SimDisk {
    let name = |tube| TubeName::new(format!("tube-{tube}").as_bytes()).unwrap();
    let job = |id| FoundingJob {
        id: JobId(id),
        tube: name(id % TUBES),
        priority: 0,
        delay: 0,
        ttr: 60,
        created: LogicalTime(0),
        place: FoundingPlace::Ready,
        reserves: 0,
        timeouts: 0,
        releases: 0,
        buries: 0,
        kicks: 0,
        body: "body".into(),
    };
    let tubes: Vec<TubeName> = (0..TUBES).map(name).collect();
    let ids = (1..=TUBES).flat_map(|first| (first..=JOBS).step_by(TUBES as usize));
    let numbers = FoundingNumbers {
        now: LogicalTime(0),
        jobs: JOBS,
        next_job: JobId(JOBS + 1),
        next_burial: 1,
    };
    let records = founding_records::<OpenError>(numbers, &tubes, ids.map(job).map(Ok));
    let (disk, clock): (_, Arc<dyn Clock>) = (SimDisk::new(), Arc::new(SystemClock::new(None)));
    let founding = Founding::begin(Arc::new(disk.clone()), data()).unwrap();
    found(founding, &clock, "note".into(), records).unwrap();
    disk
}

#[test]
fn the_first_start_after_a_restore_reads_no_run_file() {
    let member = Member::open(options(&restored(), Some(256 << 10), NO_CHECKPOINTS));
    let (cold, reads) = member.checkpointer().cold.with(|set| (set.records(), set.page_reads()));
    assert_eq!(member.store.state.lock().jobs(), JOBS);
    assert!(cold > JOBS / 2, "{cold} cold jobs");
    assert_eq!(reads, 0);
}

#[tokio::test]
async fn deletes_that_read_run_files_bring_the_next_checkpoint_closer() {
    let disk = super::sides::disk_with(&SimDisk::new(), 500, Some(16 << 10)).await;
    let limits = CheckpointLimits { replay_ops_max: 100, ..NO_CHECKPOINTS };
    let mut member = Member::open(options(&disk, Some(16 << 10), limits));
    // The log of this test does not reach an older checkpoint, which would make one due too.
    member.upkeep.files.as_mut().unwrap().checkpointer.kept.clear();
    let is_due = |member: &Member| {
        let files = member.upkeep.files.as_ref().unwrap();
        files.checkpointer.due(&member.store.state, &files.space).checkpoint
    };
    assert!(!is_due(&member));
    let cold =
        beanpole_queue::ColdJobs::all(&super::sides::Side::open(&disk.kill()).checkpointer().cold);
    for (job, _) in cold.into_iter().take(40) {
        member.act(Action::Delete { job });
    }
    assert!(is_due(&member));
}
