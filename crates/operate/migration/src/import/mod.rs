//! `beanpole import`: makes a data directory with the jobs of a beanstalkd that is stopped, or puts them into a
//! queue that runs.
//!
//! The log is read three times: `binlog` finds out which jobs are left, `summary` counts them, because
//! the first record of a checkpoint has the numbers, and `jobs` turns them into the records of a queue.
//! A running queue gets them `staged`. `skipped` keeps what is damaged.

mod error;
mod jobs;
mod skipped;
mod staged;
mod summary;

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use serde_json::Value;

use crate::binlog::{Log, Survey};
use beanpole_admin::AtMember;
use beanpole_coordination::clock::Anchor;
use beanpole_datadir::{codec, found};
use beanpole_queue::{
    FoundingNumbers, JobId, LogicalTime, Record, founding_records, import_records,
};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::RealDisk;
use beanpole_wal::founding::Founding;

pub use self::error::ImportError;
use self::summary::Summary;
use crate::transfer::{Control, Report, Target, TransferError};
use beanpole_admin::plain::ClientPorts;

/// It is printed before the first job is sent, because it also applies to an import that is interrupted.
const NO_RESTART: &str =
    "Do not start beanstalkd on this binlog again, or it would deliver the same jobs.";

/// An import with all its options.
pub struct Order<'a> {
    /// beanstalkd's binlog directory.
    pub from: &'a Path,
    /// The data directory to create.
    pub data_dir: Option<&'a Path>,
    /// The running queue that gets the jobs if there is no such directory, and one of its members.
    pub to: Option<(ClientPorts, AtMember)>,
    /// Only report what the binlog contains.
    pub is_dry_run: bool,
    /// Import the rest if records are damaged.
    pub skips_damaged: bool,
    /// Print JSON instead of text.
    pub is_json: bool,
    /// Import a binlog although an earlier import or move may have brought some of its jobs.
    pub allows_duplicates: bool,
    /// The largest body that any server accepts, bytes.
    pub job_size_max: u64,
}

impl Order<'_> {
    /// Runs the command, and prints what was found and done to `out`.
    ///
    /// # Errors
    ///
    /// [`ImportError`]. No data directory was made then. A running server may have got some of the jobs. The command can be
    /// repeated.
    pub fn run(&self, out: &mut dyn Write) -> Result<(), ImportError> {
        let Self { from, data_dir, is_dry_run, skips_damaged, is_json, .. } = *self;
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new(None));
        let log = Log::open(from)?;
        let target = data_dir.filter(|_| !is_dry_run);
        let target = target.map(|dir| Founding::begin(Arc::new(RealDisk), dir)).transpose()?;
        log.progress.begin("checking the binlog");
        let survey = log.survey()?;
        log.progress.begin("counting jobs");
        let summary = Summary::of(&log, &survey, self.job_size_max)?;
        log.progress.end();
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
            skipped::keep(dir, &survey.damage)?;
        }
        let Some(target) = target else {
            return self.send((&log, &survey, &summary), out);
        };
        log.progress.begin("importing");
        let dir = target.path().display().to_string();
        write_store(target, &clock, &log, &survey, &summary)?;
        log.progress.end();
        let text = format!(
            "imported into {dir}. Start a server, or create a cluster, with that data directory.\n\
             The original beanstalkd must not start again, even after a reboot, or it would deliver the same jobs."
        );
        self.print(out, &summary.json(&survey, Some(survey.jobs())), &text)
    }

    /// Imports into a running queue.
    fn send(
        &self,
        binlog @ (_, survey, summary): (&Log, &Survey, &Summary),
        out: &mut dyn Write,
    ) -> Result<(), ImportError> {
        let (ports, member) =
            self.to.as_ref().expect("the command line has a directory or a queue");
        let is_stopped = AtomicBool::new(false);
        let control = Control::new(&is_stopped);
        let target = Target::find(Some(member), &control)?.ok_or(ImportError::NoAdministrator)?;
        if !self.is_json {
            let new_ids = Report::new_ids(true);
            writeln!(out, "{new_ids}\n{NO_RESTART}").map_err(ImportError::Print)?;
        }
        let (source, mut report) = (self.from.display().to_string(), Report::new("imported"));
        let earlier =
            staged::import(&target, binlog, &source, self.allows_duplicates, &mut report)?;
        let mut result = summary.json(survey, Some(report.total()));
        let table = report.summary(&summary.counts(), ports, &mut result);
        let text = format!("{table}put {} jobs; {earlier} were already imported", report.total());
        self.print(out, &result, &text)?;
        if earlier + report.total() < survey.jobs() {
            Err(TransferError::Incomplete.into())
        } else {
            Ok(())
        }
    }

    fn print(&self, out: &mut dyn Write, result: &Value, text: &str) -> Result<(), ImportError> {
        if self.is_json { writeln!(out, "{result}") } else { writeln!(out, "{text}") }
            .map_err(ImportError::Print)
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
    let mut records = founding_records(numbers, &tubes, jobs).peekable();
    let mut head = Vec::from_iter(std::iter::from_fn(|| {
        records.next_if(|it| matches!(it, Ok(Record::Header(_) | Record::Tube(..))))
    }));
    head.extend(
        import_records(summary.transfer_name(), summary.sample(), survey.jobs(), now).map(Ok),
    );
    found(target, clock, codec::bytes(&anchor).into(), head.into_iter().chain(records))
}
