//! An agent hears no member, while the cluster goes on without it.

use std::time::Duration;

use super::host::AppHost;
use crate::support::{PATIENCE, Relay, cluster_of};

/// A new member may let no lease expire during its first minute.
const EXPIRY_MAX: Duration = Duration::from_secs(100);

/// The worker must get a reset, which needs a real socket.
#[test]
fn an_expired_session_disconnects_a_busy_worker_but_no_producer() {
    let cluster = cluster_of(1);
    let relay = Relay::to(cluster.address(0), usize::MAX);
    let host = AppHost::start(&format!("--members {} --lease 1", relay.address));
    host.wait_for_log("connected to a member");
    let (mut worker, mut producer) = (host.holder(600), host.client());
    producer.expect("use mail", "USING mail");
    producer.expect("put 0 0 60 1\r\nx", "INSERTED 2");
    relay.hold_replies();
    let mut rival = cluster.client(0);
    rival.send(b"reserve\r\n").expect("it reads");
    assert!(rival.reply(EXPIRY_MAX).is_some_and(|it| it.starts_with(b"RESERVED 1 ")));
    assert!(worker.is_silent_for(Duration::from_millis(100)), "no member has reported the end");
    relay.open();
    assert!(worker.is_closed_within(PATIENCE), "the worker has lost its job, and is not told");
    assert_eq!(worker.reply_line().unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
    producer.expect("put 0 0 60 1\r\nx", "INSERTED 3");
    assert!(producer.ask("stats-job 3").unwrap().contains("mail"));
}
