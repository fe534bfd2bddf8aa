//! Collectors of metrics that people have for beanstalkd read `stats` here as they do there.

use std::collections::BTreeMap;

use crate::support::{Client, PATIENCE, Server, ServerOptions, Target, Transport, left_out};

/// The buffer of ncollectd, bytes.
const BUFFER_BYTES: usize = 8192;

/// What a collector makes of a value.
#[derive(Debug, PartialEq, Eq)]
enum Kind {
    Integer,
    Decimal,
    Text,
}

#[test]
fn one_read_gets_all_statistics() {
    let mut server = server(Target::Beanpole);
    let mut client = server.connect();
    client.send(b"stats\r\n").expect("the server reads");
    // ncollectd takes what is there after a first wait.
    assert!(client.receive(PATIENCE));
    let bytes = client.unread().len();
    assert!(bytes < BUFFER_BYTES, "{bytes}");
    assert_eq!(client.reply(PATIENCE).map(|reply| reply.len()), Some(bytes));
}

#[test]
fn telegraf_gets_the_same_keys_and_types_as_from_beanstalkd() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("statistics for telegraf: beanstalkd is not installed");
    }
    let [here, there] = [Target::Beanpole, Target::Beanstalkd].map(|target| {
        let mut server = server(target);
        let mut client = server.connect();
        client.put("0 0 60", b"x").expect("the server answers");
        client.send(b"list-tubes\r\n").expect("the server reads");
        assert_eq!(reply(&mut client), "---\n- default\n");
        // It sends all questions at once.
        client.send(b"stats\r\nstats-tube default\r\n").expect("the server reads");
        [kinds(&reply(&mut client)), kinds(&reply(&mut client))]
    });
    assert_eq!(here, there);
}

fn server(target: Target) -> Server {
    Server::start(target, ServerOptions { transport: Transport::Tcp, ..Default::default() })
}

/// The body of a reply.
fn reply(client: &mut Client) -> String {
    let reply = client.reply_line().expect("the server answers");
    let (_, body) = reply.split_once("\r\n").unwrap_or_else(|| panic!("no body: {reply}"));
    body.to_owned()
}

fn kinds(body: &str) -> BTreeMap<String, Kind> {
    let lines = body.lines().filter_map(|line| line.split_once(": "));
    let kind = |value: &str| match () {
        () if value.parse::<i64>().is_ok() => Kind::Integer,
        () if value.parse::<f64>().is_ok() => Kind::Decimal,
        () => Kind::Text,
    };
    lines.map(|(key, value)| (key.to_owned(), kind(value))).collect()
}
