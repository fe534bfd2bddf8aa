//! The command sequences that PHP applications send.

use std::net::SocketAddr;

use crate::support::Client;

/// Sends a command, and checks the beginning of its reply.
#[track_caller]
pub(super) fn expect(client: &mut Client, command: &str, start: &str) -> String {
    let reply = client.ask(command).unwrap_or_else(|error| panic!("{command}: {error}"));
    assert!(reply.starts_with(start), "{command}: {reply}");
    reply
}

/// Puts a job, and returns its id.
#[track_caller]
pub(super) fn put(client: &mut Client) -> String {
    expect(client, "put 0 0 600 1\r\nx", "INSERTED ").replace("INSERTED ", "")
}

/// A web request connects, puts one job into `low`, and closes.
pub(super) fn web_request(address: SocketAddr) {
    let mut client = Client::to(address).expect("it listens");
    expect(&mut client, "use low", "USING low");
    put(&mut client);
}

/// One round of `queue:work --queue=high,mid,low`. Returns true if it has processed a job.
pub(super) fn laravel_round(worker: &mut Client) -> bool {
    ["high", "mid", "low"].into_iter().any(|queue| {
        expect(worker, &format!("watch {queue}"), "WATCHING ");
        let watched = expect(worker, "list-tubes-watched", "OK ");
        for other in
            watched.lines().filter_map(|it| it.strip_prefix("- ")).filter(|it| *it != queue)
        {
            expect(worker, &format!("ignore {other}"), "WATCHING 1");
        }
        let reply = worker.ask("reserve-with-timeout 0").expect("a reply");
        let Some(id) = reply.split(' ').nth(1) else {
            assert_eq!(reply, "TIMED_OUT");
            return false;
        };
        let stats = expect(worker, &format!("stats-job {id}"), "OK ");
        assert!(stats.contains(queue), "{queue}: {stats}");
        expect(worker, &format!("delete {id}"), "DELETED");
        true
    })
}
