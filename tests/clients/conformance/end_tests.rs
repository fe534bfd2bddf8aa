//! The end of a connection takes effect before later commands on other connections. A client that closes a
//! connection, and then opens another, sees there that its reserved jobs are ready.

use std::thread;
use std::time::Duration;

use tempfile::tempdir;

use crate::support::{
    Client, PATIENCE, Server, ServerOptions, Target, Transport, agent_before, agent_before_one,
    cluster_of, left_out, now,
};

/// How often each kind of end is tested with each command.
const ROUNDS: usize = 14;

/// How a connection ends.
#[derive(Clone, Copy, Debug)]
enum End {
    Close,
    Quit,
    Reset,
}

const ENDS: [End; 3] = [End::Close, End::Quit, End::Reset];

/// A command, and a part of its reply if the earlier connection has ended.
const QUESTIONS: [(&str, &str); 5] = [
    ("peek-ready", "FOUND"),
    ("stats-job ID", "\nstate: ready\n"),
    ("stats-tube default", "\ncurrent-using: 1\ncurrent-watching: 1\n"),
    ("stats", "\ncurrent-connections: 1\ncurrent-producers: 0\ncurrent-workers: 0\n"),
    ("list-tubes", "OK 14\r\n---\n- default\n"),
];

#[test]
fn the_end_of_a_connection_to_beanstalkd_comes_before_the_next_one() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("ends of connections: beanstalkd is not installed");
    }
    let options = ServerOptions { transport: Transport::Tcp, ..Default::default() };
    let mut server = Server::start(Target::Beanstalkd, options);
    check(&ENDS, || server.connect());
}

#[test]
fn the_end_of_a_connection_comes_before_the_next_one() {
    let mut server = Server::with_flags(Target::Beanpole, &[]);
    check(&ENDS, || server.connect());
}

#[test]
fn the_end_of_a_connection_comes_before_the_next_one_at_a_durable_server() {
    let mut server = durable_server();
    check(&ENDS, || server.connect());
}

#[test]
fn the_end_of_a_connection_comes_before_the_next_one_at_a_follower() {
    let mut cluster = cluster_of(3);
    let follower = (cluster.leader() + 1) % 3;
    check(&[End::Close], || cluster.client(follower));
}

#[test]
#[ignore = "release: long"]
fn the_end_of_a_connection_to_the_leader_comes_before_the_next_one_at_a_follower() {
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let mut members = [leader, (leader + 1) % 3].into_iter().cycle();
    check(&[End::Close], || cluster.client(members.next().expect("it never ends")));
}

#[test]
fn the_end_of_a_connection_to_an_agent_comes_before_the_next_one() {
    let cluster = cluster_of(1);
    let agent = agent_before_one(&cluster, 0);
    check(&ENDS, || agent.client());
}

#[test]
#[ignore = "release: long"]
fn the_end_of_a_connection_to_an_agent_of_several_members_comes_before_the_next_one() {
    let cluster = cluster_of(3);
    let agent = agent_before(&cluster);
    check(&[End::Close], || agent.client());
}

/// Commands without a reply yet are carried out before the connection ends.
#[test]
fn commands_before_a_close_take_effect_before_the_next_connection() {
    let mut server = durable_server();
    for _ in 0..ROUNDS {
        let mut first = server.connect();
        first.send(b"use hasty\r\nput 0 0 60 1\r\na\r\nwatch hasty\r\nreserve\r\n").expect("sent");
        close(first);
        let mut second = server.connect();
        second.send(b"use hasty\r\n").expect("it reads");
        assert_eq!(second.reply_line().expect("a reply"), "USING hasty");
        let found = second.ask("peek-ready").expect("a reply");
        assert!(found.starts_with("FOUND"), "{found}");
        second
            .ask(&format!("delete {}", found.split(' ').nth(1).expect("an id")))
            .expect("a reply");
    }
}

/// A read waits for earlier ops, but writes nothing to the disk itself.
#[test]
fn reads_write_nothing_even_after_the_end_of_a_connection() {
    let mut server = durable_server();
    let mut reader = server.connect();
    let mut records = || records_written(&mut reader);
    let mut first = server.connect();
    hold_a_job(&mut first);
    let before = records();
    close(first);
    assert!(records() > before, "the end of the session is in the log");
    // On a slow machine, the server may write an entry of its own meanwhile.
    let written = (0..100).map(|_| records()).max().expect("there are many") - before;
    assert!(written < 10, "{written} records for one end and a hundred reads");
}

/// Many workers ask for jobs in a loop.
#[test]
fn polls_that_find_nothing_write_nothing() {
    let mut server = durable_server();
    let (mut reader, mut worker) = (server.connect(), server.connect());
    let mut polls = |count: u64| {
        for _ in 0..count {
            assert_eq!(worker.ask("reserve-with-timeout 0").expect("a reply"), "TIMED_OUT");
        }
        records_written(&mut reader)
    };
    let before = polls(1);
    let written = polls(100) - before;
    assert!(written < 10, "{written} records for a hundred polls");
}

/// The server notices that a client has gone, even if it has not read all its commands.
#[test]
fn a_client_that_is_reset_behind_a_full_buffer_holds_nothing() {
    let mut server = durable_server();
    reset_behind_a_full_buffer(|| server.connect());
}

#[test]
fn a_library_that_is_reset_behind_a_full_buffer_of_an_agent_holds_nothing() {
    let cluster = cluster_of(1);
    let agent = agent_before_one(&cluster, 0);
    reset_behind_a_full_buffer(|| agent.client());
}

fn reset_behind_a_full_buffer(mut connect: impl FnMut() -> Client) {
    let mut other = connect();
    let mut holder = connect();
    assert_eq!(holder.put("0 0 600", b"held").expect("a reply"), "INSERTED 1");
    assert_eq!(holder.ask("reserve").expect("a reply"), "RESERVED 1 4\r\nheld");
    holder.limit_sending(Duration::from_millis(300)).expect("a limit can be set");
    // The client does not read the reply to the first command.
    holder.send(b"list-tube-used\r\nreserve\r\n").expect("it reads");
    assert!(holder.receive_at_least(1, PATIENCE));
    let puts = [b"put 0 0 60 1000\r\n", &[b'x'; 1000][..], b"\r\n"].concat();
    let is_held_up = (0..20_000).any(|_| holder.send(&puts).is_err());
    assert!(is_held_up, "all is read behind a wait");
    holder.reset().expect("a socket can be reset");
    assert_eq!(other.ask("reserve-with-timeout 5").expect("a reply"), "RESERVED 1 4\r\nheld");
    let began = now();
    while !other.ask("stats").expect("a reply").contains("\ncurrent-waiting: 0\n") {
        assert!(now() - began < PATIENCE, "the client that was reset still waits");
        thread::sleep(Duration::from_millis(5));
    }
}

fn durable_server() -> Server {
    let scratch = tempdir().expect("a temporary directory can be made");
    let data = Some(scratch.keep());
    Server::start(
        Target::Beanpole,
        ServerOptions { data, transport: Transport::Tcp, ..Default::default() },
    )
}

/// Closes a connection at once. Another thread may be starting a process, whose copy of the socket would keep
/// it open, so this half-closes it first.
fn records_written(client: &mut Client) -> u64 {
    let stats = client.ask("stats").expect("a reply");
    let line = stats.lines().find_map(|line| line.strip_prefix("binlog-records-written: "));
    line.and_then(|count| count.parse().ok()).expect("a count")
}

fn close(mut client: Client) {
    client.half_close().expect("it is connected");
}

/// Ends a connection. Returns the client if its socket must stay open.
fn end_connection(mut client: Client, end: End) -> Option<Client> {
    match end {
        End::Close => close(client),
        End::Reset => client.reset().expect("a socket can be reset"),
        End::Quit => {
            client.send(b"quit\r\n").expect("it reads");
            return Some(client);
        }
    }
    None
}

/// Puts and reserves a job. Returns its id.
fn hold_a_job(client: &mut Client) -> String {
    let inserted = client.put("0 0 600", b"x").expect("a reply");
    let id = inserted.strip_prefix("INSERTED ").expect("it is taken").to_owned();
    assert_eq!(client.ask("reserve").expect("a reply"), format!("RESERVED {id} 1\r\nx"));
    id
}

/// One connection reserves a job and ends. Then a new one must see that the job is ready.
fn check(ends: &[End], mut connect: impl FnMut() -> Client) {
    for round in 0..ROUNDS {
        for end in ends {
            for (question, expected) in QUESTIONS {
                let mut first = connect();
                let id = hold_a_job(&mut first);
                let _quit = end_connection(first, *end);
                let mut second = connect();
                let asked = question.replace("ID", &id);
                let answer = second.ask(&asked).expect("a reply");
                assert!(
                    answer.contains(expected),
                    "{asked} after {end:?} in round {round}: {answer}"
                );
                assert_eq!(second.ask(&format!("delete {id}")).expect("a reply"), "DELETED");
                close(second);
            }
        }
    }
}
