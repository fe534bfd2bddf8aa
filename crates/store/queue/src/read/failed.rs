//! Selects and counts failed jobs. `apply::tube_rules` writes their failure records, and
//! `apply::operator` retries them.

use std::collections::BTreeMap;
use std::time::Duration;

use beanpole_protocol::admin::{
    FailedGroup, FailedSelection, FailureReason, FailureStatus, TRASH_PREFIX,
};
use beanpole_protocol::{InvalidTubePattern, TubeName, TubePattern};

use crate::ids::{JobId, LogicalTime, TubeId};
use crate::ops::peer::Peer;
use crate::state::{Job, JobState, Order, Queue};

/// A poison job has lost so many workers, over at least this time. A deployment or a short crash loop stays below that.
const POISON_LOSSES_MIN: u32 = 10;
const POISON_SPAN_MIN: Duration = Duration::from_secs(60);

/// The original tube of a failed job if it is known, and the reason.
type Verdict<'a> = (Option<&'a TubeName>, FailureReason);

/// A validated [`FailedSelection`].
#[derive(Debug)]
pub struct FailedFilter {
    tubes: Option<TubePattern>,
    origin: Option<TubePattern>,
    reason: Option<FailureReason>,
}

impl FailedFilter {
    /// Validates a selection.
    ///
    /// # Errors
    ///
    /// If one of its patterns is invalid.
    pub fn new(selection: &FailedSelection) -> Result<Self, InvalidTubePattern> {
        let pattern = |text: &str| (!text.is_empty()).then(|| TubePattern::new(text)).transpose();
        let (tubes, origin) = (pattern(&selection.tubes)?, pattern(&selection.origin)?);
        Ok(Self { tubes, origin, reason: selection.reason })
    }

    pub(super) fn selects(&self, queue: &Queue, job: &Job) -> bool {
        !matches!(job.state, JobState::Reserved { .. })
            && queue.verdict(job).is_some_and(|verdict| self.accepts(queue.tube_of(job), verdict))
    }

    fn accepts(&self, tube: &TubeName, (origin, reason): Verdict<'_>) -> bool {
        let is_origin =
            |pattern: &TubePattern| origin.is_some_and(|it| pattern.matches(it.as_str()));
        // A retry must not bring back a deleted job.
        !tube.as_str().starts_with(TRASH_PREFIX)
            && self.reason.is_none_or(|wanted| wanted == reason)
            && self.origin.as_ref().is_none_or(is_origin)
            && self.tubes.as_ref().is_none_or(|it| it.matches(tube.as_str()) || is_origin(it))
    }
}

impl Queue {
    /// The oldest job whose workers keep disconnecting or timing out, in a tube that does not limit that, and how often
    /// that has happened. A `release` does not count. No job is read from disk, and members may differ.
    pub fn poison_job(&self, now: LogicalTime) -> Option<(JobId, u32)> {
        let will_run_again = |id: JobId, tube: TubeId| {
            self.jobs.get(&id).is_some_and(|job| {
                job.tube == tube && !matches!(job.state, JobState::Buried { .. })
            }) && self
                .tube(tube)
                .rules
                .as_ref()
                .is_none_or(|it| it.max_failures().or(it.max_deliveries()).is_none())
        };
        let lasting = self.losses.ongoing(now).filter(|(_, it)| {
            it.count >= POISON_LOSSES_MIN && it.last.since(it.first) >= POISON_SPAN_MIN
        });
        lasting.filter(|(id, it)| will_run_again(*id, it.tube)).map(|(id, it)| (id, it.count)).min()
    }

    /// Why a job counts as failed, if it does. A reserved job counts only if it has a failure
    /// record.
    pub fn failure_status(&self, job: &Job, now: LogicalTime) -> Option<FailureStatus> {
        let (origin, reason) = self.verdict(job)?;
        let failure = job.failure.as_deref();
        let worker = failure.and_then(|failure| failure.worker.as_deref());
        Some(FailureStatus {
            origin: origin.map(TubeName::to_string),
            reason,
            seconds_ago: failure.map(|failure| now.since(failure.at).as_secs()),
            attempts: failure.map(|failure| failure.attempts),
            worker_name: worker.and_then(Peer::name).map(str::to_owned),
            worker_address: worker.and_then(Peer::address).map(|address| address.to_string()),
        })
    }

    /// True if the job has failed and its original tube is known, so that a retry can return it
    /// there.
    pub fn knows_origin(&self, job: &Job) -> bool {
        matches!(self.verdict(job), Some((Some(_), _)))
    }

    /// Counts a tube's failed jobs that match the filter, by origin and reason, without reading any
    /// job.
    pub fn failed_groups(&self, id: TubeId, filter: &FailedFilter) -> Vec<FailedGroup> {
        let tube = self.tube(id);
        let name = &tube.persisted.name;
        let mut buried = tube.count(Order::Buried);
        let mut waiting = tube.count(Order::Ready) + tube.count(Order::Delayed);
        let mut groups: BTreeMap<Verdict<'_>, u64> = BTreeMap::new();
        for (group, count) in self.failure_counts.of_tube(id) {
            let unrecorded = if group.is_buried { &mut buried } else { &mut waiting };
            *unrecorded = unrecorded.saturating_sub(count);
            *groups.entry((group.origin.as_ref(), group.cause.reason())).or_default() += count;
        }
        let (buried, unknown) =
            if self.is_dead_letter_tube(name) { (0, buried + waiting) } else { (buried, 0) };
        let unrecorded = [
            ((Some(name), FailureReason::Buried), buried),
            ((None, FailureReason::Unknown), unknown),
        ];
        let group = |((origin, reason), jobs): (Verdict<'_>, u64)| FailedGroup {
            origin: origin.map(TubeName::to_string),
            reason,
            tube: name.to_string(),
            jobs,
        };
        let all = groups.into_iter().chain(unrecorded);
        all.filter(|(verdict, jobs)| *jobs > 0 && filter.accepts(name, *verdict))
            .map(group)
            .collect()
    }

    /// False only if the tube has no failed job in this order, so that a listing can skip a healthy
    /// backlog.
    pub(super) fn may_have_failed_jobs(&self, id: TubeId, order: Order) -> bool {
        let name = &self.tube(id).persisted.name;
        let has_records =
            || self.failure_counts.of_tube(id).next().is_some_and(|(it, _)| !it.is_buried);
        !name.as_str().starts_with(TRASH_PREFIX)
            && (order == Order::Buried || self.is_dead_letter_tube(name) || has_records())
    }

    pub(crate) fn verdict<'a>(&'a self, job: &'a Job) -> Option<Verdict<'a>> {
        let tube = self.tube_of(job);
        match (job.failure.as_deref().filter(|it| it.is_of_rule()), job.state) {
            (Some(failure), _) => Some((Some(&failure.origin), failure.cause.reason())),
            (None, JobState::Reserved { .. }) => None,
            (None, _) if self.is_dead_letter_tube(tube) => Some((None, FailureReason::Unknown)),
            (None, JobState::Buried { .. }) => Some((Some(tube), FailureReason::Buried)),
            (None, _) => None,
        }
    }

    /// The tubes that `dead_letter` rules name, whether they exist or not.
    pub fn dead_letter_tubes(&self) -> impl Iterator<Item = &TubeName> {
        self.rule_book.dead_letter_tubes.iter()
    }

    /// True if a `dead_letter` rule names the tube.
    pub fn is_dead_letter_tube(&self, tube: &TubeName) -> bool {
        self.rule_book.dead_letter_tubes.contains(tube)
    }
}
