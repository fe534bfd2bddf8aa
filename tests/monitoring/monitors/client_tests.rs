//! The list of agents, operators and monitors, and the workers behind an agent.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::Value;

use super::scene::Member;
use crate::support::{Machine, PATIENCE, wait_until};

fn client(machine: &Machine, name: &str) -> Value {
    let page = machine.json("cluster clients");
    let named = Vec::from_iter(
        page["clients"].as_array().expect("a list").iter().filter(|it| it["name"] == name),
    );
    assert!(named.len() <= 1, "{page}");
    named.first().map_or(Value::Null, |it| Value::clone(it))
}

#[test]
fn every_member_lists_all_clients_and_tokens_say_whether_they_are_in_use() {
    let first = Member::first("--certificate-life 1h");
    let others = [first.invite(""), first.invite("")];
    let (agent, mut gone, monitor) = (first.agent("app"), first.agent("gone"), first.monitor());
    let (ann, bob) =
        (first.machine.log_in("--admin ann"), first.machine.log_in("--admin bob --read-only"));
    ann.output("token new spare --allow put=mail");
    assert_eq!(monitor.scrape(&first).status, 200);
    let mut connections = [agent.connect(), agent.connect(), gone.connect()];
    connections.iter_mut().for_each(|it| it.expect("reserve-with-timeout 0", "TIMED_OUT"));
    gone.process.kill();

    let member = &others[1].machine;
    wait_until("the connections are counted", PATIENCE, || {
        client(member, "gone")["connections"] == 0 && client(member, "app")["sessions"] == 2
    });
    for (name, kind) in
        [("app", "agent"), ("gone", "agent"), ("ann", "operator"), ("prometheus", "monitor")]
    {
        let found = client(member, name);
        assert!(
            found["kind"] == kind
                && found["version"] == env!("CARGO_PKG_VERSION")
                && found["address"] == "127.0.0.1",
            "{found}"
        );
        assert!(
            found["certificate_seconds_left"]
                .as_u64()
                .is_some_and(|it| (3000..=3600).contains(&it)),
            "{found}"
        );
    }
    assert_eq!(client(member, "spare")["allow"], "put=mail");
    assert!(bob.run("cluster clients").stdout.contains("permission denied"));

    let list = ann.output("token list");
    for (name, listed, revoked) in [
        ("app", "connected", "was in use at 127.0.0.1"),
        ("gone", " ago", "was last used"),
        ("spare", "not seen", "was not used"),
    ] {
        assert!(list.lines().any(|line| line.starts_with(name) && line.contains(listed)), "{list}");
        let output = ann.output(&format!("token revoke {name}"));
        assert!(output.contains(revoked), "{output}");
        wait_until("it is no longer listed", PATIENCE, || client(member, name).is_null());
    }
}

#[test]
fn workers_behind_an_agent_keep_their_own_ports_through_a_failover() {
    let mut first = Member::first("");
    let (others, agent) = ([first.invite(""), first.invite("")], first.agent("app"));
    let workers =
        [(); 2].map(|()| TcpStream::connect(("127.0.0.1", agent.port)).expect("it listens"));
    for _ in 0..2 {
        for mut worker in &workers {
            worker.set_read_timeout(Some(PATIENCE)).expect("it is open");
            worker.write_all(b"put 0 0 600 1\r\nx\r\nreserve\r\n").expect("it is served");
            assert_eq!(
                BufReader::new(worker).lines().nth(2).expect("a reply").expect("in time"),
                "x"
            );
        }
        wait_until("both are listed", PATIENCE, || {
            let page = others[0].machine.json("tube workers");
            workers.iter().enumerate().all(|(at, worker)| {
                let (listed, address) =
                    (&page["workers"][at], worker.local_addr().expect("it is bound"));
                listed["name"].to_string().contains(&format!("from {address}"))
                    && listed["held_for"].as_u64() > Some(0)
            })
        });
        first.server.kill();
    }
}
