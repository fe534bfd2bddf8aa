//! Which entries a single server syncs before it replies.

use beanpole_protocol::{TubePattern, TubeRules};
use beanpole_queue::{Part, Wait};
use openraft::RaftLogReader;

use super::super::types::Payload;
use super::*;

#[tokio::test]
async fn a_disconnect_behind_rules_that_are_not_applied_yet_is_synced() {
    let member = Member::start_on(&SimDisk::new(), TestClock::ticking(), NO_CHECKPOINTS).await;
    let cluster = member.node.administration().cluster;
    member.act(put(0, b"job".to_vec())).await;
    member.act(Action::Reserve { wait: Wait::Forever, half_closed: false }).await;

    let mut rules = TubeRules::default();
    rules.change("max_failures", "1").unwrap();
    let pattern = TubePattern::new("*").unwrap();
    assert!(cluster.inbox.push_own(Part::Rules { pattern, rules, minute: 1 }));
    // The proposer takes this op together with the rules, and so shows when they are in flight.
    member.ask(Action::Touch { job: JobId(1) });
    while member.outbox.waiting_ops() > 0 {
        tokio::task::yield_now().await;
    }
    member.ask(Action::Leave);
    until("the job is buried", || member.node.counters().current_jobs_buried == 1).await;

    let last = cluster.replica.applied_index();
    let entries = cluster.log.clone().try_get_log_entries(last..=last).await.unwrap();
    let Payload::Normal(command) = &entries[0].payload else { panic!("{entries:?}") };
    assert!(matches!(command.batch().parts[..], [Part::Ops { .. }]), "{entries:?}");
    assert!(command.is_lasting(), "a power failure could undo the burial");
    member.stop().await;
}
