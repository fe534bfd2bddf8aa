//! Samples the series of the console's overview.
//!
//! The counters are those of the replicated queue, so the points of all members fit together. A member that was down or
//! without a quorum takes the missing ones from the others.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::operator::Operator;
use crate::operator::jobs::backlog;
use beanpole_protocol::CommandName;
use beanpole_protocol::admin::{Mark, Point, Reply, ShareRequest, Span, TRASH_PREFIX};
use beanpole_system::periodic;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The longest wait is measured once in this many samples, because that reads all tubes.
const SAMPLES_PER_WAIT: u64 = 10;

/// A longer time between two samples is a gap, milliseconds.
const GAP_MS: u64 = 10_000;

/// How often the others are asked after a gap, until all have answered.
const EXCHANGES_MAX: u32 = 5;

/// For how long a refused put is reported.
const REFUSALS_KEPT: Duration = Duration::from_hours(1);

/// Never completes.
pub(crate) async fn keep_sampled(operator: Arc<Operator>) {
    let Operator { server, member, .. } = &*operator;
    let history = &server.recorder.history;
    let started = member.wall().saturating_sub(server.uptime());
    history.lock().mark(Mark {
        at_ms: started.as_millis() as u64,
        member: member.id(),
        term: None,
    });
    let (mut point, mut leader, mut exchanges_left, mut refusals) =
        (Point::default(), None, 0, VecDeque::new());
    for sample in 0..=u64::MAX {
        count_refusals(&operator, &mut refusals);
        if server.may_answer() {
            if sample.is_multiple_of(SAMPLES_PER_WAIT) {
                point.wait = longest_wait(&operator).await;
            }
            let now_ms = member.wall().as_millis() as u64;
            if std::mem::replace(&mut point.at_ms, now_ms).abs_diff(now_ms) > GAP_MS {
                exchanges_left = EXCHANGES_MAX;
            }
            member.read(|queue, now| {
                let counters = queue.counters();
                (point.puts, point.deletes) =
                    (counters.total_jobs, counters.commands[CommandName::Delete as usize]);
                point.ready = backlog::ready_jobs(queue, now);
            });
            history.lock().add(point);
            // This comes first, because the others know better when the leader changed during a gap.
            if exchanges_left > 0 {
                exchanges_left = if exchange(&operator).await { 0 } else { exchanges_left - 1 };
            }
            let status = member.local_status();
            if let Some(new) =
                status.leader.filter(|new| leader.replace(*new).is_some_and(|old| old != *new))
            {
                history.lock().mark(Mark { at_ms: now_ms, member: new, term: Some(status.term) });
            }
        }
        periodic::next(SAMPLE_INTERVAL).await;
    }
}

/// `totals` has the number of refused puts at each sample of the last hour.
fn count_refusals(operator: &Operator, totals: &mut VecDeque<(Duration, u64)>) {
    let (server, now) = (&operator.server, operator.server.uptime());
    let refused = server.admission.refused().into_iter().chain(server.local.refusals.puts());
    let total = refused.map(|(_, count)| count).sum();
    totals.push_back((now, total));
    while totals.pop_front_if(|(at, _)| *at + REFUSALS_KEPT < now).is_some() {}
    let earlier = if now < REFUSALS_KEPT { 0 } else { totals[0].1 };
    operator.recently_refused.store(total - earlier, Ordering::Relaxed);
}

/// In seconds. Dead letters and the trash do not wait for a worker.
async fn longest_wait(operator: &Operator) -> u64 {
    let (dead_letter, mut longest) = (operator.dead_letter_tubes(), None);
    let each = operator.each_tube(|tubes| {
        let backlog = tubes.iter().filter(|(_, it)| {
            !dead_letter.contains(&it.name) && !it.name.as_str().starts_with(TRASH_PREFIX)
        });
        longest = backlog.filter_map(|(_, tube)| tube.head_wait).max().max(longest);
    });
    each.await;
    longest.unwrap_or_default().as_secs()
}

/// Gives the others this member's marks, and takes their marks and points. Returns whether all have answered.
async fn exchange(operator: &Operator) -> bool {
    let mut is_complete = true;
    for span in Span::ALL {
        let own = operator.series(span);
        for (_, reply) in operator.ask_others(ShareRequest::Series { span, marks: own.marks }).await
        {
            let Some(Reply::Series(other)) = reply else {
                is_complete = false;
                continue;
            };
            let mut history = operator.server.recorder.history.lock();
            history.fill(span, &other.points, own.now_ms);
            other.marks.into_iter().for_each(|mark| history.mark(mark));
        }
    }
    is_complete
}
