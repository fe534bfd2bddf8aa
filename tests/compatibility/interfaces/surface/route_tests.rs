//! The routes of the HTTP ports of servers and agents.

use std::fs;

use super::{Surface, compare, work};
use crate::monitoring::console::{Visitor, guarded};
use crate::monitoring::metrics::{self, get, get_until};
use crate::support::{Agent, Server, Target, wait_for_log};

const PAGES: &str = "/metrics /metrics/tubes /metrics/tubes?tube=a&group=b /readyz /livez / /login /tubes \
    /tube?name=mail /job?id=1 /search /workers /members /log /pause?tubes=mail /put?tube=mail /missing \
    /failed /schedules /act /change /style.css /script.js /icon.svg";

/// `/logout` is last, because it ends the session.
const FORMS: [&str; 8] = ["/act", "/stop", "/pause", "/put", "/rules", "/retry", "/run", "/logout"];

#[test]
fn released_routes_answer_with_the_same_status() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (mut server, port) = guarded(scratch.path());
    let _worker = work(server.connect());
    get_until(port, "/readyz", |answer| answer.status == 200);
    let visitor = Visitor::new(port);
    let mut surface = Surface::new();
    for page in PAGES.split_whitespace() {
        surface.insert(format!("GET {page} anonymous: {}", get(port, page).status));
        surface.insert(format!("GET {page} logged in: {}", visitor.get(page).status));
    }
    for form in FORMS {
        surface.insert(format!("POST {form} empty: {}", visitor.post(form, "").status));
    }
    describe_agent(&server, &mut surface);
    compare("routes", &surface);
}

fn describe_agent(server: &Server, surface: &mut Surface) {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (program, log) =
        (Target::Beanpole.program().expect("it was built"), scratch.path().join("log"));
    let members = [server.address().parse().expect("it listens on TCP")];
    let flags = ["--metrics", "0"].map(str::to_owned);
    let _agent = Agent::with_flags(&program, &members, &flags, &log).expect("the agent starts");
    let log = wait_for_log(|| fs::read_to_string(&log).unwrap_or_default(), "metrics are at");
    let port = metrics::port(&log).expect("a port");
    get_until(port, "/readyz", |answer| answer.status == 200);
    for page in ["/metrics", "/readyz", "/livez"] {
        surface.insert(format!("GET {page} at an agent: {}", get(port, page).status));
    }
}
