//! The checks for problems and advice that read all tubes or schedules, or need several looks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::backlog::{is_backlog, ready_jobs};
use super::state::{Operator, SLICE_PAUSE, Survey};
use beanpole_admin::attention::Workforce;
use beanpole_member::schedule::{Schedule, ScheduleError};
use beanpole_protocol::admin::{Contact, MemberStatus, Role};
use beanpole_queue::{Queue, TubeId, TubeStats};

const INTERVAL: Duration = Duration::from_secs(15);

/// A member lags if it was behind in so many surveys in a row.
const LAGGING_SURVEYS: u32 = 5;

/// A shorter wait is not reported even without any worker, because a deployment restarts them all, seconds.
const WAIT_MIN: u64 = 60;

/// How many tubes are read in one go, while clients wait.
const SLICE: usize = 256;

impl Operator {
    /// Never completes.
    pub(crate) async fn keep_surveyed(self: Arc<Self>) {
        let mut behind = BTreeMap::<u64, u32>::new();
        let mut was_neglected = false;
        loop {
            sleep(INTERVAL).await;
            let members = self.member.local_status().members.into_iter().filter(is_behind);
            behind = members
                .map(|it| (it.id, behind.get(&it.id).unwrap_or(&0).saturating_add(1)))
                .collect();
            // One look could fall between two jobs of a busy worker.
            let is_neglected = self.has_neglected_tube().await;
            let unknown_zone = self.unknown_zone().await;
            let lagging = behind.iter().filter(|(_, surveys)| **surveys >= LAGGING_SURVEYS);
            *self.survey.lock() = Survey {
                has_neglected_tube: was_neglected && is_neglected,
                unknown_zone,
                lagging: lagging.map(|(member, _)| *member).collect(),
            };
            was_neglected = is_neglected;
        }
    }

    async fn has_neglected_tube(&self) -> bool {
        if self.member.read(ready_jobs) == 0 {
            return false;
        }
        let mut last = None;
        loop {
            let before = last;
            let is_found = self.member.read(|queue, now| {
                let counters = queue.counters();
                let workforce =
                    Workforce::new(counters.current_workers, counters.current_jobs_reserved);
                let mut tubes =
                    queue.tubes_behind(before, now).take(SLICE).inspect(|(id, _)| last = Some(*id));
                tubes.any(|(id, tube)| is_neglected(queue, workforce, id, &tube))
            });
            if is_found || last == before {
                return is_found;
            }
            sleep(SLICE_PAUSE).await;
        }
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

fn is_neglected(queue: &Queue, workforce: Workforce, id: TubeId, tube: &TubeStats) -> bool {
    let wait = tube.head_wait.unwrap_or_default().as_secs();
    // Producers watch `default` too.
    let is_unwatched = tube.current_watching == 0 || workforce.is_empty();
    is_unwatched
        && wait >= WAIT_MIN
        && workforce.neglects(Some(wait))
        && is_backlog(queue, tube)
        && queue.hold(id).is_none()
}
