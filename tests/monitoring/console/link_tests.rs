//! A server's console without a password, and the host names that the HTTP ports answer.

use std::process::Command;

use rustix::process::geteuid;

use super::{Visitor, guarded, link_in};
use crate::monitoring::metrics::{get, port, send};
use crate::support::{Agent, MEMBER, Machine, Server, Target, left_out, run_to_end, wait_for_log};

const FOREIGN: [&str; 3] = ["evil.example", "localhost.evil.example:80", "127.0.0.1.evil.example"];

fn status_for(port: u16, host: &str, path: &str) -> u16 {
    send(port, format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes()).status
}

#[test]
fn only_a_printed_link_logs_in_once_and_its_visitor_changes_nothing() {
    let (member, _server) = Machine::created("--console");
    member.output(&format!("tube put mail confidential {MEMBER}"));
    let port = member.port + 80;
    let replaced = member.output("console");
    let printed = member.output("console");
    let (_, link) = link_in(&printed);
    for path in ["/", "/job?id=1", "/log", "/login", "/login?secret=", link_in(&replaced).1] {
        let refused = get(port, path);
        assert_eq!(refused.status, 403, "{path}");
        assert!(refused.body.contains("`beanpole console`"), "{}", refused.body);
    }
    assert_eq!(status_for(port, FOREIGN[0], link), 403);

    let visitor = Visitor::by_link(&printed);
    assert_eq!(get(port, link).status, 403);
    let job = visitor.get("/job?id=1");
    assert!(job.body.contains("confidential") && job.body.contains("(read-only)"), "{job:?}");
    for header in [
        "content-security-policy: default-src 'none'; ",
        "frame-ancestors 'none'",
        "x-content-type-options: nosniff",
        "referrer-policy: same-origin",
        "cache-control: no-store",
    ] {
        assert!(job.head.contains(header), "{header}: {}", job.head);
    }
    for page in ["/act?do=delete&job=1", "/pause?tubes=*", "/put"] {
        assert_eq!(visitor.get(page).status, 403, "{page}");
    }
    for path in ["/act", "/put", "/pause", "/rules", "/retry", "/run", "/login"] {
        assert_eq!(visitor.post(path, "do=delete&job=1&tubes=*").status, 403, "{path}");
    }
    assert!(visitor.get("/job?id=1").body.contains("confidential"));
    let secret = link.rsplit('=').next().expect("it has one");
    assert!(!member.log().contains(secret), "{}", member.log());
}

#[test]
fn another_user_can_use_neither_the_link_nor_the_cookie_of_a_server() {
    if !geteuid().is_root() {
        return left_out("a server's console with another user: needs root");
    }
    let (mut member, _server) = Machine::created("--console");
    member.variables.push(("SUDO_UID".into(), "65532".into()));
    let printed = member.output("console");
    let (port, link) = link_in(&printed);
    let ask_as = |user: &str, path: &str, cookie: &str| {
        let script = r#"exec 3<>/dev/tcp/127.0.0.1/$0 && printf %s "$1" >&3 && cat <&3"#;
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}\r\n\r\n");
        let mut command = Command::new("setpriv");
        command.args(["--reuid", user, "bash", "-c", script, &port.to_string(), &request]);
        run_to_end(&mut command).expect("it ends").stdout
    };
    for path in ["/tubes", link] {
        assert!(ask_as("65533", path, "").starts_with("HTTP/1.1 403"), "{path}");
    }
    let admitted = ask_as("65532", link, "");
    let cookie = admitted.split("set-cookie: ").nth(1).and_then(|it| it.split(';').next());
    let cookie = cookie.expect("the link is still unused");
    assert!(ask_as("65532", "/tubes", cookie).starts_with("HTTP/1.1 200"));
    assert!(ask_as("65533", "/tubes", cookie).starts_with("HTTP/1.1 403"));
}

#[test]
fn a_server_without_a_console_names_the_flag() {
    let (member, _server) = Machine::created("");
    let ended = member.run("console");
    assert!(ended.code == Some(1) && ended.stderr.contains("with --console"), "{ended:?}");
}

#[test]
fn on_loopback_metrics_answer_no_foreign_name_and_health_checks_answer_all() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (_guarded, with_password) = guarded(dir.path());
    let server = Server::with_flags(Target::Beanpole, &["--metrics", "0"]);
    let (program, log) =
        (Target::Beanpole.program().expect("it was built"), dir.path().join("log"));
    let members = [server.address().parse().expect("it listens on TCP")];
    let flags = ["--metrics=0".to_owned()];
    let agent = Agent::with_flags(&program, &members, &flags, &log).expect("it starts");
    let logs = [server.log(), wait_for_log(|| agent.log(), "metrics are at")];
    let [plain, of_agent] = logs.map(|log| port(&log).expect("the log has the port"));
    for port in [plain, with_password, of_agent] {
        for host in FOREIGN {
            for (path, status) in [("/metrics", 403), ("/metrics/tubes", 403), ("/livez", 200)] {
                assert_eq!(status_for(port, host, path), status, "{host}{path}");
            }
        }
        for host in ["localhost:1", "127.0.0.1", "[::1]:1", "192.0.2.1:11380"] {
            assert_eq!(status_for(port, host, "/metrics"), 200, "{host}");
        }
        assert_eq!(send(port, b"GET /metrics HTTP/1.0\r\n\r\n").status, 200);
    }
    // A reverse proxy passes on its own name.
    assert_eq!(status_for(with_password, FOREIGN[0], "/tubes"), 303);
}
