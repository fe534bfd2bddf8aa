//! `/livez` and `/readyz`, and `beanpole health`.

use std::net::TcpListener;

use rustix::process::Signal;

use super::{get, get_until, member_port, port};
use crate::support::{
    Client, Cluster, ClusterOptions, Ended, MEMBER, Machine, PATIENCE, Server, Target, cluster_of,
    cluster_options, free_port, run_to_end, wait_for_log,
};

fn health(arguments: &[&str]) -> Ended {
    let host = Machine::new();
    let mut command = host.command("health");
    command.args(arguments).env_remove("BEANPOLE_METRICS");
    run_to_end(&mut command).expect("it ends")
}

#[test]
fn health_says_by_its_exit_status_whether_a_server_is_well() {
    let server = Server::with_flags(Target::Beanpole, &["--metrics", "0"]);
    let port = port(&server.log()).expect("the log names the port");
    get_until(port, "/readyz", |answer| answer.status == 200);
    for arguments in [&["--ready"][..], &[]] {
        let address = port.to_string();
        let ended = health(&[&["--metrics", &address], arguments].concat());
        assert_eq!((ended.code, ended.stdout.as_str()), (Some(0), "serving\n"), "{}", ended.stderr);
    }
    let nowhere = health(&["--ready"]);
    assert_eq!(nowhere.code, Some(5));
    assert!(nowhere.stderr.contains("BEANPOLE_METRICS"), "{}", nowhere.stderr);
    let free = free_port().to_string();
    let nobody = health(&["--metrics", &free]);
    assert_eq!(nobody.code, Some(69));
    assert!(nobody.stderr.contains(&format!("127.0.0.1:{free}")), "{}", nobody.stderr);
}

#[test]
fn a_process_that_waits_and_a_member_without_a_majority_are_alive_but_not_ready() {
    let flags = ["--metrics", "0"].map(str::to_owned).to_vec();
    let options = ClusterOptions { members: 2, flags, ..cluster_options() };
    let mut cluster = Cluster::waiting(options).expect("nothing special is asked for");
    let port = member_port(&cluster, 0);
    let waiting = get_until(port, "/readyz", |answer| answer.body.starts_with("waiting"));
    assert_eq!((waiting.status, get(port, "/livez").status), (503, 200));
    let ended = health(&["--ready", "--metrics", &port.to_string()]);
    assert_eq!((ended.code, ended.stdout), (Some(1), waiting.body));

    let data = cluster.data(0).display().to_string();
    assert_eq!(health(&["-b", &data]).code, Some(1));

    cluster.init(0).expect("it waits for that");
    cluster.wait_serving(0);
    cluster.add(0, 1).expect("the other one waits");
    get_until(port, "/readyz", |answer| answer.status == 200);
    assert_eq!(health(&["-b", &data]).code, Some(0));
    cluster.kill(1);
    let alone = get_until(port, "/readyz", |answer| answer.status == 503);
    assert!(alone.body.starts_with("no-majority"), "{}", alone.body);
    assert_eq!(get(port, "/livez").status, 200);
    assert_eq!(get(port, "/metrics").value("beanpole_serving"), Some(0.0));
    let ended = health(&["-b", &data]);
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(1), "no-majority\n"));
    assert_eq!(health(&["--metrics", &port.to_string()]).code, Some(0), "a restart would not help");
}

#[test]
fn a_member_is_not_serving_while_another_process_has_its_port() {
    let mut cluster = cluster_of(2);
    cluster.kill(1);
    cluster.wait_for("its port to refuse", PATIENCE, |it| it.refuses(0));
    let rival = TcpListener::bind(cluster.address(0)).unwrap();
    cluster.spawn(1);
    wait_for_log(|| cluster.log(0), "cannot bind the client address");
    let phase = cluster.status(0).unwrap().phase;
    drop(rival);
    assert_ne!(phase, "serving");
    cluster.wait_serving(0);
}

#[test]
fn a_server_that_waits_for_a_client_to_read_its_last_replies_is_ending() {
    let (member, server) = Machine::created("");
    let mut client = Client::unix(&member.data().join("client.sock")).unwrap();
    assert_eq!(client.put("0 0 60", &[b'x'; 60_000]).unwrap(), "INSERTED 1");
    client.send(&b"peek 1\r\n".repeat(200)).unwrap();
    assert!(client.reply_line().unwrap().starts_with("FOUND 1"));
    server.signal(Signal::TERM).unwrap();
    wait_for_log(|| member.log(), "shutting down");
    let ended = member.run(&format!("health --ready {MEMBER}"));
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(1), "ending\n"), "{ended:?}");
}
