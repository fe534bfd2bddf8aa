//! The table of rights: each command, tried by a client with each right.

use super::Tokens;
use crate::support::{Client, PATIENCE};

/// The names, each with one right for the tube `a` only.
const NAMES: [(&str, &str); 4] =
    [("p", "put=a"), ("w", "work=a"), ("l", "look=a"), ("m", "manage=a")];

/// What a client sends first, a command, who may send it, the beginning of the reply then, and the reply to
/// the others. Jobs 1 and 2 are ready, and 3 and 4 are buried; 1 and 3 are in the tube `a`, the others in `b`.
type Row = (&'static str, &'static str, &'static str, &'static str, &'static str);

const UNKNOWN: &str = "UNKNOWN_COMMAND";
const NOT_FOUND: &str = "NOT_FOUND";

const ROWS: &[Row] = &[
    ("", "use a", "plwm", "USING a", UNKNOWN),
    ("use a", "use default", "plwm", "USING default", UNKNOWN),
    ("", "use b", "", "", UNKNOWN),
    ("use a", "put 0 0 60 1\r\nx", "p", "INSERTED 5", UNKNOWN),
    ("", "put 0 0 60 1\r\nx", "", "", UNKNOWN),
    ("", "watch a", "w", "WATCHING 2", UNKNOWN),
    ("", "watch default", "w", "WATCHING 1", UNKNOWN),
    ("", "watch b", "", "", UNKNOWN),
    ("", "ignore default", "plwm", "NOT_IGNORED", UNKNOWN),
    ("watch a\r\nignore default", "reserve", "w", "RESERVED 1 1", UNKNOWN),
    ("watch a\r\nignore default", "reserve-with-timeout 0", "w", "RESERVED 1 1", UNKNOWN),
    // `default` is still watched, and skipped.
    ("watch a", "reserve", "w", "RESERVED 1 1", UNKNOWN),
    ("", "reserve-job 1", "w", "RESERVED 1 1", NOT_FOUND),
    ("", "reserve-job 2", "", "", NOT_FOUND),
    ("", "delete 1", "w", "DELETED", NOT_FOUND),
    ("", "delete 2", "", "", NOT_FOUND),
    ("reserve-job 1", "release 1 0 0", "w", "RELEASED", NOT_FOUND),
    ("reserve-job 1", "bury 1 0", "w", "BURIED", NOT_FOUND),
    ("reserve-job 1", "touch 1", "w", "TOUCHED", NOT_FOUND),
    ("", "peek 1", "lw", "FOUND 1 1", NOT_FOUND),
    ("", "peek 2", "", "", NOT_FOUND),
    ("use a", "peek-ready", "lw", "FOUND 1 1", NOT_FOUND),
    ("use a", "peek-buried", "lw", "FOUND 3 1", NOT_FOUND),
    ("use a", "peek-delayed", "", "", NOT_FOUND),
    ("", "stats-job 1", "lw", "OK ", NOT_FOUND),
    // Whether another job exists is nobody's business.
    ("", "peek 99", "", "", NOT_FOUND),
    ("", "delete 5\r\ndelete 5", "", "", NOT_FOUND),
    ("", "trunk 3", "", "", UNKNOWN),
    ("", "stats-job 2", "", "", NOT_FOUND),
    ("", "stats-tube a", "plw", "OK ", UNKNOWN),
    ("", "stats-tube b", "", "", UNKNOWN),
    ("", "stats", "plwm", "OK ", UNKNOWN),
    ("use a", "kick 9", "m", "KICKED 1", UNKNOWN),
    ("", "kick-job 3", "m", "KICKED", NOT_FOUND),
    ("", "kick-job 4", "", "", NOT_FOUND),
    ("", "pause-tube a 0", "m", "PAUSED", UNKNOWN),
    ("", "pause-tube b 0", "", "", UNKNOWN),
    ("", "list-tubes", "plwm", "OK 8\r\n---\n- a\n", UNKNOWN),
    ("", "list-tube-used", "plwm", "USING default", UNKNOWN),
    ("", "list-tubes-watched", "plwm", "OK 14\r\n---\n- default\n", UNKNOWN),
    ("", "key k", "plwm", "KEYED", UNKNOWN),
];

/// The last of the replies to these lines.
fn last_reply(client: &mut Client, lines: &str, is_pipelined: bool) -> String {
    if is_pipelined {
        client.send(format!("{lines}\r\n").as_bytes()).expect("it reads");
    }
    let count = lines.split("\r\n").filter(|line| *line != "x").count();
    let mut reply = Vec::new();
    let mut rest = lines.split("\r\n").peekable();
    for _ in 0..count {
        if !is_pipelined {
            let line = rest.next().expect("it was counted");
            let body = rest.next_if_eq(&"x").map(|body| format!("{body}\r\n")).unwrap_or_default();
            client.send(format!("{line}\r\n{body}").as_bytes()).expect("it reads");
        }
        reply = client.reply(PATIENCE).expect("each command is answered");
    }
    String::from_utf8(reply).expect("it is text")
}

#[test]
fn each_command_needs_its_right_for_the_tube() {
    let rights: Vec<(&str, &[&str])> =
        NAMES.iter().map(|(name, right)| (*name, std::slice::from_ref(right))).collect();
    let tokens = Tokens::new(&rights).with("root", &["put=*", "work=*", "look=*", "manage=*"]);
    for row in ROWS {
        for is_pipelined in [false, true] {
            check(&tokens, row, is_pipelined);
        }
    }
}

/// Tries a row with a new server.
fn check(tokens: &Tokens, row: &Row, is_pipelined: bool) {
    let (before, command, allowed, granted, denied) = row;
    let mut server = tokens.server();
    fill(&mut tokens.client(&mut server, "root"));
    // Who may do it changes something, and comes last.
    let (may, may_not): (Vec<_>, Vec<_>) =
        NAMES.iter().map(|(name, _)| *name).partition(|name| allowed.contains(name));
    for name in may_not.into_iter().chain(may) {
        let separator = if before.is_empty() { "" } else { "\r\n" };
        let lines = format!("{before}{separator}{command}");
        let reply = last_reply(&mut tokens.client(&mut server, name), &lines, is_pipelined);
        let is_right = match allowed.contains(name) {
            true => reply.starts_with(granted),
            false => reply.trim_end() == *denied,
        };
        assert!(is_right, "{name}: {lines:?} (pipelined: {is_pipelined}): {reply:?}");
    }
}

/// Puts the jobs of the table.
fn fill(root: &mut Client) {
    for (tube, id) in [("a", 1), ("b", 2), ("a", 3), ("b", 4)] {
        root.ask(&format!("use {tube}")).expect("a reply");
        root.put("0 0 60", b"x").expect("a reply");
        if id > 2 {
            root.ask(&format!("reserve-job {id}")).expect("a reply");
            assert_eq!(root.ask(&format!("bury {id} 0")).expect("a reply"), "BURIED");
        }
    }
}

#[test]
fn a_refused_put_swallows_its_body_and_its_key() {
    let tokens = Tokens::new(&[("p", &["put=a"])]);
    let mut server = tokens.server();
    let mut client = tokens.client(&mut server, "p");
    client
        .send(b"key k\r\nput 0 0 60 8\r\ndelete 1\r\nuse a\r\nput 0 0 60 1\r\nx\r\n")
        .expect("it reads");
    let mut next = || client.reply(PATIENCE).expect("each command is answered");
    assert_eq!(next(), b"KEYED\r\n");
    assert_eq!(next(), b"UNKNOWN_COMMAND\r\n");
    assert_eq!(next(), b"USING a\r\n");
    assert_eq!(next(), b"INSERTED 1\r\n");
    // The key was for the first put.
    assert_eq!(client.ask("key k").expect("a reply"), "KEYED");
    assert_eq!(client.put("0 0 60", b"y").expect("a reply"), "INSERTED 2");
}
