//! The port for metrics and health checks, as Prometheus, containers and people use it.

mod agent_tests;
mod collector_tests;
mod dashboard_tests;
mod faults;
mod faults_tests;
mod health_tests;
mod peer_tests;
mod prometheus;
mod refusal_tests;
mod rules_tests;
mod scrape_tests;
mod tubes_tests;

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::Duration;

pub(crate) use self::prometheus::Prometheus;
pub(crate) use self::rules_tests::intervals::promtool;
use crate::support::{Cluster, PATIENCE, now, wait_for_log};

/// An answer of the port.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Answer {
    /// The value of a metric, with its labels as they are in the text.
    pub(crate) fn value(&self, metric: &str) -> Option<f64> {
        let line = |line: &str| line.strip_prefix(metric)?.strip_prefix(' ')?.parse().ok();
        self.body.lines().find_map(line)
    }
}

/// The port for metrics of a server with this log.
pub(crate) fn port(log: &str) -> Option<u16> {
    let (_, rest) = log.split_once("metrics are at http")?;
    let (_, rest) = rest.split_once("://127.0.0.1:")?;
    rest.split_once('/')?.0.parse().ok()
}

/// The metrics port of a cluster member. Unlike a single server's start, a member's does not wait for its log.
pub(crate) fn member_port(cluster: &Cluster, member: usize) -> u16 {
    port(&wait_for_log(|| cluster.log(member), "metrics are at http")).expect("the line has a port")
}

/// Sends these bytes, and reads the answer to its end.
pub(crate) fn send(port: u16, request: &[u8]) -> Answer {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("the port is open");
    stream.set_read_timeout(Some(PATIENCE)).expect("the time is not zero");
    stream.write_all(request).expect("the port reads");
    let mut bytes = Vec::new();
    // After a request that was too long for it, the port may close with a reset.
    let ended = stream.read_to_end(&mut bytes);
    let text = String::from_utf8_lossy(&bytes);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{ended:?}: {text}"));
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.unwrap_or_else(|| panic!("no status: {head}"));
    Answer { status, head: head.to_owned(), body: body.to_owned() }
}

pub(crate) fn get(port: u16, path: &str) -> Answer {
    send(port, format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())
}

/// Asks until an answer is as wanted.
pub(crate) fn get_until(
    port: u16,
    path: &str,
    mut is_wanted: impl FnMut(&Answer) -> bool,
) -> Answer {
    let deadline = now() + PATIENCE;
    loop {
        let answer = get(port, path);
        if is_wanted(&answer) {
            return answer;
        }
        assert!(now() < deadline, "{answer:#?}");
        thread::sleep(Duration::from_millis(20));
    }
}
