//! Recognizes the jobs of a binlog that was imported into the target, at a beanstalkd that has that binlog too.
//!
//! The target knows the range of each import: the ids and the creation times of its first job, of its last, and of some in
//! between. One server gives later jobs higher ids, so each job of that binlog fits between them.

use beanpole_admin::plain::Fields;
use beanpole_protocol::Command;
use beanpole_system::clock::{Clock, SystemClock};

use super::error::MoveError;
use super::source::Source;
use crate::transfer::Target;

/// How far the source's clock may differ from that of this host, seconds.
const SKEW_MAX: u64 = 60;

/// Ages count whole seconds, so the times that follow from them differ by up to this.
const ROUNDING_MAX: u64 = 2;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The id of a job, and when it was created, in seconds since 1970.
type Point = (u64, u64);

/// The imports of the target, for one connection to the source.
#[derive(Default)]
pub(super) struct Imports {
    /// Each begins with the first and the last job.
    ranges: Vec<Vec<Point>>,
    /// When the source has started, in seconds since 1970, unless it has started empty.
    restarted: Option<u64>,
}

impl Imports {
    /// Fails if the source has one of the jobs that the target knows by their ids.
    pub(super) fn check(source: &mut Source, target: &Target<'_>) -> Result<Self, MoveError> {
        // Only a beanstalkd with a binlog can have such jobs.
        if source.stats.number("binlog-current-index") == 0 {
            return Ok(Self::default());
        }
        let point = |[id, created]: &[u64; 2]| (*id, created / NANOS_PER_SECOND);
        let points = |sample: &Vec<u64>| sample.as_chunks().0.iter().map(point).collect();
        let ranges: Vec<Vec<Point>> = target.imports()?.iter().map(points).collect();
        if ranges.is_empty() {
            return Ok(Self::default());
        }
        let uptime = source.server.fields(&Command::Stats)?.number("uptime");
        let imports = Self { ranges, restarted: source.keeps_jobs().then(|| ago(uptime)) };
        for range in &imports.ranges {
            let stats = source.server.job_stats(&Vec::from_iter(range.iter().map(|it| it.0)))?;
            stats.iter().try_for_each(|job| imports.require_new(job))?;
        }
        Ok(imports)
    }

    /// Fails if the job with these statistics was imported.
    pub(super) fn require_new(&self, job: &Fields) -> Result<(), MoveError> {
        let id = job.number("id");
        let has_it = |range: &Vec<Point>| has(range, (id, ago(job.number("age"))), self.restarted);
        if self.ranges.iter().any(has_it) { Err(MoveError::Imported(id)) } else { Ok(()) }
    }
}

fn ago(seconds: u64) -> u64 {
    (SystemClock::new(None).wall_nanos() / NANOS_PER_SECOND).saturating_sub(seconds)
}

/// Whether an import has a job. Other servers of a list have similar ranges, so the job must also be from before a restart.
/// A server that has kept running since its binlog was copied gives itself away by the known jobs.
fn has(range: &[Point], (id, created): Point, restarted: Option<u64>) -> bool {
    let [(first, _), (last, newest), ..] = *range else { return false };
    let fits = |&(other, time): &Point| {
        (id > other || created <= time + SKEW_MAX) && (id < other || time <= created + SKEW_MAX)
    };
    let is_reloaded =
        restarted.is_some_and(|at| created <= at + ROUNDING_MAX && newest <= at + SKEW_MAX);
    let is_known = |&(other, time): &Point| id == other && created.abs_diff(time) < ROUNDING_MAX;
    (first..=last).contains(&id)
        && (is_reloaded && range.iter().all(fits) || range.iter().any(is_known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_job_of_an_imported_binlog_is_recognized_and_those_of_other_servers_are_not() {
        let range = [(100, 1000), (900, 9000), (500, 5000)];
        assert!((100..=900).all(|id| has(&range, (id, id * 10), Some(9500))));
        for (case, job, restarted, is_imported) in [
            ("a job that is newer than the import", (901, 9600), Some(9500), false),
            ("a server with other times", (400, 6000), Some(9500), false),
            ("a server that has run all along", (400, 4000), Some(500), false),
            ("a server that has started empty", (400, 4000), None, false),
            ("the server whose binlog was copied", (500, 5001), None, true),
            ("a clock that is off", (500, 5050), Some(9500), true),
        ] {
            assert_eq!(has(&range, job, restarted), is_imported, "{case}");
        }
    }
}
