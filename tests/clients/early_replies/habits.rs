//! The command sequences that PHP applications send.

use std::net::SocketAddr;

use crate::support::Client;

/// Puts a job, and returns its id.
#[track_caller]
pub(super) fn put(client: &mut Client) -> String {
    client.expect_prefix("put 0 0 600 1\r\nx", "INSERTED ").replace("INSERTED ", "")
}

/// A web request connects, puts one job into `low`, and closes.
pub(super) fn web_request(address: SocketAddr) {
    let mut client = Client::to(address).expect("it listens");
    client.expect_prefix("use low", "USING low");
    put(&mut client);
}

/// One round of `queue:work --queue=high,mid,low`. Returns true if it has processed a job.
pub(super) fn laravel_round(worker: &mut Client) -> bool {
    ["high", "mid", "low"].into_iter().any(|queue| {
        worker.expect_prefix(&format!("watch {queue}"), "WATCHING ");
        let watched = worker.expect_prefix("list-tubes-watched", "OK ");
        for other in
            watched.lines().filter_map(|it| it.strip_prefix("- ")).filter(|it| *it != queue)
        {
            worker.expect_prefix(&format!("ignore {other}"), "WATCHING 1");
        }
        let reply = worker.ask("reserve-with-timeout 0").expect("a reply");
        let Some(id) = reply.split(' ').nth(1) else {
            assert_eq!(reply, "TIMED_OUT");
            return false;
        };
        let stats = worker.expect_prefix(&format!("stats-job {id}"), "OK ");
        assert!(stats.contains(queue), "{queue}: {stats}");
        worker.expect_prefix(&format!("delete {id}"), "DELETED");
        true
    })
}
