//! Health checks work in every configuration, and nothing else is opened for them.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;

use super::port_tests::server;
use super::{certificates, has};
use crate::monitoring::metrics::{get, port};
use crate::support::{
    Cluster, ClusterOptions, PATIENCE, Server, Target, cluster_options, left_out, run_to_end,
    wait_for_log,
};

#[test]
fn another_host_gets_only_health_checks_without_tls() {
    let flags = vec!["--console".to_owned()];
    let options = ClusterOptions { members: 1, flags, has_cables: true, ..cluster_options() };
    let options = ClusterOptions { has_tls: true, has_metrics: true, ..options };
    let cluster = match Cluster::start_with(options) {
        Ok(cluster) => cluster,
        Err(why) => return left_out(&format!("health checks from another host: {why}")),
    };
    let get = |path: &str| {
        let mut stream = TcpStream::connect(cluster.metrics_address(0)).expect("the port is open");
        stream.set_read_timeout(Some(PATIENCE)).expect("the time is not zero");
        write!(stream, "GET {path} HTTP/1.1\r\nHost: pod\r\n\r\n").expect("the port reads");
        let mut reply = String::new();
        stream.read_to_string(&mut reply).expect("a reply");
        reply
    };
    let live = get("/livez");
    assert!(live.starts_with("HTTP/1.1 200"), "{live}");
    wait_for_log(|| get("/readyz"), "HTTP/1.1 200");
    for path in ["/metrics", "/metrics/tubes", "/", "/livez/../metrics"] {
        let reply = get(path);
        assert!(
            reply.starts_with("HTTP/1.1 403") && reply.contains("HTTPS is required"),
            "{reply}"
        );
    }
}

#[test]
fn https_without_a_client_certificate_gets_only_health_checks() {
    if !has("curl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["m=127.0.0.1", "stolen"]);
    certificates.revoke("stolen").expect("it exists");
    let flags = ["--tls-verify-clients", "--metrics", "0", "--console"];
    let (server, _) = server(&certificates, "m", &flags);
    let port = port(&server.log()).expect("the log names the port");
    for (path, identity, status) in [
        ("/livez", "", "200"),
        ("/metrics", "", "403"),
        ("/", "", "403"),
        ("/metrics", "--cert m.pem --key m.key", "200"),
        ("/metrics", "--cert stolen.pem --key stolen.key", "000"),
    ] {
        let mut curl = Command::new("curl");
        curl.args("-s --noproxy * -o /dev/null -w %{http_code} --cacert authority.pem".split(' '));
        curl.args(identity.split_whitespace()).arg(format!("https://127.0.0.1:{port}{path}"));
        let ended = run_to_end(curl.current_dir(&certificates.dir)).expect("curl ends");
        assert_eq!(ended.stdout, status, "{path} {identity}");
    }
}

#[test]
fn tls_only_still_serves_plain_http_to_loopback() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--tls-only", "--tls-verify-clients", "--metrics", "0", "--console"];
    let (server, _) = server(&certificates(&dir, &["m=127.0.0.1"]), "m", &flags);
    let port = port(&server.log()).expect("the log names the port");
    for path in ["/livez", "/metrics", "/style.css"] {
        assert_eq!(get(port, path).status, 200, "{path}");
    }
}

#[test]
fn a_health_check_does_not_wait_for_idle_connections() {
    let server = Server::with_flags(Target::Beanpole, &["--metrics", "0"]);
    let port = port(&server.log()).expect("the log names the port");
    let connect = |index| {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("the port is open");
        if index % 2 == 0 {
            stream.write_all(b"GET /metrics HT").expect("the port reads");
        }
        stream
    };
    let idle: Vec<_> = (0..80).map(connect).collect();
    assert_eq!(get(port, "/livez").status, 200);
    // Had the check waited for a free slot, this connection would have timed out before it.
    let mut earlier = &idle[60];
    earlier.write_all(b"TP/1.1\r\nHost: localhost\r\n\r\n").expect("it is still open");
    let mut status = [0; 12];
    earlier.read_exact(&mut status).expect("it is still open");
    assert_eq!(&status, b"HTTP/1.1 200");
}
