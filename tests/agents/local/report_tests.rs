//! What an agent says about refusals, and about members that it cannot reach.

use super::host::{AppHost, line};
use crate::support::{Machine, PATIENCE, Relay, cluster_of, tube_command, wait_until};

#[test]
fn an_agent_logs_the_refusals_that_libraries_hide() {
    let cluster = cluster_of(1);
    let rule = tube_command(&cluster.data(0), &["set", "default", "max_jobs=1"]).output();
    assert!(rule.unwrap().status.success());
    let host = AppHost::before(&cluster, "");
    let mut client = host.holder(600);
    for (command, reply, logged) in [
        ("put 0 0 60 1\r\nx", "OUT_OF_MEMORY", "put refused: the tube has reached max_jobs"),
        ("release 9 0 0", "NOT_FOUND", "release refused: this client does not hold the job"),
        ("use a:b", "BAD_FORMAT", "invalid tube name"),
    ] {
        client.expect(command, reply);
        host.wait_for_log(logged);
    }
}

#[test]
fn an_agent_sends_its_own_refusals_to_a_member() {
    let cluster = cluster_of(1);
    let relay = Relay::until(cluster.address(0), b"note refused 1 1 job size\r\n");
    let host = AppHost::start(&format!("--members {}", relay.address));
    assert_eq!(host.client().put("0 0 60", &[b'x'; 70_000]).unwrap(), "JOB_TOO_BIG");
    wait_until("the note is sent", PATIENCE, || relay.is_shut());
}

#[test]
fn joining_names_the_client_ports_that_cannot_be_reached() {
    // The member announces a port on which nothing listens.
    let elsewhere = Machine::new();
    let closed = format!("127.0.0.1:{}", elsewhere.port);
    let member = Machine::with_variables(&[("BEANPOLE_CLUSTER_CLIENT_ADDRESS", &closed)]);
    let _server = member.create("");
    let flags = |name: &str| {
        format!("--foreground --join {}", member.invite(&format!("--agent {name} --allow put=*")))
    };
    let host = AppHost::start(&flags("first"));
    let warning = format!("cannot reach any member ({closed})");
    let told = host.machine.run(&line(&host.machine, &flags("second")));
    assert!(told.code == Some(0) && told.stderr.contains(&warning), "{told:?}");
    host.wait_for_log(&warning);
}
