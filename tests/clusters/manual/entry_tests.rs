//! Processes that do not belong to a cluster cannot join it, and each refusal is logged.

use std::io::Write;
use std::net::TcpStream;

use serde_json::json;

use crate::support::{Client, PATIENCE, cluster_of};

#[test]
fn a_process_with_another_secret_is_not_taken_in() {
    let mut cluster = cluster_of(1);
    let stranger = cluster.stranger();
    let reason = cluster.add(0, stranger).expect_err("it is refused");
    assert!(reason.contains("secret"), "{reason}");
    let view = cluster.status(0).unwrap_or_else(|why| panic!("{why}"));
    assert_eq!(view.members.len(), 1, "{view:?}");
    cluster.client(0).expect("list-tube-used", "USING default");
}

#[test]
fn a_member_of_another_cluster_is_not_taken_in() {
    let mut cluster = cluster_of(1);
    let other = cluster.newcomer();
    cluster.init(other).unwrap_or_else(|why| panic!("init: {why}"));
    cluster.wait_serving(other);
    let reason = cluster.add(0, other).expect_err("it is refused");
    assert!(reason.len() > 10, "{reason}");
    assert_ne!(cluster.log(other), "", "it says so");
    for member in [0, other] {
        let view = cluster.status(member).unwrap_or_else(|why| panic!("{why}"));
        assert_eq!(view.members.len(), 1, "{view:?}");
    }
}

#[test]
fn strangers_on_the_member_port_disturb_nobody() {
    let mut cluster = cluster_of(3);
    let mut address = cluster.address(0);
    address.set_port(11400);
    let mut strangers = Vec::new();
    for noise in [&b""[..], b"stats\r\n", b"bnpl", &[0xff; 4096]] {
        for _ in 0..50 {
            let mut stranger = TcpStream::connect(address).expect("the port is open");
            // The member may have closed the connection already.
            drop(stranger.write_all(noise));
            strangers.push(stranger);
        }
    }
    let mut client = cluster.client(1);
    let put = client.put("0 0 100", b"x").expect("the member serves");
    assert!(put.starts_with("INSERTED "), "{put}");
    let first = &mut Client::to(address).expect("the port is open");
    assert!(first.is_closed_within(PATIENCE), "a stranger is kept");
    cluster.wait_in_step();
}

#[test]
fn invalid_requests_are_refused() {
    let cluster = cluster_of(1);
    for request in [json!({"do": "nonsense"}), json!({}), json!("init"), json!({"do": "add"})] {
        assert!(cluster.change(0, &request).is_err(), "{request}");
    }
    cluster.client(0).expect("list-tube-used", "USING default");
}
