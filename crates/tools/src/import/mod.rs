//! `beanpole import`: makes a data directory with the jobs of a beanstalkd that is stopped, or puts them into a
//! queue that runs.
//!
//! The log is read three times: `beanpole-binlog` finds out which jobs are left, `summary` counts them, because
//! the first record of a checkpoint has the numbers, and `jobs` turns them into the records of a queue.
//! `server` puts them instead, and `journal` remembers how many. `skipped` keeps what is damaged.

mod error;
mod jobs;
mod journal;
mod progress;
mod server;
mod skipped;
mod summary;

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use beanpole_binlog::{Log, Survey};
use beanpole_datadir::{codec, found};
use beanpole_member::clock::Anchor;
use beanpole_queue::{FoundingNumbers, JobId, LogicalTime, founding_records};
use beanpole_storage::founding::Founding;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk};

pub use self::error::ImportError;
use self::progress::Progress;
use self::summary::Summary;
use crate::plain::ClientPorts;

/// An import with all its options.
pub struct Order<'a> {
    /// beanstalkd's binlog directory.
    pub from: &'a Path,
    /// The data directory to create.
    pub data_dir: Option<&'a Path>,
    /// The running queue that gets the jobs, if there is no such directory.
    pub to: Option<ClientPorts>,
    /// Only report what the binlog contains.
    pub is_dry_run: bool,
    /// Import the rest if records are damaged.
    pub skips_damaged: bool,
    /// Print JSON instead of text.
    pub is_json: bool,
}

impl Order<'_> {
    /// Runs the command, and prints what was found and done to `out`.
    ///
    /// # Errors
    ///
    /// [`ImportError`]. No data directory was made then. A running server may have got some of the jobs.
    pub fn run(&self, out: &mut dyn Write) -> Result<(), ImportError> {
        let Self { from, data_dir, is_dry_run, skips_damaged, is_json, .. } = *self;
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new(None));
        let progress = Progress::new(Arc::clone(&clock));
        let log = Log::open(from, progress.report())?;
        let target = data_dir.filter(|_| !is_dry_run);
        let target = target.map(|dir| Founding::begin(Arc::clone(&disk), dir)).transpose()?;
        progress.begin("checking the binlog");
        let survey = log.survey()?;
        progress.begin("counting jobs");
        let summary = Summary::of(&log, &survey)?;
        progress.end();
        match (is_json, is_dry_run) {
            (false, _) => write!(out, "{}", summary.text(&log, &survey, clock.wall_nanos())),
            (true, true) => writeln!(out, "{}", summary.json(&survey, None)),
            (true, false) => Ok(()),
        }
        .map_err(ImportError::Print)?;
        if is_dry_run {
            return Ok(());
        }
        if !survey.damage.is_empty() {
            if !skips_damaged {
                return Err(ImportError::Damaged(survey.damage.len()));
            }
            let dir = target.as_ref().map_or(Path::new("."), Founding::path);
            skipped::keep(disk.as_ref(), dir, &survey.damage)?;
        }
        progress.begin("importing");
        let (count, text) = match (target, &self.to) {
            (Some(target), _) => {
                let dir = target.path().display().to_string();
                write_store(target, &clock, &log, &survey, &summary)?;
                (
                    survey.jobs(),
                    format!("imported into {dir}. Start a server there: beanpole -b {dir}"),
                )
            }
            (None, Some(ports)) => {
                let count = server::put(ports, &log, &survey, &summary, &clock)?;
                (
                    count,
                    format!("put {count} jobs; {} were already imported", survey.jobs() - count),
                )
            }
            (None, None) => unreachable!("the command line has one of them"),
        };
        progress.end();
        let done = if is_json { summary.json(&survey, Some(count)).to_string() } else { text };
        writeln!(out, "{done}").map_err(ImportError::Print)
    }
}

fn write_store(
    target: Founding,
    clock: &Arc<dyn Clock>,
    log: &Log,
    survey: &Survey,
    summary: &Summary,
) -> Result<(), ImportError> {
    // Logical time goes on by the wall clock until the first start, as the times of beanstalkd do. So it can
    // begin at the wall clock, too, and times need no conversion.
    let now = LogicalTime(clock.wall_nanos());
    let anchor = Anchor { boot_id: 0, boot_nanos: 0, wall_nanos: now.0, logical: now };
    let numbers = FoundingNumbers {
        now,
        jobs: survey.jobs(),
        next_job: JobId(survey.greatest_id + 1),
        next_burial: log.bytes(),
    };
    let tubes: Vec<_> = summary.tubes.keys().cloned().collect();
    let jobs = log.jobs(survey, true).map(|job| Ok(jobs::founding(job?)));
    found(target, clock, codec::bytes(&anchor).into(), founding_records(numbers, &tubes, jobs))
}
