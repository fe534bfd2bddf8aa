//! Tokens: who is let in, from where, and until when.

use std::fs;
use std::time::Duration;

use rustix::process::Signal;

use super::Tokens;
use crate::support::{
    Agent, Cluster, ClusterOptions, PATIENCE, Server, ServerOptions, Target, Transport,
    cluster_options, now, wait_for_log,
};

#[test]
fn a_wrong_token_is_answered_slowly_and_a_stranger_has_the_rights_of_anonymous() {
    let tokens = Tokens::new(&[("p", &["put=a"])]);
    let mut file = fs::read_to_string(tokens.path()).expect("it was written");
    let mut server = tokens.server();
    for command in ["stats", "list-tubes", "use default", "reserve", "peek 1"] {
        let reply = server.connect().ask(command).expect("a reply");
        assert!(["UNKNOWN_COMMAND", "NOT_FOUND"].contains(&reply.as_str()), "{command}: {reply}");
    }
    let begun = now();
    let mut guesser = server.connect();
    assert_eq!(guesser.ask("auth p 0123").expect("a reply"), "DENIED");
    assert!(now().duration_since(begun) >= Duration::from_millis(500));
    assert!(guesser.is_closed_within(PATIENCE));
    // Only the first line can say who it is.
    let mut late = server.connect();
    late.ask("list-tubes").expect("a reply");
    assert_eq!(late.ask(tokens.line("p")).expect("a reply"), "UNKNOWN_COMMAND");

    file.push_str("anonymous: look=*\n");
    fs::write(tokens.path(), file).expect("it can be written");
    server.signal(Signal::HUP).expect("it runs");
    wait_for_log(|| server.log(), "reloaded the tokens and permissions");
    assert!(
        late.ask("stats").expect("a reply").starts_with("OK "),
        "it holds for open connections"
    );
}

#[test]
fn a_unix_socket_stands_for_a_name_and_no_tokens_mean_no_limits() {
    let tokens = Tokens::new(&[]);
    fs::write(tokens.path(), "local: unix put=*\n").expect("it can be written");
    let flags = vec![format!("--tokens={}", tokens.path().display())];
    let options = ServerOptions { flags, transport: Transport::Unix, ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let mut client = server.connect();
    assert_eq!(client.put("0 0 60", b"x").expect("a reply"), "INSERTED 1");
    assert_eq!(client.ask("reserve").expect("a reply"), "UNKNOWN_COMMAND");
    let mut server = Server::start(Target::Beanpole, ServerOptions::default());
    assert_eq!(server.connect().ask("auth p 0123").expect("a reply"), "UNKNOWN_COMMAND");
}

#[test]
fn sessions_keep_the_rights_of_their_agent_when_they_move() {
    let tokens = Tokens::new(&[("app", &["put=a", "work=a"])]);
    let flags = vec![format!("--tokens={}", tokens.path().display())];
    let options = ClusterOptions { has_tls: true, flags, ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("nothing special is asked for");
    let certificates = cluster.certificates();
    certificates.add(&["app"]).expect("it is new");
    let token = tokens.path().with_file_name("app.token");
    fs::write(&token, tokens.line("app").trim_start_matches("auth ")).expect("it can be written");
    let members: Vec<_> = (0..3).map(|member| cluster.tls_address(member)).collect();
    let mut flags = certificates.flags("app");
    flags.push(format!("--token-file={}", token.display()));
    let program = Target::Beanpole.program().expect("the tests have built it");
    let log = certificates.dir.join("agent.log");
    let agent = Agent::with_flags(&program, &members, &flags, &log).expect("it starts");
    let mut client = agent.client();
    assert_eq!(client.ask("use a").expect("a reply"), "USING a");
    assert_eq!(client.put("0 0 60", b"x").expect("a reply"), "INSERTED 1");
    assert_eq!(client.ask("watch a").expect("a reply"), "WATCHING 2");
    assert_eq!(client.ask("ignore default").expect("a reply"), "WATCHING 1");
    for _ in 0..2 {
        let leader = cluster.leader();
        cluster.kill(leader);
        assert_eq!(client.ask("use b").expect("a reply"), "UNKNOWN_COMMAND");
        assert_eq!(client.ask("kick 1").expect("a reply"), "UNKNOWN_COMMAND");
        assert_eq!(
            client.put("0 0 60", b"x").expect("a reply").split(' ').next(),
            Some("INSERTED")
        );
        let reserved = client.ask("reserve").expect("a reply");
        assert!(reserved.starts_with("RESERVED "), "{reserved}");
        cluster.restart(leader);
        cluster.wait_in_step();
    }
}
