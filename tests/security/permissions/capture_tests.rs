//! What somebody sees who reads along between an agent and the members.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use super::Tokens;
use crate::support::{
    Agent, Cluster, ClusterOptions, PATIENCE, Target, cluster_options, left_out, now,
};

#[test]
fn a_capture_holds_no_body_tube_or_token() {
    let tokens = Tokens::new(&[("app", &["put=*", "work=*"])]);
    let flags = vec![format!("--tokens={}", tokens.path().display())];
    let options = ClusterOptions { has_tls: true, flags, ..cluster_options() };
    let cluster = Cluster::start_with(options).expect("nothing special is asked for");
    let certificates = cluster.certificates();
    certificates.add(&["app"]).expect("it is new");
    let credentials = tokens.line("app").trim_start_matches("auth ");
    let token = tokens.path().with_file_name("app.token");
    fs::write(&token, credentials).expect("it can be written");
    let members: Vec<_> = (0..3).map(|member| cluster.tls_address(member)).collect();
    let mut flags = certificates.flags("app");
    flags.push(format!("--token-file={}", token.display()));
    let program = Target::Beanpole.program().expect("the tests have built it");
    let log = certificates.dir.join("agent.log");

    let [capture, said] = ["capture", "said"].map(|name| tokens.path().with_file_name(name));
    let create = |path| File::create(path).expect("it can be written");
    let mut tcpdump = Command::new("tcpdump");
    // Without 127.0.0.1, where the program and its agent talk in the clear.
    let hosts: Vec<_> = members.iter().map(|member| format!("host {}", member.ip())).collect();
    tcpdump.args(["-i", "lo", "-U", "-w", "-", &hosts.join(" or ")]);
    tcpdump.stdin(Stdio::null()).stdout(create(&capture)).stderr(create(&said));
    let Ok(mut tcpdump) = tcpdump.spawn() else {
        return left_out("a capture: tcpdump is not installed");
    };
    let deadline = now() + PATIENCE;
    while !fs::read_to_string(&said).expect("it is text").contains("listening on") {
        if tcpdump.try_wait().expect("it is ours").is_some() {
            return left_out("a capture: tcpdump may not read along");
        }
        assert!(now() < deadline, "tcpdump does not begin");
        thread::sleep(Duration::from_millis(20));
    }

    let agent = Agent::with_flags(&program, &members, &flags, &log).expect("it starts");
    let body = "a-secret-body ".repeat(4000);
    let mut client = agent.client();
    assert_eq!(client.ask("use a-secret-tube").expect("a reply"), "USING a-secret-tube");
    assert_eq!(client.put("0 0 60", body.as_bytes()).expect("a reply"), "INSERTED 1");
    assert_eq!(client.ask("watch a-secret-tube").expect("a reply"), "WATCHING 2");
    assert!(client.ask("reserve").expect("a reply").ends_with(&body));

    // The body went to the leader, from there to a follower at least, and back.
    let read = || fs::read(&capture).expect("it is there");
    while read().len() < 3 * body.len() {
        assert!(now() < deadline, "{} bytes are captured", read().len());
        thread::sleep(Duration::from_millis(20));
    }
    tcpdump.kill().expect("it is ours");
    tcpdump.wait().expect("it is ours");
    let (_, secret) = credentials.trim().split_once(' ').expect("a name and a token");
    let captured = read();
    for word in ["a-secret-body", "a-secret-tube", secret] {
        let is_there = captured.windows(word.len()).any(|bytes| bytes == word.as_bytes());
        assert!(!is_there, "{word} is in the capture");
    }
}
