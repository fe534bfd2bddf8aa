//! The state of this member's repair, and what operators are told about it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::Notify;

use beanpole_datadir::repair::Standing;
use beanpole_datadir::snapshot::SnapshotSource;
use beanpole_datadir::{Damage, DirectoryFault, REPAIRS_MAX};
use beanpole_protocol::admin::{Problem, ProblemKind, Setup};

const LAST_RESORT: &str = "let the workers go on, because the problem ends once the jobs of that file are finished. If the \
                           servers keep exiting or restarting, salvage the jobs with `beanpole recover --from DIR --to \
                           NEW`, or restore a backup. See docs/operate/damage.md";

/// The most jobs that a problem names.
const NAMED_JOBS_MAX: usize = 20;

#[derive(Default)]
pub(crate) struct RepairState {
    pub(super) obstacle: Mutex<Option<Obstacle>>,
    /// Repairing the damaged files in place does not suffice.
    pub(super) is_beyond_mending: AtomicBool,
    /// This member is about to restart, so no other may.
    pub(super) claims_restart: AtomicBool,
    /// Notified when the server should stop cleanly, and then restart.
    pub(crate) restart_due: Notify,
    /// The checkpoint that each other member is downloading.
    pub(super) loans: Mutex<BTreeMap<u64, Loan>>,
}

/// Keeps the files of a checkpoint while another member downloads them.
pub(super) struct Loan {
    pub(super) source: Arc<SnapshotSource>,
    /// The tick of the last request.
    pub(super) used_at: u64,
}

/// Why a repair needs a person.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("it has no other member to copy it from")]
    Alone,
    #[error("only a restart rebuilds it from the log")]
    Replay,
    #[error("an embedded server does not repair itself")]
    Embedded,
    #[error("its disk keeps damaging files")]
    FailingDisk,
    #[error("its data directory was rolled back, so it needs a new id")]
    RolledBack,
    #[error("no other member has an intact copy ({0})")]
    NoCopy(String),
    #[error("it is waiting for a member with an intact copy ({0})")]
    NoAnswer(String),
    #[error("it cannot write the new files: {0}")]
    Disk(String),
    #[error("it has to restart, which would cost the quorum: {0}")]
    Quorum(String),
    #[error("it has to restart, and cannot do that by itself: {0}")]
    Restart(String),
}

impl Obstacle {
    /// A server without peers has the only copy of its jobs, so it must keep its data directory.
    fn fix(&self, member: u64, setup: Setup, has_peers: bool) -> String {
        let replace =
            format!("stop it while the others have a quorum, and {}", setup.how_to_replace(member));
        match self {
            Self::Alone => LAST_RESORT.to_owned(),
            Self::Replay => "restart it soon, because its log keeps growing until then".to_owned(),
            Self::Embedded | Self::RolledBack => replace,
            Self::FailingDisk if !has_peers => {
                "stop it, move its data directory to another disk, and delete the file `integrity` in it, which counts the damage".to_owned()
            }
            Self::FailingDisk => format!("move it to another disk: {replace}"),
            Self::NoCopy(_) => format!(
                "delete no data directory if all are damaged, because each member may have jobs that the others lack. \
                 Instead, {LAST_RESORT}"
            ),
            Self::NoAnswer(_) => format!(
                "start the other members, or check their logs. The repair then continues. If all of them were replaced \
                 while it was away, {replace}"
            ),
            Self::Disk(_) if !has_peers => {
                "free disk space outside of its data directory. Keep the server running until this problem has ended, \
                 because only its memory may have the jobs"
                    .to_owned()
            }
            Self::Disk(_) => format!(
                "free disk space outside of its data directory, and the repair continues within a minute. Otherwise, move it to a larger disk: {replace}"
            ),
            Self::Quorum(_) => {
                "start or add another member, or restart this one if clients can wait for it"
                    .to_owned()
            }
            Self::Restart(_) => {
                "correct any invalid setting that this names, and restart it yourself".to_owned()
            }
        }
    }
}

/// The problems of a member with this `damage`.
pub(super) fn problems(
    member: u64,
    setup: Setup,
    damage: &Damage,
    obstacle: Option<&Obstacle>,
) -> Vec<Problem> {
    let fix_for = |obstacle: &Obstacle| obstacle.fix(member, setup, !damage.peers().is_empty());
    let of_files = damage.main_error().map(|first| {
        let found = match damage.damaged().len() {
            1 => format!("member {member} has a damaged file ({first})"),
            count => format!("member {member} has {count} damaged files ({first})"),
        };
        let (state, fix) = match obstacle {
            None => {
                ("is repairing itself".to_owned(), "wait, and check its disk for errors".to_owned())
            }
            Some(obstacle) => (obstacle.to_string(), fix_for(obstacle)),
        };
        ProblemKind::Damaged.found(format!("{found}, and {state}"), &fix)
    });
    let of_disk = (damage.incidents() >= REPAIRS_MAX).then(|| {
        let text = format!("the disk of member {member} has damaged files at least {REPAIRS_MAX} times within a week, so further damage is not repaired");
        ProblemKind::DiskFailing.found(text, &fix_for(&Obstacle::FailingDisk))
    });
    let of_directory = damage.directory_fault().map(|fault| directory_problem(member, &fault));
    let of_jobs = job_problems(member, damage, obstacle == Some(&Obstacle::Replay));
    of_directory.into_iter().chain(of_files).chain(of_jobs).chain(of_disk).collect()
}

/// `is_in_log` says that a restart would rebuild a damaged file.
fn job_problems(member: u64, damage: &Damage, is_in_log: bool) -> Vec<Problem> {
    let for_lost = match is_in_log {
        true => "restart this server first, because its log may still have the body",
        false => {
            "put the job again from its source, and delete the buried one with `beanpole tube clear --id ID`. See \
             docs/operate/damage.md"
        }
    };
    let kinds = [
        (
            Standing::Wanted,
            "is unreadable, and waits for another member's copy",
            "start the other members, and read this one's log. The other jobs go on meanwhile",
        ),
        (
            Standing::Lost,
            "is unreadable, and is set aside because no other member has it",
            for_lost,
        ),
        (
            Standing::Found,
            "was set aside, and is readable again",
            "run it with `beanpole tube kick --id ID`, or delete it",
        ),
    ];
    let jobs = damage.unreadable.all();
    if !damage.unreadable.are_rechecked() {
        let text = format!(
            "member {member} is checking whether its restart has rebuilt {} unreadable jobs",
            jobs.len()
        );
        return vec![ProblemKind::UnreadableJob.found(text, "wait, and delete none of them yet")];
    }
    let problem = |(standing, state, fix): (Standing, &str, &str)| {
        let mut ids = jobs.iter().filter(|(_, it)| **it == standing).map(|(id, _)| id.0);
        let mut text = format!("on member {member}, job {} {state}", ids.next()?);
        let others: Vec<String> =
            ids.by_ref().take(NAMED_JOBS_MAX - 1).map(|it| it.to_string()).collect();
        if !others.is_empty() {
            text += &format!(". The same goes for {}", others.join(", "));
        }
        if let more @ 1.. = ids.count() {
            text += &format!(" and {more} more");
        }
        Some(ProblemKind::UnreadableJob.found(text, fix))
    };
    kinds.into_iter().filter_map(problem).collect()
}

/// The problem of a member that has removed its files to make way for another member's.
pub(super) fn outdated(member: u64, setup: Setup, obstacle: Option<&Obstacle>) -> Problem {
    let (state, fix) = match obstacle {
        None => ("is downloading the queue".to_owned(), "wait".to_owned()),
        Some(obstacle) => (obstacle.to_string(), obstacle.fix(member, setup, true)),
    };
    let text =
        format!("member {member} has removed its outdated files for lack of space, and {state}");
    ProblemKind::DiskFull.found(text, &fix)
}

fn directory_problem(member: u64, fault: &DirectoryFault) -> Problem {
    let fix = match fault {
        DirectoryFault::Deleted(_) => {
            "keep it running, and create that directory again, empty and with the server's user as its owner. It then \
             saves the jobs that it has in memory"
        }
        DirectoryFault::Moved(_) => {
            "move it back or mount its volume again, before that member restarts"
        }
        DirectoryFault::Replaced(_) => {
            "to keep the jobs that it has in memory, keep it running and move those files away. It then saves its jobs. A \
             restart would use those files instead"
        }
        DirectoryFault::Unusable(_) => {
            "check the owner and the permissions of that file, the free space and the kernel log, before that member restarts"
        }
    };
    let text = format!("member {member} could not start again with its jobs: {fault}");
    ProblemKind::Damaged.found(text, fix)
}

pub(super) fn log(problem: &Problem) {
    tracing::error!(target: "beanpole", "{}. To fix this, {}", problem.text, problem.fix);
}
