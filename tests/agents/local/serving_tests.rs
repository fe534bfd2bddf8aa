//! An agent behaves like a server, and needs little memory.

use std::thread;
use std::time::Duration;

use crate::support::{Client, agent_before, cluster_of, now};

#[test]
fn an_agent_answers_like_a_server() {
    let cluster = cluster_of(3);
    let mut agent = agent_before(&cluster);
    let mut client = agent.client();
    client.expect("use jobs", "USING jobs");
    assert_eq!(client.put("0 0 60", b"body").expect("a reply"), "INSERTED 1");
    client.expect("watch jobs", "WATCHING 2");
    client.expect("reserve", "RESERVED 1 4\r\nbody");
    client.expect("nonsense", "UNKNOWN_COMMAND");
    client.expect("delete x", "BAD_FORMAT");
    assert_eq!(client.put("0 0 60", &[b'x'; 70_000]).expect("a reply"), "JOB_TOO_BIG");
    client.expect("key once", "KEYED");
    assert_eq!(client.put("0 0 60", b"b").expect("a reply"), "INSERTED 2");
    client.expect("key once", "KEYED");
    assert_eq!(client.put("0 0 60", b"b").expect("a reply"), "INSERTED 2");
    // Commands in one write are answered in order, even after one that waits.
    client.expect("ignore jobs", "WATCHING 1");
    client
        .send(b"reserve-with-timeout 1\r\ndelete 1\r\nstats-job 1\r\npeek 2\r\n")
        .expect("it reads");
    for reply in ["TIMED_OUT", "DELETED", "NOT_FOUND", "FOUND 2 1\r\nb"] {
        assert_eq!(client.reply_line().expect("a reply"), reply);
    }
    client.send(b"quit\r\n").expect("it reads");
    assert!(client.is_closed_within(Duration::from_secs(5)));
    assert!(agent.terminate().success());
}

#[test]
fn an_agent_closes_an_http_request_before_its_body() {
    let cluster = cluster_of(1);
    let agent = agent_before(&cluster);
    for url in [String::new(), "u".repeat(1000)] {
        let mut browser = agent.client();
        let request =
            format!("POST /{url} HTTP/1.1\r\nHost: localhost\r\n\r\nput 0 0 9 1\r\nx\r\n");
        browser.send(request.as_bytes()).expect("it reads");
        assert!(browser.is_closed_within(Duration::from_secs(5)));
    }
    let mut client = agent.client();
    client.expect("use HTTP/1.1", "USING HTTP/1.1");
    assert_eq!(client.put("0 0 60", b"GET / HTTP/1.1").expect("a reply"), "INSERTED 1");
}

#[test]
fn reserved_jobs_are_ready_when_their_library_leaves() {
    let cluster = cluster_of(3);
    let agent = agent_before(&cluster);
    let mut holder = agent.client();
    assert_eq!(holder.put("0 0 600", b"held").expect("a reply"), "INSERTED 1");
    holder.expect("reserve", "RESERVED 1 4\r\nheld");
    let mut other = agent.client();
    other.send(b"reserve\r\n").expect("it reads");
    assert!(other.is_silent_for(Duration::from_millis(300)));
    drop(holder);
    assert_eq!(other.reply_line().expect("a reply"), "RESERVED 1 4\r\nheld");
    // As at a server, a half-closed connection ends a wait.
    other.send(b"reserve\r\n").expect("it reads");
    other.half_close().expect("it can be");
    assert_eq!(other.reply_line().expect("a reply"), "TIMED_OUT");
}

#[test]
fn jobs_are_ready_at_once_when_their_agent_stops() {
    let cluster = cluster_of(3);
    let mut agent = agent_before(&cluster);
    let mut holder = agent.client();
    assert_eq!(holder.put("0 0 600", b"held").expect("a reply"), "INSERTED 1");
    holder.expect("reserve", "RESERVED 1 4\r\nheld");
    // Neither a waiting command nor one after it may delay the end of the agent.
    holder.send(b"reserve\r\ntouch 1\r\n").expect("it reads");
    assert!(holder.is_silent_for(Duration::from_millis(200)));
    let began = now();
    assert!(agent.interrupt().success());
    assert!(now() - began < Duration::from_secs(4), "it waited as well");
    let mut other = cluster.client(0);
    other.expect("reserve-with-timeout 3", "RESERVED 1 4\r\nheld");
}

#[test]
#[ignore = "release: long"]
fn a_thousand_idle_connections_take_less_than_10_mib() {
    let cluster = cluster_of(1);
    let agent = agent_before(&cluster);
    let mut clients: Vec<Client> = (0..1000).map(|_| agent.client()).collect();
    for client in &mut clients {
        client.expect("watch jobs", "WATCHING 2");
    }
    thread::sleep(Duration::from_millis(500));
    let status = std::fs::read_to_string(format!("/proc/{}/status", agent.pid())).expect("it runs");
    // Without the pages of the program, of which a debug build has many.
    let resident =
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split(' ').rev().nth(1));
    let resident: u64 = resident.and_then(|kib| kib.trim().parse().ok()).expect("a size");
    eprintln!("1000 idle connections: {resident} KiB resident");
    assert!(resident < 10 << 10, "{resident} KiB");
}
