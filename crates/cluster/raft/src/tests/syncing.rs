//! Which entries a single server syncs before it replies.

use std::task::Poll;

use beanpole_protocol::{TubePattern, TubeRules};
use beanpole_queue::{Part, Wait};
use openraft::RaftLogReader;

use super::super::types::Payload;
use super::*;

#[tokio::test]
async fn a_disconnect_behind_rules_that_are_not_applied_yet_is_synced() {
    // With a running clock, a slow test would make entries last for another reason.
    let clock = TestClock::stopped(Duration::from_secs(1000), Duration::from_secs(1_000_000), 1);
    let member = Member::start_on(&SimDisk::new(), clock, NO_CHECKPOINTS).await;
    let cluster = member.node.administration().cluster;
    member.act(put(0, b"job".to_vec())).await;
    member.act(Action::Reserve { wait: Wait::Forever, half_closed: false }).await;
    let reserved_at = cluster.replica.applied_index();
    let is_lasting = async |index: u64| {
        let entries = cluster.log.clone().try_get_log_entries(index..=index).await.unwrap();
        let Payload::Normal(command) = &entries[0].payload else { panic!("{entries:?}") };
        assert!(matches!(command.batch().parts[..], [Part::Ops { .. }]), "{entries:?}");
        command.is_lasting()
    };

    let mut rules = TubeRules::default();
    rules.change("max_failures", "1").unwrap();
    let pattern = TubePattern::new("*").unwrap();
    assert!(cluster.inbox.push_own(Part::Rules { pattern, rules, minute: 1 }));
    // The proposer takes this op together with the rules, and so shows when they are in flight.
    member.ask(Action::Touch { job: JobId(1) });
    let outbox = Arc::clone(&member.outbox);
    // This task runs between any two turns of the proposer. `yield_now` would let the rules be applied first.
    let disconnect = std::future::poll_fn(move |context| {
        if outbox.waiting_ops() > 0 {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        outbox.push(Op::plain(CONNECTION, Turn(0), Action::Leave));
        Poll::Ready(())
    });
    tokio::spawn(disconnect).await.unwrap();
    until("the job is buried", || member.node.counters().current_jobs_buried == 1).await;

    assert!(!is_lasting(reserved_at).await, "a reservation needs no sync");
    assert!(
        is_lasting(cluster.replica.applied_index()).await,
        "a power failure could undo the burial"
    );
    member.stop().await;
}
