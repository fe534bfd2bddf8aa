//! The checks for problems and advice that read all tubes or schedules, or need several looks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::trends::{RefusedPuts, Stall};
use crate::operator::jobs::backlog::{is_backlog, ready_jobs};
use crate::operator::state::{Operator, SLICE_PAUSE};
use beanpole_admin::attention::Workforce;
use beanpole_coordination::schedule::{Schedule, ScheduleError};
use beanpole_protocol::CommandName;
use beanpole_protocol::admin::{Contact, MemberStatus, Role};
use beanpole_queue::{LogicalTime, Queue, TubeId, TubeStats};
use beanpole_system::offload;

const INTERVAL: Duration = Duration::from_secs(15);

/// A member lags if it was behind in so many surveys in a row.
const LAGGING_SURVEYS: u32 = 5;

/// Drain mode is a problem if it was on in so many surveys in a row, which span a minute.
const DRAINING_SURVEYS: u32 = 5;

/// Overdue jobs are reported if there were some in so many surveys in a row. The alert takes about as long.
const OVERDUE_SURVEYS: u32 = 7;

/// A dismissal ends if its advice did not apply in so many surveys in a row.
const UNNEEDED_SURVEYS: u32 = 3;

/// A survey ends when it has found so many neglected tubes.
const NEGLECTED_MAX: usize = 1024;

/// A shorter wait is not reported even without any worker, because a deployment restarts them all, seconds.
const WAIT_MIN: u64 = 60;

/// How many tubes are read in one go, while clients wait.
const SLICE: usize = 256;

impl Operator {
    /// Never completes.
    pub(crate) async fn keep_surveyed(self: Arc<Self>) {
        let mut behind = BTreeMap::<u64, u32>::new();
        let mut unneeded = BTreeMap::<&str, u32>::new();
        let mut neglected = BTreeSet::new();
        let mut overdue_surveys: u32 = 0;
        let mut draining_surveys: u32 = 0;
        let (mut refused_puts, mut stall) = (RefusedPuts::default(), Stall::default());
        loop {
            sleep(INTERVAL).await;
            let members = self.member.local_status().members.into_iter().filter(is_behind);
            let lagging = count_in_a_row(&mut behind, members.map(|it| it.id), LAGGING_SURVEYS);
            // One look could fall between two jobs of a busy worker.
            let neglected_before = std::mem::replace(&mut neglected, self.neglected_tubes().await);
            let unknown_zone = self.unknown_zone().await;
            overdue_surveys = match self.member.read(|queue, _| queue.overdue_jobs()) {
                0 => 0,
                _ => overdue_surveys.saturating_add(1),
            };
            draining_surveys =
                if self.server.is_draining() { draining_surveys.saturating_add(1) } else { 0 };
            let (counters, now) =
                (self.member.read(|queue, _| queue.counters()), self.server.uptime());
            let refusing_all = refused_puts.survey(counters.total_jobs, self.refused_puts(), now);
            // Beside a worker, a waiting job may be a leftover in a tube that nobody uses.
            let has_workers = counters.current_workers > 0 || counters.current_jobs_reserved > 0;
            let is_idle = !neglected.is_empty() && !has_workers;
            let blocking_job = self.member.read(|queue, now| queue.blocking_job(now));
            let deletes = counters.commands[CommandName::Delete as usize];
            {
                let mut survey = self.survey.lock();
                survey.refusing_all = refusing_all;
                survey.is_stalled = stall.survey(is_idle, deletes, now);
                survey.keeps_draining = draining_surveys >= DRAINING_SURVEYS;
                survey.has_neglected_tube = !neglected.is_disjoint(&neglected_before);
                survey.has_overdue_jobs = overdue_surveys >= OVERDUE_SURVEYS;
                survey.blocking_job = blocking_job.map(|job| job.0);
                (survey.unknown_zone, survey.lagging) = (unknown_zone, lagging);
            }
            self.look_for_key_files().await;
            self.look_for_socket().await;
            self.note_regained_redundancy().await;
            for kind in count_in_a_row(&mut unneeded, self.unneeded_dismissals(), UNNEEDED_SURVEYS)
            {
                self.note(kind, String::new()).await;
            }
        }
    }

    /// A cleaner of temporary files may delete it. The server then hears nothing of the clients that fail.
    async fn look_for_socket(&self) {
        let Some(path) = self.client_address.strip_prefix("unix:").map(PathBuf::from) else {
            return;
        };
        let is_missing = offload::blocking(move || matches!(path.try_exists(), Ok(false))).await;
        self.survey.lock().lacks_socket = is_missing;
    }

    /// The totals by reason. A key is in use only because its job was accepted.
    fn refused_puts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let others = self.server.local.refusals.puts().filter(|(it, _)| *it != "key in use");
        self.server.admission.refused().into_iter().chain(others)
    }

    /// Each has its count of deletes, so a tube that makes progress differs from one survey to the next.
    async fn neglected_tubes(&self) -> BTreeSet<(TubeId, u64)> {
        let mut found = BTreeSet::new();
        if self.member.read(ready_jobs) == 0 {
            return found;
        }
        let mut last = None;
        let slice = |queue: &Queue, now| {
            let before = last;
            let counters = queue.counters();
            let workforce =
                Workforce::new(counters.current_workers, counters.current_jobs_reserved);
            for (id, tube) in queue.tubes_behind(before, now).take(SLICE) {
                last = Some(id);
                let deletes = deletes_if_neglected(queue, workforce, (id, &tube), now);
                found.extend(deletes.map(|deletes| (id, deletes)));
            }
            found.len() < NEGLECTED_MAX && last != before
        };
        self.read_in_slices(slice).await;
        found
    }

    async fn unknown_zone(&self) -> Option<String> {
        let by_zone: BTreeMap<_, _> = self.member.read(|queue, _| {
            let scheduled = queue.rules().filter(|(_, rules)| rules.schedule().is_some());
            scheduled
                .filter_map(|(_, rules)| Some((rules.schedule_zone()?.to_owned(), rules.clone())))
                .collect()
        });
        for rules in by_zone.values() {
            if let Some(Err(ScheduleError::Zone(zone))) = Schedule::of(rules) {
                return Some(zone);
            }
            sleep(SLICE_PAUSE).await;
        }
        None
    }
}

/// A learner that stays one was left by an interrupted command.
fn is_behind(member: &MemberStatus) -> bool {
    member.contact == Contact::Heard
        && (member.is_in_step == Some(false) || member.role == Role::Learner)
}

/// Counts in how many surveys in a row each item was found, and returns those with at least `surveys_min`.
fn count_in_a_row<T: Copy + Ord>(
    counts: &mut BTreeMap<T, u32>,
    found: impl IntoIterator<Item = T>,
    surveys_min: u32,
) -> Vec<T> {
    let counted = |item| (item, counts.get(&item).unwrap_or(&0).saturating_add(1));
    *counts = found.into_iter().map(counted).collect();
    counts.iter().filter(|(_, count)| **count >= surveys_min).map(|(item, _)| *item).collect()
}

fn deletes_if_neglected(
    queue: &Queue,
    workforce: Workforce,
    (id, tube): (TubeId, &TubeStats),
    now: LogicalTime,
) -> Option<u64> {
    let wait = tube.head_wait.unwrap_or_default().as_secs();
    let is_late = wait >= WAIT_MIN && workforce.neglects(Some(wait));
    if !is_late || !is_backlog(queue, tube) || queue.hold(id).is_some() {
        return None;
    }
    if tube.current_watching == 0 {
        return Some(tube.cmd_delete);
    }
    // A watcher may be a worker that hangs, or a producer, which watches `default`. In a pool, tubes take turns.
    let pool = queue.pool_of(id).and_then(|name| queue.tube_stats(name, now));
    let served = pool.as_ref().unwrap_or(tube);
    (tube.current_waiting == 0 && served.current_jobs_reserved == 0).then_some(served.cmd_delete)
}
