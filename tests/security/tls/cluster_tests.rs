//! A cluster whose members and agents speak TLS only, and one that moves there.

use std::fs;

use rustix::process::Signal;

use super::certificates;
use crate::support::{
    Agent, Cluster, ClusterOptions, Target, cluster_of, cluster_options, wait_for_log,
};

#[test]
fn an_agent_keeps_its_clients_while_a_member_of_a_cluster_with_tls_is_killed() {
    let options = ClusterOptions { has_tls: true, ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("nothing special is asked for");
    let program = Target::Beanpole.program().expect("the tests have built it");
    let agent = Agent::with_tls(&program, &cluster, "app").expect("it starts");
    let mut client = agent.client();
    assert_eq!(client.put("1 0 60", b"first").expect("a reply"), "INSERTED 1");
    assert_eq!(client.ask("reserve").expect("a reply"), "RESERVED 1 5\r\nfirst");
    let leader = cluster.leader();
    cluster.kill(leader);
    assert_eq!(client.ask("delete 1").expect("the session has moved"), "DELETED");
    cluster.restart(leader);
    // After a hangup, the agent and its connections are still there.
    agent.signal(Signal::HUP);
    assert_eq!(client.put("1 0 60", b"second").expect("a reply"), "INSERTED 2");
}

#[test]
#[ignore = "release: long"]
fn a_cluster_moves_to_tls_one_member_at_a_time() {
    let mut cluster = cluster_of(3);
    let dir = tempfile::tempdir().expect("a temporary directory");
    let holders: Vec<String> = (0..3)
        .map(|member| format!("member-{}={}", member + 1, cluster.address(member).ip()))
        .collect();
    let holders: Vec<&str> = holders.iter().map(String::as_str).collect();
    let certificates = certificates(&dir, &holders);
    let put = |cluster: &mut Cluster, member: usize| {
        let reply = cluster.client(member).put("1 0 60", b"job").expect("a reply");
        assert!(reply.starts_with("INSERTED "), "{reply}");
    };
    // First all get certificates, then all insist on them.
    for tls_only in [false, true] {
        for member in 0..3 {
            let file = cluster.data(member).with_file_name("config.toml");
            let text = fs::read_to_string(&file).expect("it was written");
            let files = certificates.settings(&format!("member-{}", member + 1)).into_iter();
            let files = files.map(|(key, path)| format!("{key} = {path:?}\n")).collect::<String>();
            let (_, old) = text.split_once("# own\n").unwrap_or(("", &text));
            let text = format!("{files}tls_only = {tls_only}\n# own\n{old}");
            fs::write(&file, text).expect("it can be written");
            cluster.kill(member);
            cluster.restart(member);
            cluster.wait_in_step();
            put(&mut cluster, member);
        }
    }
    // A process without a certificate stays outside.
    let stranger = cluster.newcomer();
    let leader = cluster.leader();
    let why = cluster.add(leader, stranger).expect_err("it has no certificate");
    assert!(why.contains("it does not use TLS"), "{why}");
    wait_for_log(|| cluster.log(leader), "it does not use TLS");
}
