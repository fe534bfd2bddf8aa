//! The port for clients with TLS, and that for metrics, of a single server.

use std::process::Command;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::{certificates, has, openssl};
use crate::support::{
    Agent, Certificates, Client, PATIENCE, Server, ServerOptions, Target, now, wait_for_log,
};

/// A server with TLS. Returns its address for that.
pub(super) fn server(certificates: &Certificates, name: &str, more: &[&str]) -> (Server, String) {
    let mut flags = certificates.flags(name);
    flags.extend(["--tls-listen", "127.0.0.1:0"].map(str::to_owned));
    flags.extend(more.iter().map(|flag| (*flag).to_owned()));
    let server = Server::start(Target::Beanpole, ServerOptions { flags, ..Default::default() });
    let log = wait_for_log(|| server.log(), "ready, listening");
    let (_, rest) = log.split_once("and 127.0.0.1:").expect("it names the second port");
    let port = rest.split_once(" with TLS").expect("it says what is special about it").0;
    (server, format!("127.0.0.1:{port}"))
}

#[test]
fn a_client_with_tls_is_served_like_others() {
    if !has("openssl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["queue=127.0.0.1"]);
    let (mut server, address) = server(&certificates, "queue", &["-z", "1000000"]);
    let long = "x".repeat(300_000);
    let commands = format!("put 1 0 60 {}\r\n{long}\r\nreserve\r\ndelete 1\r\n", long.len());
    let (replies, said) = openssl(&address, &certificates, None, &commands);
    let expected = format!("INSERTED 1\r\nRESERVED 1 {}\r\n{long}\r\nDELETED\r\n", long.len());
    assert!(replies == expected, "{} bytes, {said}", replies.len());
    assert_eq!(server.connect().put("1 0 60", b"plain").expect("a reply"), "INSERTED 2");
    // In the clear, that port says nothing.
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    let mut stranger = Client::tcp(port.expect("a port")).expect("it listens");
    stranger.send(b"stats\r\n").expect("it reads");
    assert!(stranger.receive(PATIENCE));
    let alert = stranger.take(7);
    assert_eq!(alert[0], 21, "an alert of TLS: {alert:?}");
    assert!(stranger.is_closed_within(PATIENCE));
}

#[test]
fn clients_without_a_good_certificate_are_refused_with_the_reason_in_the_log() {
    if !has("openssl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["queue=127.0.0.1", "app", "stolen"]);
    let more = ["--tls-verify-clients", "--tls-only", "--metrics", "127.0.0.1:0"];
    let (server, address) = server(&certificates, "queue", &more);
    let ask = |holder| openssl(&address, &certificates, holder, "list-tubes\r\n").0;
    assert_eq!(ask(Some("app")), "OK 14\r\n---\n- default\n\r\n");
    assert_eq!(ask(None), "");
    wait_for_log(|| server.log(), "the peer sent no client certificate");

    assert_ne!(ask(Some("stolen")), "");
    certificates.revoke("stolen").expect("it is there");
    server.signal(Signal::HUP).expect("it runs");
    wait_for_log(|| server.log(), "reloaded the certificates");
    // The log line is rate-limited, so the client retries until it appears.
    let retry = || {
        assert_eq!(ask(Some("stolen")), "");
        server.log()
    };
    wait_for_log(retry, "the peer's certificate is revoked");
    assert_ne!(ask(Some("app")), "");
}

#[test]
fn metrics_are_read_with_https_and_health_without_by_this_machine() {
    if !has("curl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["queue=127.0.0.1"]);
    let (server, _) = server(&certificates, "queue", &["--tls-only", "--metrics", "127.0.0.1:0"]);
    let log = server.log();
    let (_, rest) = log.split_once("metrics are at https://").expect("it names them");
    let address = rest.split_once('/').expect("it is a URL").0;
    let authority = certificates.dir.join("authority.pem");
    let get = |scheme: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--cacert"]).arg(&authority).arg(format!("{scheme}://{address}/metrics"));
        let output = curl.output().expect("curl is installed");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let wanted = "\nbeanpole_certificate_remaining_seconds 31";
    let deadline = now() + PATIENCE;
    while !get("https").contains(wanted) {
        assert!(now() < deadline, "{}", get("https"));
        thread::sleep(Duration::from_millis(100));
    }
    assert!(get("http").contains(wanted));
}

#[test]
fn an_agent_at_the_wrong_kind_of_port_logs_the_cause() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["queue=127.0.0.1"]);
    let (_server, tls_port) = server(&certificates, "queue", &[]);
    // Like a plaintext port that waits for the end of a line.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let program = Target::Beanpole.program().expect("it was built");
    for (member, flags, cause) in [
        (tls_port.parse().expect("an address"), Vec::new(), "this port requires TLS"),
        (silent.local_addr().expect("it is bound"), certificates.flags("queue"), "tls_listen"),
    ] {
        let log = dir.path().join("agent.log");
        let _agent = Agent::with_flags(&program, &[member], &flags, &log).expect("it starts");
        wait_for_log(|| std::fs::read_to_string(&log).expect("it exists"), cause);
    }
}

#[test]
fn a_hangup_ends_nothing() {
    let mut server = Server::start(Target::Beanpole, ServerOptions::default());
    server.signal(Signal::HUP).expect("it runs");
    assert_eq!(server.connect().put("1 0 60", b"x").expect("a reply"), "INSERTED 1");
}
