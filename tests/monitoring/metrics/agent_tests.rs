//! The port of an agent.

use std::fs::{self, File};
use std::process::Command;

use super::{get, get_until, port};
use crate::support::{Client, PATIENCE, Process, Target, cluster_of, free_port};

#[test]
fn an_agent_is_ready_while_it_reaches_a_member() {
    let mut cluster = cluster_of(1);
    let (member, listen) = (cluster.address(0), free_port());
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let log = scratch.path().join("log");
    let program = Target::Beanpole.program().expect("it was built");
    let mut command = Command::new(program);
    command.args(["agent", "--members", &member.to_string(), "--listen"]);
    command.arg(format!("127.0.0.1:{listen}")).env("BEANPOLE_METRICS", "0");
    // That of another program, as Kubernetes sets it.
    command.env("BEANPOLE_PORT", "tcp://10.0.0.1:11300");
    let file = File::create(&log).expect("the directory is writable");
    let mut agent = Process::logging(&mut command, file).expect("it starts");
    let read = || port(&fs::read_to_string(&log).unwrap_or_default());
    let port = agent.wait_for(PATIENCE, read).expect("the log names the port");

    get_until(port, "/readyz", |answer| answer.status == 200);
    let mut client = Client::to(([127, 0, 0, 1], listen).into()).expect("it listens");
    client.ask("list-tube-used").expect("the agent answers");
    let sessions = format!("beanpole_member_sessions{{member=\"{member}\"}}");
    let metrics = get_until(port, "/metrics", |metrics| metrics.value(&sessions) == Some(1.0));
    let reached = format!("beanpole_member_reached{{member=\"{member}\"}}");
    for (metric, value) in [
        ("beanpole_connections", 1.0),
        ("beanpole_connections_accepted_total", 1.0),
        ("beanpole_members_lost_total", 0.0),
        (&reached, 1.0),
    ] {
        assert_eq!(metrics.value(metric), Some(value), "{metric}: {}", metrics.body);
    }
    assert_eq!(get(port, "/metrics/tubes").status, 404);

    cluster.kill(0);
    let alone = get_until(port, "/readyz", |answer| answer.status == 503);
    assert!(alone.body.starts_with("no-member: "), "{}", alone.body);
    let metrics = get(port, "/metrics");
    assert_eq!(metrics.value("beanpole_members_lost_total"), Some(1.0), "{}", metrics.body);
    assert_eq!(metrics.value(&reached), Some(0.0));
}
