//! Separates the jobs that wait for workers from dead letters and the console's trash.

use beanpole_metrics::Family;
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::TRASH_PREFIX;
use beanpole_queue::{LogicalTime, Queue, TubeStats};

/// The most trash tubes that are read for a snapshot. The jobs of further ones count as backlog.
const TRASH_TUBES_MAX: usize = 1000;

const STATES: [&str; 4] = ["ready", "reserved", "delayed", "buried"];

/// The backlog and the dead letters, in the order of [`STATES`].
fn counts(queue: &Queue, now: LogicalTime) -> [[u64; 4]; 2] {
    let dead = queue.dead_letter_tubes().filter(|name| !name.as_str().starts_with(TRASH_PREFIX));
    let dead = jobs_by_state(dead.filter_map(|name| queue.own_tube_stats(name, now)));
    let pattern = TubePattern::new(&format!("{TRASH_PREFIX}*")).expect("it is a pattern");
    let trash = queue.tubes_named(&pattern, None).take(TRASH_TUBES_MAX);
    let trash = jobs_by_state(trash.map(|(_, id)| queue.stats_of_tube(id, now)));
    let all = queue.counters();
    let all = [
        all.current_jobs_ready,
        all.current_jobs_reserved,
        all.current_jobs_delayed,
        all.current_jobs_buried,
    ];
    [std::array::from_fn(|state| all[state].saturating_sub(dead[state] + trash[state])), dead]
}

pub(crate) fn ready_jobs(queue: &Queue, now: LogicalTime) -> u64 {
    let [[ready, ..], _] = counts(queue, now);
    ready
}

/// The buried jobs, and the dead letters that nobody is working on.
pub(in crate::operator) fn failed_jobs(queue: &Queue, now: LogicalTime) -> u64 {
    let [[.., buried], [dead_ready, _, dead_delayed, dead_buried]] = counts(queue, now);
    buried + dead_ready + dead_delayed + dead_buried
}

/// Whether a tube has ready jobs that are meant for workers.
pub(crate) fn is_backlog(queue: &Queue, tube: &TubeStats) -> bool {
    tube.current_jobs_ready > 0
        && !queue.is_dead_letter_tube(&tube.name)
        && !tube.name.as_str().starts_with(TRASH_PREFIX)
}

pub(crate) fn families(queue: &Queue, now: LogicalTime) -> [Family; 2] {
    let [backlog, dead] = counts(queue, now);
    [
        Family::gauges(
            "jobs_backlog",
            "Jobs outside dead-letter tubes and the trash, by state.",
            "state",
            STATES.into_iter().zip(backlog),
        ),
        Family::gauges(
            "jobs_dead_lettered",
            "Jobs in dead-letter tubes, by state.",
            "state",
            STATES.into_iter().zip(dead),
        ),
    ]
}

/// The sums, in the order of [`STATES`].
fn jobs_by_state(tubes: impl Iterator<Item = TubeStats>) -> [u64; 4] {
    tubes.fold([0; 4], |[ready, reserved, delayed, buried], tube| {
        [
            ready + tube.current_jobs_ready,
            reserved + tube.current_jobs_reserved,
            delayed + tube.current_jobs_delayed,
            buried + tube.current_jobs_buried,
        ]
    })
}
