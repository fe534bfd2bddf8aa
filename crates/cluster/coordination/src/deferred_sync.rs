//! Entries that a single server may acknowledge before fsync.
//!
//! The session of a plain connection ends with the server, and its reserved jobs become ready
//! again. No client can therefore expect a reservation, a touch or a watched tube to survive a
//! crash, and an entry with only such changes may be acknowledged as soon as it is written. Every
//! earlier entry is synced by then, and the fsync of a later entry covers it.
//!
//! No fsync is deferred if there are other members or leased sessions, both of which outlive the
//! server.

use std::time::Duration;

use beanpole_queue::{Action, Batch, EarlyAction, LogicalTime, Op, Part, Queue, SessionId};

/// The shortest timer that an entry can set: delays and TTRs are whole seconds.
const TIMER_MIN: Duration = Duration::from_secs(1);

/// True if applying `batch` has no side effect that must survive a power failure, such as a timer
/// that fires or a tube rule that acts. Its own ops are checked by [`has_only_deferrable_ops`].
///
/// `queue` has not applied the entries in flight yet. `oldest` is the time of the oldest of them.
pub fn may_defer_sync(batch: &Batch, queue: &Queue, oldest: Option<LogicalTime>) -> bool {
    let may_have_due = oldest.is_some_and(|oldest| oldest.after(TIMER_MIN) <= batch.now);
    let has_due = queue.work_pending() || queue.next_deadline().is_some_and(|at| at <= batch.now);
    !may_have_due
        && !has_due
        && !queue.holds_timers()
        && !queue.has_leased_sessions()
        && !may_use_rules(batch, queue, oldest)
}

/// True if a rule of a tube may act when `batch` is applied, and bury or delay a job, or move it to another tube.
fn may_use_rules(batch: &Batch, queue: &Queue, oldest: Option<LogicalTime>) -> bool {
    // An entry in flight may move an already expired job to the head of its tube.
    let may_expire = || oldest.is_some() && queue.has_rule(|rules| rules.expire().is_some());
    let has_op = |is_wanted: fn(&Action) -> bool| {
        let has = |ops: &[Op]| ops.iter().any(|op| is_wanted(&op.action));
        batch.parts.iter().any(|part| matches!(part, Part::Ops { ops, .. } if has(ops)))
    };
    let may_fail = || {
        queue.has_rule(|rules| rules.max_failures().is_some() || rules.backoff().is_some())
            && has_op(is_leave)
    };
    // A delivery counts even if the server ends the session.
    let may_be_last = || {
        queue.has_rule(|rules| rules.max_deliveries().is_some())
            && has_op(|it| {
                is_leave(it) || matches!(it, Action::Close | Action::Early(EarlyAction::Close))
            })
    };
    may_expire()
        || may_fail()
        || may_be_last()
        || batch.parts.iter().any(|part| may_fail_overdue(part, queue))
}

fn is_leave(action: &Action) -> bool {
    matches!(action, Action::Leave | Action::End { .. })
}

/// True if an op is of a session with an overdue job, which fails at a reserve or a disconnect.
fn may_fail_overdue(part: &Part, queue: &Queue) -> bool {
    let Part::Ops { member, incarnation, ref ops, .. } = *part else { return false };
    let session = |op: &Op| SessionId { member, incarnation, connection: op.connection };
    queue.overdue_jobs() > 0 && ops.iter().any(|op| queue.holds_overdue(session(op)))
}

/// True if the effects of all ops in `batch` end with a plain session.
pub fn has_only_deferrable_ops(batch: &Batch) -> bool {
    let is_deferrable =
        |part: &Part| matches!(part, Part::Ops { ops, .. } if ops.iter().all(ends_with_session));
    !batch.parts.is_empty() && batch.parts.iter().all(is_deferrable)
}

fn ends_with_session(op: &Op) -> bool {
    match op.action {
        Action::Reserve { .. }
        | Action::ReserveIgnoringDefault { .. }
        | Action::ReserveWithin { .. }
        | Action::Touch { .. }
        | Action::Use { .. }
        | Action::Watch { .. }
        | Action::Ignore { .. }
        | Action::Early(EarlyAction::Use { .. } | EarlyAction::Watch { .. })
        | Action::Early(EarlyAction::Ignore { .. } | EarlyAction::Close)
        | Action::Identify(_)
        | Action::StopWaiting
        | Action::Close
        | Action::End { .. }
        | Action::Leave => op.numbered.is_none(),
        Action::Put { .. }
        | Action::ReserveJob { .. }
        | Action::Delete { .. }
        | Action::Release { .. }
        | Action::Bury { .. }
        | Action::Kick { .. }
        | Action::KickJob { .. }
        | Action::Scoped { .. }
        | Action::PauseTube { .. }
        | Action::Attach { .. }
        | Action::Early(EarlyAction::Open { .. } | EarlyAction::OpenInEpoch { .. })
        | Action::Rescope { .. }
        | Action::CancelledOpen
        | Action::Disconnect
        | Action::GiveBack { .. }
        | Action::Detach => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_protocol::{TubeName, TubePattern, TubeRule, TubeRules};
    use beanpole_queue::{
        ConnectionNumber, Incarnation, JobId, MemberId, Nobody, Numbered, OpNumber, TokenHash,
        Turn, Wait,
    };

    const MEMBER: MemberId = MemberId(1);
    const LIVE: Incarnation = Incarnation(1);

    fn batch(at: u64, actions: Vec<Action>) -> Batch {
        let op = |action| Op::plain(ConnectionNumber(1), Turn(0), action);
        let ops = actions.into_iter().map(op).collect();
        let part = Part::Ops { member: MEMBER, incarnation: LIVE, first: OpNumber(1), ops };
        Batch { now: LogicalTime(at * 1_000_000_000), parts: vec![part] }
    }

    fn put(delay: u32) -> Action {
        Action::Put { priority: 0, delay, ttr: 60, body: "body".into(), key: None }
    }

    /// A queue after one batch.
    fn queue(actions: Vec<Action>) -> Queue {
        let mut queue = Queue::new();
        let open = Part::Open { member: MEMBER, incarnation: LIVE, grace_millis: 0 };
        let parts = vec![Part::Enrol { member: MEMBER }, open];
        queue.apply(&Batch { now: LogicalTime(1), parts }, &mut Nobody);
        queue.apply(&batch(10, actions), &mut Nobody);
        queue
    }

    #[test]
    fn only_what_ends_with_a_plain_session_may_be_lost() {
        let tube = || TubeName::default_tube();
        let reserve = || Action::Reserve { wait: Wait::Forever, half_closed: false };
        let deferrable = vec![
            reserve(),
            Action::Touch { job: JobId(1) },
            Action::Use { tube: tube() },
            Action::Watch { tube: tube() },
            Action::Ignore { tube: tube() },
            Action::StopWaiting,
            Action::Close,
        ];
        assert!(has_only_deferrable_ops(&batch(1, deferrable)));
        let job = JobId(1);
        let lasting = [
            put(0),
            Action::ReserveJob { job },
            Action::Delete { job },
            Action::Release { job, priority: 0, delay: 0 },
            Action::Bury { job, priority: 0 },
            Action::Kick { bound: 1 },
            Action::KickJob { job },
            Action::PauseTube { tube: tube(), delay: 1 },
            Action::Detach,
        ];
        for action in lasting {
            assert!(
                !has_only_deferrable_ops(&batch(1, vec![reserve(), action.clone()])),
                "{action:?}"
            );
        }
        let mut leased = batch(1, vec![reserve()]);
        let Part::Ops { ops, .. } = &mut leased.parts[0] else { unreachable!("it has ops") };
        *ops =
            ops.iter().map(|op| Op { numbered: Some(Numbered::default()), ..op.clone() }).collect();
        assert!(!has_only_deferrable_ops(&leased));
        assert!(!has_only_deferrable_ops(&Batch { now: LogicalTime(1), parts: Vec::new() }));
    }

    #[test]
    fn a_reserve_lasts_if_it_fails_an_overdue_job() {
        let reserve = || Action::Reserve { wait: Wait::Forever, half_closed: false };
        let (mut queue, mut rules) = (queue(vec![put(0), reserve()]), TubeRules::default());
        rules.set(TubeRule::Overrun(600));
        let parts = vec![Part::Rules { pattern: TubePattern::new("*").unwrap(), rules, minute: 0 }];
        queue.apply(&Batch { now: queue.now(), parts }, &mut Nobody);
        assert!(may_defer_sync(&batch(69, vec![reserve()]), &queue, None));
        queue.apply(&batch(70, Vec::new()), &mut Nobody);
        assert!(!may_defer_sync(&batch(71, vec![reserve()]), &queue, None));
    }

    #[test]
    fn every_end_of_a_session_lasts_if_deliveries_are_limited() {
        let (mut queue, pattern) = (queue(vec![put(0)]), TubePattern::new("*").unwrap());
        let rules = [TubeRule::MaxDeliveries(1)].into_iter().collect();
        let parts = vec![Part::Rules { pattern, rules, minute: 0 }];
        queue.apply(&Batch { now: queue.now(), parts }, &mut Nobody);
        let defers = |action| may_defer_sync(&batch(11, vec![action]), &queue, None);
        assert_eq!(
            [Action::StopWaiting, Action::Close, Action::Leave].map(defers),
            [true, false, false]
        );
    }

    #[test]
    fn an_entry_lasts_that_may_fire_a_timer_or_meet_a_leased_session() {
        let reserves = |at| batch(at, vec![Action::Close]);
        let idle = queue(vec![put(0)]);
        assert!(may_defer_sync(&reserves(11), &idle, None));
        assert!(may_defer_sync(&reserves(11), &idle, Some(LogicalTime(10_500_000_000))));
        assert!(!may_defer_sync(&reserves(11), &idle, Some(LogicalTime(10_000_000_000))));
        let delayed = queue(vec![put(5)]);
        assert!(may_defer_sync(&reserves(14), &delayed, None));
        assert!(!may_defer_sync(&reserves(15), &delayed, None));
        let attach = Action::Attach {
            token: TokenHash([1; 32]),
            lease_millis: 10_000,
            answered: 0,
            opens: true,
        };
        assert!(!may_defer_sync(&reserves(11), &queue(vec![attach]), None));
    }
}
