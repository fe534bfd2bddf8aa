//! Reads of a member whose leader is a stub.

use futures_util::FutureExt;

use super::*;
use beanpole_coordination::ends::End;
use beanpole_queue::{Batch, EarlyAction, Incarnation, MemberId, OpNumber, Part};
use beanpole_wal::wal::EntryId;

use crate::types::{Command, Entry, Payload};
use crate::{Scope, encoding};

/// The read index does not cover the connection's early op, so the connection asks again as soon as it is answered.
#[tokio::test]
async fn a_read_that_waits_for_an_early_op_is_not_repeated_in_a_busy_loop() {
    let host = Arc::new(RecordingHost::default());
    let options = options(&SimDisk::new(), TestClock::ticking(), NO_CHECKPOINTS);
    let signature = Signature { member: MemberId(1), incarnation: Incarnation(1) };
    let own = Arc::new(OwnIncarnation::new(signature));
    let outbox = outbox(own, memory());
    let replica = applying::replica(options, Arc::clone(&host) as _);
    let Signature { member, incarnation } = signature;
    let parts = vec![Part::Open { member, incarnation, grace_millis: 0 }];
    let payload = Payload::Normal(Command::new(Batch { now: LogicalTime(1), parts }));
    let log_id = encoding::log_id(EntryId { term: 1, member: 1, index: 1 });
    replica.apply_entry(&Entry { log_id, payload }).await;
    let reads = ReadRequests::default();
    let leader = |_| std::future::ready(1).boxed();
    let serving = reads.run(&leader, &outbox, &replica);
    outbox.push(Op::plain(CONNECTION, Turn(0), Action::Early(EarlyAction::Close)));
    outbox.sequenced(End { signature, number: OpNumber(1) });
    let asking = async {
        let began = tokio::time::Instant::now();
        for _ in 0..20 {
            reads.push(CONNECTION, ReadId(0), Scope::ALL);
            host.next(&host.views).await;
        }
        let spent = began.elapsed();
        assert!(spent >= Duration::from_millis(100), "20 requests took {spent:?}");
    };
    tokio::select! {
        () = serving => unreachable!("it serves until it is dropped"),
        () = asking => {}
    }
}
