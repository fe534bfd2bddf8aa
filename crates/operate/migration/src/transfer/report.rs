//! Tells the operator how far a transfer is, which jobs need attention, and what both ends have afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, stderr};
use std::sync::Arc;
use std::time::Duration;

use roaring::RoaringTreemap;
use serde_json::{Value, json};

use beanpole_admin::plain::{ClientPorts, Connection, Fields};
use beanpole_admin::table::headed;
use beanpole_protocol::admin::{STAGING_ITEMS_MAX, StagingJob, StagingRefusal};
use beanpole_protocol::{Command, Reply, TubeName};
use beanpole_system::clock::{SystemClock, since_boot};
use beanpole_system::progress::{Progress, say};

/// A warning whose cause lasts is repeated after this time.
pub(crate) const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// The most tubes that one warning names.
const NAMED_TUBES_MAX: usize = 10;

/// The most ids in each list of the JSON result. The warnings have all of them.
const LISTED_IDS_MAX: usize = 10_000;

/// How long the summary waits for the target.
const SUMMARY_LIMIT: Duration = Duration::from_secs(5);

/// The states in which a job can be transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Ready,
    Buried,
    Delayed,
}

/// Numbers of jobs, by tube and state.
pub(crate) type Counts = BTreeMap<(TubeName, State), u64>;

/// What a command has done so far.
pub(crate) struct Report {
    /// `moved` or `imported`.
    verb: &'static str,
    progress: Progress,
    arrived: Counts,
    total: u64,
    /// When the remaining jobs were counted, the total at that time, and their number.
    outlook: (Duration, u64, u64),
    refused: RoaringTreemap,
    /// The tubes whose remaining jobs were reported recently, with the boot time of that.
    blocked: BTreeMap<TubeName, Duration>,
    may_run_twice: Vec<u64>,
}

impl State {
    pub(crate) const ALL: [Self; 3] = [Self::Ready, Self::Buried, Self::Delayed];

    pub(crate) fn of(job: &StagingJob) -> Self {
        match (job.is_buried, job.delay) {
            (true, _) => Self::Buried,
            (false, 0) => Self::Ready,
            (false, _) => Self::Delayed,
        }
    }

    /// The key of `stats` and `stats-tube` that counts such jobs.
    pub(crate) fn key(self) -> &'static str {
        ["current-jobs-ready", "current-jobs-buried", "current-jobs-delayed"][self as usize]
    }

    /// Its name in `stats-job`.
    pub(crate) fn name(self) -> &'static str {
        self.key().trim_start_matches("current-jobs-")
    }

    /// The command that finds the next such job.
    pub(crate) fn peek(self) -> Command {
        [Command::PeekReady, Command::PeekBuried, Command::PeekDelayed][self as usize].clone()
    }
}

impl Report {
    pub(crate) fn new(verb: &'static str) -> Self {
        let progress = Progress::new(Arc::new(SystemClock::new(None)));
        let (arrived, total, outlook, refused, blocked, may_run_twice) = Default::default();
        Self { verb, progress, arrived, total, outlook, refused, blocked, may_run_twice }
    }

    /// What every transfer into a running queue says first.
    pub(crate) fn new_ids(are_raised: bool) -> &'static str {
        match are_raised {
            true => {
                "Jobs get new ids above those of the source, and their ages and counters are reset.\n\
                An id that an application has saved finds no job afterwards, unless the target had issued that id too."
            }
            false => {
                "Jobs get new ids, and their ages and counters are reset.\n\
                An id that an application has saved can name another job afterwards. Only `beanpole import --data-dir` keeps ids."
            }
        }
    }

    /// How many jobs have arrived.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Sets the number of jobs that remain.
    pub(crate) fn expect(&mut self, jobs: u64) {
        self.outlook = (since_boot(), self.total, jobs);
    }

    pub(crate) fn arrived(&mut self, tube: &TubeName, state: State, jobs: u64) {
        if jobs == 0 {
            return;
        }
        *self.arrived.entry((tube.clone(), state)).or_default() += jobs;
        self.total += jobs;
        self.progress.tell(|| {
            let (since, before, expected) = self.outlook;
            let (done, time) = (self.total - before, since_boot().saturating_sub(since));
            progress_line(
                self.verb,
                self.total,
                expected.saturating_sub(done),
                time.div_f64(done as f64),
            )
        });
    }

    /// Names a job that stays at the source. Of a tube without room, only the first one is named.
    pub(crate) fn refused(&mut self, id: u64, tube: &TubeName, why: StagingRefusal) {
        let verb = self.verb;
        if why == StagingRefusal::TooBig {
            if self.refused.insert(id) {
                warn(&format!("job {id} of tube {tube} is not {verb}, because {why}"));
            }
        } else if self.is_warning_due(tube) {
            self.refused.insert(id);
            warn(&format!(
                "job {id} and the remaining jobs of tube {tube} are not {verb}, because {why}"
            ));
        }
    }

    /// Tells of jobs that a refused one hides.
    pub(crate) fn not_found(&mut self, tube: &TubeName, jobs: u64) {
        if jobs > 0 && self.is_warning_due(tube) {
            warn(&format!(
                "tube {tube} has jobs that cannot be found behind one that is too big: {jobs}. Delete that job, or raise -z"
            ));
        }
    }

    /// Tells of a tube whose jobs the source does not hand out for now.
    pub(crate) fn withheld(&mut self, tube: &TubeName, cause: &str) {
        if self.is_warning_due(tube) {
            warn(&format!(
                "the jobs of tube {tube} are not moving, and the command keeps trying: {cause}"
            ));
        }
    }

    fn is_warning_due(&mut self, tube: &TubeName) -> bool {
        let now = since_boot();
        let is_recent = |warned: &Duration| now < *warned + REMINDER_INTERVAL;
        let is_due = !self.blocked.get(tube).is_some_and(is_recent);
        if is_due {
            self.blocked.retain(|_, warned| is_recent(warned));
            self.blocked.insert(tube.clone(), now);
        }
        is_due
    }

    /// Names tubes that are paused at the source.
    pub(crate) fn paused(tubes: &BTreeMap<TubeName, u64>) {
        if !tubes.is_empty() {
            warn(&format!(
                "these tubes are paused at the source, so a move pauses them at the target for the same time: {}",
                some_of(&Vec::from_iter(tubes.keys().map(ToString::to_string)))
            ));
        }
    }

    /// Names tubes whose pause has ended early at the source.
    pub(crate) fn resumed(tubes: &[String]) {
        if !tubes.is_empty() {
            warn(&format!(
                "these tubes were resumed or emptied at the source, but their pause at the target lasts its full time: {}",
                some_of(tubes)
            ));
        }
    }

    /// Names the jobs of an interrupted batch that a worker may have finished at the source.
    pub(crate) fn may_run_twice(&mut self, jobs: &[&StagingJob]) {
        let tubes = Vec::from_iter(BTreeSet::from_iter(jobs.iter().map(|job| job.tube.clone())));
        if !tubes.is_empty() {
            warn(&format!(
                "an interrupted batch is being completed, with jobs of {}. If a client of the source has finished or deleted \
                 any of these jobs since the interruption, or the source's clock was set back, it may run twice. \
                 Their ids at the source: {}",
                some_of(&tubes),
                listed(jobs.iter().map(|job| job.id))
            ));
        }
        self.note_doubt(jobs.iter().map(|job| job.id));
    }

    /// Names the jobs of a transfer by puts that a failed connection may have left on both servers.
    pub(crate) fn may_exist_twice(&mut self, tube: &TubeName, ids: &[u64]) {
        warn(&format!(
            "a connection failed while jobs of tube {tube} were in transit, so they may be on both servers, and run twice. \
             Keep workers away from the source until the move has finished. If the command ends, repeat it unchanged within \
             ten minutes: a beanpole target then recognizes these jobs. Their ids at the source: {}",
            listed(ids.iter().copied())
        ));
        self.note_doubt(ids.iter().copied());
    }

    fn note_doubt(&mut self, ids: impl Iterator<Item = u64>) {
        self.may_run_twice.extend(ids.take(LISTED_IDS_MAX - self.may_run_twice.len()));
    }

    /// Names tubes whose jobs no worker could get at the target.
    pub(crate) fn uncovered(tubes: &[String]) {
        if tubes.is_empty() {
            return;
        }
        let (names, first) = (some_of(tubes), tubes[..tubes.len().min(NAMED_TUBES_MAX)].join(","));
        warn(&format!(
            "no agent of the target has the permission `work` for these tubes, so their jobs will wait there: {names}. \
             Invite an agent with it, or run `beanpole token set NAME --add 'work={first}'`"
        ));
    }

    /// Compares both ends. Adds that to the JSON `result`, and returns it as a table.
    pub(crate) fn summary(
        &self,
        at_source: &Counts,
        target: &ClientPorts,
        result: &mut Value,
    ) -> String {
        self.progress.end();
        let lines: BTreeSet<_> = self.arrived.keys().chain(at_source.keys()).collect();
        let lines = Vec::from_iter(lines);
        let mut at_target = counts_at(target, &lines).into_iter();
        let (mut rows, mut objects) = (Vec::new(), Vec::new());
        for line in lines {
            let (tube, state, at_target) =
                (line.0.as_str(), line.1.name(), at_target.next().flatten());
            let [arrived, at_source] =
                [&self.arrived, at_source].map(|counts| counts.get(line).copied().unwrap_or(0));
            objects.push(json!({"tube": tube, "state": state, "arrived": arrived, "at_source": at_source, "at_target": at_target}));
            let at_target = at_target.map_or_else(|| "-".to_owned(), |jobs| jobs.to_string());
            let [arrived, at_source] = [arrived, at_source].map(|jobs| jobs.to_string());
            rows.push([tube.to_owned(), state.to_owned(), arrived, at_source, at_target]);
        }
        result["summary"] = objects.into();
        result["refused"] = self.refused.iter().take(LISTED_IDS_MAX).collect();
        result["may_run_twice"] = self.may_run_twice.clone().into();
        let headings = ["TUBE", "STATE", &self.verb.to_uppercase(), "AT SOURCE", "AT TARGET"];
        if rows.is_empty() { String::new() } else { headed(headings, rows) + "\n" }
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.progress.end();
    }
}

/// Prints a warning at once, so that it is not lost if the command is killed. It replaces a progress line.
pub(crate) fn warn(text: &str) {
    let erase = if stderr().is_terminal() { "\r\x1b[K" } else { "" };
    say(&format!("{erase}warning: {text}\n"));
}

/// Job ids for a message.
pub(crate) fn listed(ids: impl IntoIterator<Item = u64>) -> String {
    Vec::from_iter(ids.into_iter().map(|id| id.to_string())).join(", ")
}

fn some_of(tubes: &[String]) -> String {
    match tubes.split_at(tubes.len().min(NAMED_TUBES_MAX)) {
        (named, []) => named.join(", "),
        (named, others) => format!("{} and {} more", named.join(", "), others.len()),
    }
}

fn progress_line(verb: &str, done: u64, left: u64, per_job: Duration) -> String {
    let time = match (per_job.as_secs_f64() * left as f64).ceil() as u64 {
        0 => return format!("{verb} {done} jobs"),
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds.div_ceil(60)),
    };
    format!("{verb} {done} of {} jobs, about {time} left", done + left)
}

/// The numbers of jobs at a server, as far as it answers. The work is done, so a failure here is no error.
fn counts_at(ports: &ClientPorts, lines: &[&(TubeName, State)]) -> Vec<Option<u64>> {
    let mut counts = Vec::new();
    let Ok(mut connection) = Connection::open(ports, SUMMARY_LIMIT) else { return counts };
    for lines in lines.chunks(STAGING_ITEMS_MAX) {
        let commands: Vec<_> =
            lines.iter().map(|(tube, _)| Command::StatsTube(tube.clone())).collect();
        let Ok(replies) = connection.ask_all(&commands) else { break };
        counts.extend(lines.iter().zip(replies).map(|((_, state), reply)| match reply {
            Reply::Ok(yaml) => {
                Some(Fields::read(&String::from_utf8_lossy(&yaml)).number(state.key()))
            }
            Reply::NotFound => Some(0),
            _ => None,
        }));
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_line_has_the_remaining_time() {
        let line = |left| progress_line("moved", 10, left, Duration::from_millis(500));
        assert_eq!(line(0), "moved 10 jobs");
        assert_eq!(line(5), "moved 10 of 15 jobs, about 3 s left");
        assert_eq!(line(590), "moved 10 of 600 jobs, about 5 min left");
    }
}
