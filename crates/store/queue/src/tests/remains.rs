//! A new queue from what is left of a damaged one.

use beanpole_protocol::TubeName;

use crate::Level;
use crate::ids::{ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, OpNumber, TubeId};
use crate::log::{Action, Batch, Op, OperatorAction, Part, Turn};
use crate::rebuild::remains::Remains;
use crate::state::{Body, Job, JobState, Record, Tallies};

const BEFORE: LogicalTime = LogicalTime(10);
const LATER: LogicalTime = LogicalTime(20);

fn job(created: LogicalTime, body: &'static [u8]) -> Job {
    let (state, tallies) = (JobState::Ready { since: None }, Tallies::default());
    let body = Body::Here(body.into());
    Job {
        tube: TubeId(7),
        priority: 1,
        delay: 0,
        ttr: 60,
        created,
        state,
        tallies,
        body,
        failure: None,
    }
}

fn put(body: &'static [u8]) -> Action {
    Action::Put { priority: 1, delay: 0, ttr: 60, body: body.into(), key: None }
}

fn is_buried(record: Option<Record>) -> bool {
    matches!(record, Some(Record::Job(_, Job { state: JobState::Buried { .. }, .. })))
}

#[test]
fn jobs_are_found_once_and_uncertain_puts_get_new_ids() {
    let tube = TubeName::new(b"work").unwrap();
    let actions = [
        Action::Use { tube: tube.clone() },
        put(b"was found"),
        put(b"was not found"),
        Action::Delete { job: JobId(5) },
    ];
    let op = |action| Op::plain(ConnectionNumber(1), Turn(0), action);
    let ops: Vec<Op> = actions.into_iter().map(op).collect();
    let (member, incarnation, first) = (MemberId(1), Incarnation(1), OpNumber(1));
    let part = Part::Ops { member, incarnation, first, ops: ops.into() };
    let batch = Batch { now: LATER, parts: vec![part] };

    let mut remains = Remains::default();
    remains.expect(&batch);
    assert!(remains.job(JobId(3), job(BEFORE, b"old")).is_some());
    assert!(remains.job(JobId(3), job(BEFORE, b"old")).is_none(), "it was found before");
    assert!(is_buried(remains.job(JobId(5), job(BEFORE, b"deleted"))), "the delete is in doubt");
    assert!(remains.job(JobId(9), job(LATER, b"was found")).is_some());
    let puts = remains.puts(&batch, |_| Vec::new());
    let [Record::Job(id, put)] = &puts[..] else { panic!("{puts:?}") };
    assert!(id.0 > 1 << 32, "{id:?}");
    assert_eq!(put.body().clone().here(), b"was not found"[..]);

    assert_eq!(remains.puts(&batch, |_| Vec::new()), [], "a member has sent its ops again");

    let names: Vec<String> = remains
        .head()
        .filter_map(|record| match record {
            Record::Tube(_, persisted, _) => Some(persisted.name.to_string()),
            _ => None,
        })
        .collect();
    assert_eq!(names, ["default", "recovered-7", "work"]);
}

#[test]
fn jobs_that_operators_may_have_deleted_or_replaced_are_buried() {
    let (tube, body, replaces) = (TubeName::default_tube(), "mended".into(), Some(JobId(3)));
    let mend = OperatorAction::Put { tube, priority: 1, delay: 0, ttr: 60, body, replaces };
    let actions = [mend, OperatorAction::Delete { jobs: vec![JobId(5)] }];
    let parts = actions.map(|action| Part::Operator { number: 1, action }).into();
    let batch = Batch { now: LATER, parts };
    let mut remains = Remains::default();
    remains.expect(&batch);
    assert!(is_buried(remains.job(JobId(3), job(BEFORE, b"broken"))));
    assert!(is_buried(remains.job(JobId(5), job(BEFORE, b"cleared"))));
    let puts = remains.puts(&batch, |_| Vec::new());
    let [Record::Job(_, put)] = &puts[..] else { panic!("{puts:?}") };
    assert_eq!(put.body().clone().here(), b"mended"[..]);
}

#[test]
fn the_level_and_the_last_runs_of_schedules_are_kept() {
    let kept = [Record::LastRun(TubeName::default_tube(), 29_000_000), Record::Level(Level(3))];
    let mut remains = Remains::default();
    kept.iter().for_each(|record| remains.look(record));
    assert!(remains.head().collect::<Vec<_>>().ends_with(&kept));
}
