//! Members tell agents about the cluster, so that a large fleet need not poll.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::support::{Agent, Client, PATIENCE, Target, cluster_of, now};

const PING_FOR_VIEWS: &str = "ping 18446744073709551615";

/// An agent pings eight times per second if it is concerned, and every 2 s if it is idle in a large fleet.
const PINGS: u32 = 8;
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// The member's end of a trunk, which claims that there are 1,000.
struct CrowdedMember {
    lines: BufReader<TcpStream>,
    agent: Agent,
}

impl CrowdedMember {
    fn with_agent() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let program = Target::Beanpole.program().expect("the tests have built it");
        let agent = Agent::before(&program, &[listener.local_addr().expect("it is bound")])
            .expect("it starts");
        let (stream, _) = listener.accept().expect("the agent connects");
        stream.set_read_timeout(Some(PATIENCE)).expect("it is a socket");
        let mut member = Self { lines: BufReader::new(stream), agent };
        assert!(member.line().starts_with("trunk "));
        member.send("TRUNK 1 1 65535\r\noffer 16\r\n0 0 0 -\r\nnotes\r\n");
        member.pong();
        member
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.lines.read_line(&mut line).expect("the agent keeps its trunk alive");
        line
    }

    fn send(&mut self, text: &str) {
        self.lines.get_mut().write_all(text.as_bytes()).expect("the agent reads");
    }

    fn view(&mut self, state: &str) {
        let payload = format!("1 1000\r\n1 {state} -\r\n");
        self.send(&format!("view {}\r\n{payload}", payload.len()));
    }

    /// Answers the next ping.
    fn pong(&mut self) {
        let ping = std::iter::repeat_with(|| self.line())
            .find(|it| it.is_empty() || it.starts_with("ping "));
        let ping = ping.filter(|it| !it.is_empty()).expect("the agent stays connected");
        if ping.trim_end() == PING_FOR_VIEWS {
            self.view("up");
        }
        self.send(&ping.replace("ping", "pong"));
    }

    fn time_of_pings(&mut self, count: u32) -> Duration {
        let began = now();
        (0..count).for_each(|_| self.pong());
        now() - began
    }
}

#[test]
fn an_idle_agent_of_a_large_fleet_pings_rarely_until_its_member_is_reported_down() {
    let mut member = CrowdedMember::with_agent();
    let idle = member.time_of_pings(2);
    assert!(idle > IDLE_INTERVAL * 3 / 4, "two pings within {idle:?}");
    member.view("down");
    let concerned = member.time_of_pings(PINGS);
    assert!(concerned < IDLE_INTERVAL * PINGS / 2, "{concerned:?}");
}

#[test]
fn an_agent_of_a_large_fleet_pings_often_while_it_awaits_a_reply() {
    let mut member = CrowdedMember::with_agent();
    let mut client = member.agent.client();
    client.send(b"put 0 0 60 1\r\nx\r\n").expect("the agent reads");
    let busy = member.time_of_pings(PINGS);
    assert!(busy < IDLE_INTERVAL * PINGS / 2, "{busy:?}");
}

#[test]
fn an_idle_agent_of_a_large_fleet_neither_floods_a_silent_member_nor_leaves_it_soon() {
    let mut member = CrowdedMember::with_agent();
    // This one completes the greeting.
    member.pong();
    let began = now();
    let lines = std::iter::repeat_with(|| member.line()).take_while(|it| !it.is_empty());
    let pings = lines.take(100).count();
    let kept = now() - began;
    assert!(kept > IDLE_INTERVAL * 3 && pings < 20, "{pings} pings in {kept:?}");
}

/// The lines of the next view.
fn next_view(trunk: &mut Client) -> Vec<String> {
    let head = trunk.reply_line().expect("a view comes");
    let bytes = head.strip_prefix("view ").and_then(|it| it.parse().ok());
    let bytes = bytes.unwrap_or_else(|| panic!("{head}"));
    assert!(trunk.receive_at_least(bytes, PATIENCE));
    String::from_utf8_lossy(&trunk.take(bytes)).lines().map(str::to_owned).collect()
}

#[test]
fn a_trunk_that_asks_is_told_when_another_member_fails() {
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let gone = (leader + 1) % 3;
    let down = format!("{} down -", cluster.id(gone));
    let [mut asking, mut other] = [(); 2].map(|()| cluster.client(leader));
    for trunk in [&mut other, &mut asking] {
        trunk.expect_prefix("trunk 2", "TRUNK 1 ");
    }
    asking.send(format!("{PING_FOR_VIEWS}\r\n").as_bytes()).expect("the member reads");
    let view = next_view(&mut asking);
    assert!(view[0].ends_with(" 2") && view.len() == 4, "two trunks and three members: {view:?}");
    assert!(asking.reply_line().expect("a pong comes").starts_with("pong "));
    cluster.kill(gone);
    while !next_view(&mut asking).contains(&down) {}
    assert!(other.is_silent_for(Duration::from_millis(50)), "it has not asked for views");
}
