//! The option `--shared-agent` and the key `shared_agent`, on loopback and without systemd.

use std::fs::{self, File};
use std::time::Duration;

use rustix::process::Signal;

use crate::support::{
    Client, MEMBER, Machine, PATIENCE, Process, run_to_end, wait_for_log, wait_until,
};

const SHARED: &str = "The shared agent ";

fn line(host: &Machine, rest: &str) -> String {
    format!("127.0.0.1:{} {rest}", host.port)
}

/// Runs `cluster create` or `join` until it has set up the agent.
fn start_member(host: &Machine, command: &str, rest: &str) -> Process {
    let mut command = host.command(&host.on_loopback(command));
    let member = host.spawn(command.args(["--shared-agent", &line(host, rest)]));
    wait_for_log(|| host.log(), SHARED);
    member
}

fn start_agent(host: &Machine, flags: &str) -> Process {
    let log = File::create(host.path("agent.log")).expect("the directory is writable");
    let agent = Process::logging(&mut host.command(&format!("agent {flags}")), log)
        .expect("it can be started");
    wait_for_log(|| agent_log(host), "connected to a member");
    agent
}

fn agent_log(host: &Machine) -> String {
    fs::read_to_string(host.path("agent.log")).expect("it was started")
}

fn client(host: &Machine) -> Client {
    Client::tcp(host.port).expect("the agent listens")
}

#[track_caller]
fn wait_for_reply(host: &Machine, command: &str, start: &str) {
    wait_until(start, PATIENCE, || client(host).ask(command).is_ok_and(|it| it.starts_with(start)));
}

/// The exit status and the output of a probe.
fn probe(host: &Machine, flags: &str) -> (Option<i32>, String) {
    let ended = host.run(&format!("health --agent 127.0.0.1:{} {flags}", host.port));
    (ended.code, ended.stdout)
}

#[test]
fn a_shared_agent_has_its_permissions_and_outlives_its_member() {
    let host = Machine::new();
    let member = start_member(&host, "cluster create", "from=127.0.0.0/8 put=mail work=mail");
    let _agent = start_agent(&host, "");
    let mut worker = client(&host);
    worker.expect("use sms", "UNKNOWN_COMMAND");
    worker.expect("use mail", "USING mail");
    worker.expect("watch mail", "WATCHING 2");
    worker.expect("put 0 0 600 1\r\nx", "INSERTED 1");
    worker.expect_prefix("reserve", "RESERVED 1");
    worker.expect_prefix("stats", "OK ");

    // A repetition changes the permissions, and keeps the token.
    drop(member);
    let _member = start_member(&host, "cluster create", "from=127.0.0.0/8 put=* work=mail");
    worker.expect("delete 1", "DELETED");
    wait_for_reply(&host, "use sms", "USING");
    assert_eq!(host.output(&format!("token list {MEMBER}")).matches("shared.").count(), 1);
}

#[test]
fn an_existing_member_gets_a_shared_agent_later() {
    let ((first, _first), host) = (Machine::created(""), Machine::new());
    let share = |line: &str| run_to_end(host.command("agent --shared").arg(line)).unwrap().stderr;
    let usual = line(&host, "from=127.0.0.1 put=*");
    assert!(share(&usual).contains("has no member"));
    let _member = host.join(&first, "");
    assert!(share(&format!("{usual} work=*")).contains(SHARED));
    assert!(share(&usual).contains("does not have: work=*"));
    assert!(share("192.0.2.1:11300 from=10.0.0.0/8 put=*").contains("cannot listen on 192.0.2.1"));
    let taken = format!("0.0.0.0:{} from=10.0.0.0/8 put=*", host.port + 90);
    assert!(share(&taken).contains("the member itself uses port"));
    let token = first.invite(&format!("--agent wider --allow manage=* {MEMBER}"));
    let refusal = host.run(&format!("agent --foreground --join {token}")).stderr;
    assert!(refusal.contains("this host has a shared agent"), "{refusal}");
    let _agent = start_agent(&host, "");
    client(&host).expect("put 0 0 60 1\r\nx", "INSERTED 1");
}

#[test]
fn a_reinstalled_host_takes_over_the_name_of_its_shared_agent() {
    let ((first, _first), host) = (Machine::created(""), Machine::new());
    let join = || format!("join {}", first.invite(MEMBER));
    let member = start_member(&host, &join(), "from=127.0.0.1 put=*");
    first.output(&format!("cluster remove 2 --force {MEMBER}"));
    drop(member);
    fs::remove_dir_all(host.path("beanpole")).unwrap();
    let _member = start_member(&host, &join(), "from=127.0.0.1 put=*");
    let _agent = start_agent(&host, "");
    client(&host).expect("put 0 0 60 1\r\nx", "INSERTED 1");
}

#[test]
fn a_client_outside_the_networks_gets_only_the_probe() {
    let host = Machine::new();
    let _member = start_member(&host, "cluster create", "from=10.0.0.0/24 put=* look=*");
    let _agent = start_agent(&host, "");
    client(&host).ask("put 0 0 60 1\r\nx").unwrap_err();
    wait_for_log(|| agent_log(&host), "refused a client outside the networks");
    assert_eq!(probe(&host, "--ready"), (Some(0), "serving\n".to_owned()));
    let mut smuggler = client(&host);
    smuggler.send(b"GET /readyz HTTP/1.1\r\n\r\nput 0 0 60 1\r\nx\r\n").unwrap();
    assert_eq!(smuggler.reply_line().unwrap(), "HTTP/1.1 200 OK");
    assert_eq!(host.json(&format!("cluster status {MEMBER}"))["jobs"], 0);
}

#[test]
fn nothing_is_opened_without_the_option_and_no_other_agent_is_replaced() {
    let (first, _first) = Machine::created("");
    Client::tcp(first.port).unwrap_err();
    assert!(!first.path("beanpole/agent").exists());

    let host = Machine::new();
    let token = first.invite(&format!("--agent app --allow put=* {MEMBER}"));
    drop(start_agent(&host, &format!("--listen 127.0.0.1:0 --foreground --join {token}")));
    let (files, mut join) = (host.files(), host.command(&host.joining(&first)));
    let ended =
        run_to_end(join.args(["--shared-agent", &line(&host, "from=127.0.0.1 put=*")])).unwrap();
    assert!(ended.stderr.contains("this host already has an agent"), "{ended:?}");
    assert_eq!(host.files(), files);
}

#[test]
fn the_probe_follows_an_outage_and_a_drain_and_only_idle_workers_are_sent_away() {
    let host = Machine::new();
    let member = start_member(&host, "cluster create", "from=127.0.0.1 put=* work=*");
    let mut agent = start_agent(&host, "--fail-after 1s");
    let expect_phase = |phase: &str, live: i32, ready: i32| {
        wait_until(phase, PATIENCE, || probe(&host, "") == (Some(live), format!("{phase}\n")));
        assert_eq!(probe(&host, "--ready").0, Some(ready), "{phase}");
    };
    let (mut holder, mut idle) = (client(&host), client(&host));
    holder.expect("put 0 0 600 1\r\nx", "INSERTED 1");
    holder.expect_prefix("reserve", "RESERVED 1");
    idle.expect("reserve-with-timeout 0", "TIMED_OUT");
    idle.send(b"reserve\r\n").unwrap();

    member.signal(Signal::STOP).unwrap();
    expect_phase("no-member", 0, 1);
    assert!(idle.is_closed_within(Duration::from_secs(10)));
    member.signal(Signal::CONT).unwrap();
    expect_phase("serving", 0, 0);

    agent.signal(Signal::TERM).unwrap();
    expect_phase("draining", 0, 1);
    holder.expect("delete 1", "DELETED");
    wait_until("ending", PATIENCE, || probe(&host, "") == (Some(1), "ending\n".to_owned()));
    assert!(agent.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
}

#[test]
fn one_line_of_a_declaration_is_enough_and_its_permissions_follow_the_file() {
    let host = Machine::new();
    let (secret, peer) = ("s".repeat(32), format!("127.0.0.1:{}", host.port + 90));
    let declare = |shared: &str| {
        let text = format!("peers = ['{peer}']\nsecret_file = 'secret'\n{shared}");
        fs::write(host.path("draft"), text).unwrap();
        fs::rename(host.path("draft"), host.path("cluster.toml")).unwrap();
    };
    let shared = |rest: &str| format!("shared_agent = '{}'", line(&host, rest));
    let member = format!("member --declaration cluster.toml --address {peer}");
    fs::write(host.path("secret"), &secret).unwrap();
    declare("");
    host.expect_harmless_refusal(
        "agent --declaration cluster.toml --foreground",
        "has no shared_agent",
    );
    declare(&shared("put=*"));
    host.expect_harmless_refusal(&format!("{member} --check-config"), "networks are missing");

    declare(&format!("shared_agent = '0.0.0.0:{} from=127.0.0.1 put=*'", host.port + 1));
    host.expect_harmless_refusal(
        &format!("{member} --check-config"),
        "the member itself uses port",
    );

    declare(&shared("from=127.0.0.1 put=mail"));
    let _member = host.start(&member, "ready, listening");
    drop(start_agent(&host, "--declaration cluster.toml --foreground"));
    for file in fs::read_dir(host.path("beanpole/agent")).unwrap() {
        assert!(!fs::read_to_string(file.unwrap().path()).unwrap().contains(&secret));
    }
    // This is how the unit starts it.
    let _agent = start_agent(&host, "");
    client(&host).expect("use sms", "UNKNOWN_COMMAND");
    declare(&shared("from=127.0.0.1 put=*"));
    wait_for_reply(&host, "put 0 0 60 1\r\nx", "INSERTED");
    declare(&format!("[tubes.mail]\n{}", shared("from=127.0.0.1 put=*")));
    wait_for_log(|| host.log(), "above all tables (its last valid contents stay in force)");
    client(&host).expect_prefix("put 0 0 60 1\r\nx", "INSERTED");
    declare("");
    wait_until("its access ends", PATIENCE, || probe(&host, "--ready").1 == "no-member\n");
}
