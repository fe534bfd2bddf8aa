//! No join token or recovery key stays in the process list, or reaches a log.

use std::fs;

use super::scene::{AGENT, AGENT_READY, CREATED, JOINED};
use crate::support::{MEMBER, Machine, Process};

/// The secret part of a join token or a recovery key.
fn secret_of(text: &str) -> &str {
    text.trim()
        .split('@')
        .next()
        .expect("a split has a part")
        .rsplit('-')
        .next()
        .expect("a split has a part")
}

fn recovery_key(member: &Machine) -> String {
    member.output(&format!("cluster recovery-key {MEMBER}")).trim().to_owned()
}

#[track_caller]
fn expect_hidden(host: &Machine, process: &Process, text: &str) {
    let read = |name| {
        fs::read_to_string(format!("/proc/{}/{name}", process.pid())).expect("the process runs")
    };
    let (line, log) = (read("cmdline"), host.log());
    assert!(line.contains("--foreground") && !line.contains(secret_of(text)), "{line}");
    assert_eq!(read("comm"), "beanpole\n");
    assert!(!log.contains(secret_of(text)), "{log}");
}

#[test]
fn a_join_token_leaves_the_process_list_of_a_member_an_agent_and_a_monitor() {
    let (first, _server) = Machine::created("");
    let host = Machine::with_variables(&[("BEANPOLE_VERBOSE", "2")]);
    let token = first.invite(MEMBER);
    let member = host.serve(&host.on_loopback(&format!("join {token}")), JOINED);
    expect_hidden(&host, &member, &token);
    for (invitation, command) in [(AGENT, "agent -V --join="), ("--monitor m", "monitor --join ")] {
        let (host, token) = (Machine::new(), first.invite(&format!("{invitation} {MEMBER}")));
        let line = format!("{command}{token} --foreground --listen 127.0.0.1:0");
        let process = host.start(&line, AGENT_READY);
        expect_hidden(&host, &process, &token);
        assert!(!first.log().contains(secret_of(&token)));
    }
}

#[test]
fn the_log_of_a_first_member_has_neither_the_recovery_key_nor_a_join_token() {
    let (lost, mut server) = Machine::created("");
    let key = recovery_key(&lost);
    let expect_clean = |host: &Machine, server: &Process| {
        expect_hidden(host, server, &key);
        assert!(!host.log().contains("beanpole-member-"), "{}", host.log());
    };
    expect_clean(&lost, &server);
    lost.output(&format!("backup --to backup {MEMBER}"));
    server.kill();
    expect_clean(&lost, &lost.serve(&lost.recovery(), CREATED));
    let heir = Machine::new();
    expect_clean(&heir, &heir.restore(&lost.path("backup"), &key));
}

#[test]
fn a_terminal_gets_the_recovery_key_and_the_join_token() {
    // The child only copies the output, so that the process which the test ends is the server.
    const AT_TERMINAL: &str = "import os, sys
reader, terminal = os.openpty()
if os.fork() == 0:
    os.close(terminal)
    os.dup2(reader, 0)
    os.execvp('cat', ['cat'])
os.dup2(terminal, 1)
os.dup2(terminal, 2)
os.execv(sys.argv[1], sys.argv[1:])";
    let mut host = Machine::new();
    host.wrapper = ["python3", "-c", AT_TERMINAL].map(Into::into).to_vec();
    let _server = host.serve(&host.on_loopback("cluster create"), "beanpole join beanpole-member-");
    host.wrapper.clear();
    assert!(host.log().contains(&recovery_key(&host)));
}

#[test]
fn a_secret_in_the_wrong_place_is_not_repeated_but_a_job_can_have_one() {
    let (member, _server) = Machine::created("");
    for text in [member.invite(&format!("{AGENT} {MEMBER}")), recovery_key(&member)] {
        for command in
            ["", "agent ", "login x ", "restore -b new --from ", "token revoke -b beanpole/member "]
        {
            let ended = member.run(&format!("{command}{text}"));
            let said = format!("{ended:?}{}", member.log());
            assert!(ended.code != Some(0) && !said.contains(secret_of(&text)), "{said}");
        }
        let id = &member.json(&format!("tube put mail {text} {MEMBER}"))["id"];
        assert!(member.output(&format!("tube job {id} {MEMBER}")).contains(&text));
    }
}
