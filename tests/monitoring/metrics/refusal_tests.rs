//! Every refusal is counted and logged with its cause.

use std::fs;
use std::process::Command;

use super::{get_until, port};
use crate::monitoring::console::Visitor;
use crate::support::{
    Agent, Server, ServerOptions, Target, cluster_command, run_to_end, tube_command, wait_for_log,
};

const PUT: &str = "put 0 0 60 1\r\nx";
const FULL: &str = "OUT_OF_MEMORY";

/// A command, its reply, and the cause if it is refused.
const STEPS: &[(&str, &str, &str)] = &[
    ("use mail", "USING mail", ""),
    ("key k", "KEYED", ""),
    (PUT, "INSERTED 1", ""),
    ("key k", "KEYED", ""),
    ("put 0 0 60 1\r\ny", "KEY_IN_USE", "key in use"),
    (PUT, "INSERTED 2", ""),
    (PUT, FULL, "max_jobs"),
    ("put 0 0 60 5\r\nlarge", "JOB_TOO_BIG", "job size"),
    ("reserve-job 1", "RESERVED 1 1\r\nx", ""),
    ("reserve-job 2", FULL, "max_reserved"),
    ("watch other", FULL, "tubes limit"),
    ("watch mail", "WATCHING 2", ""),
    ("watch other", FULL, "watches limit"),
    ("use default", "USING default", ""),
    (PUT, "INSERTED 3", ""),
    (PUT, "INSERTED 4", ""),
    ("reserve-job 3", "RESERVED 3 1\r\nx", ""),
    ("reserve-job 4", FULL, "held limit"),
    ("nonsense", "UNKNOWN_COMMAND", "malformed"),
];

fn succeed(command: &mut Command) -> String {
    let ended = run_to_end(command).expect("it ends");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.stdout
}

fn expect_one(port: u16, family: &str, reason: &str) {
    let metric = format!("beanpole_{family}_total{{reason=\"{reason}\"}}");
    get_until(port, "/metrics", |answer| answer.value(&metric) == Some(1.0));
}

#[test]
fn a_refusal_shows_in_the_log_the_metrics_top_and_the_console() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (data, tokens) = (dir.path().join("data"), dir.path().join("tokens"));
    fs::write(&tokens, "anonymous: put=* work=* look=*\n").expect("it is writable");
    let tokens = format!("--tokens={}", tokens.display());
    let flags = ["--metrics=127.0.0.1:0", "--console", "-z4", &tokens].map(str::to_owned).to_vec();
    let options = ServerOptions { data: Some(data.clone()), flags, ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    succeed(&mut tube_command(&data, &["set", "mail", "max_jobs=2", "max_reserved=1"]));
    succeed(&mut cluster_command(
        &data,
        &["limits", "--tubes=1", "--watches=1", "--held=2", "--sessions=1"],
    ));
    let mut client = server.connect();
    for (command, reply, _) in STEPS {
        assert_eq!(client.ask(command).expect("a reply"), *reply, "{command}");
    }
    assert_eq!(client.ask("kick 1").expect("a reply"), "UNKNOWN_COMMAND");
    assert_eq!(server.connect().ask(PUT).expect("a reply"), FULL);
    assert_eq!(server.connect().ask("auth nobody 00").expect("a reply"), "DENIED");

    let port = port(&server.log()).expect("the log has the port");
    for reason in ["max_jobs", "job size", "key in use", "sessions limit"] {
        expect_one(port, "puts_refused", reason);
    }
    for (_, _, reason) in STEPS.iter().filter(|(_, _, reason)| !reason.is_empty()) {
        expect_one(port, "refusals", reason);
        wait_for_log(|| server.log(), reason);
    }
    expect_one(port, "refusals", "permission");
    expect_one(port, "refusals", "authentication");
    let text = "the tube has reached max_jobs (tube mail): 1 in total";
    let mut console = Command::new(Target::Beanpole.program().expect("it was built"));
    let visitor = Visitor::by_link(&succeed(console.args(["console", "-b"]).arg(&data)));
    wait_for_log(|| visitor.get("/").body, text);
    let mut top = Command::new(Target::Beanpole.program().expect("it was built"));
    let shown = succeed(
        top.args(["top", &server.address(), "--once", "--every=1", "--data-dir"]).arg(data),
    );
    assert!(shown.contains(text), "{shown}");
}

#[test]
fn an_agent_reports_the_puts_that_never_reach_a_member() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let log = dir.path().join("log");
    let server = Server::with_flags(Target::Beanpole, &["-z4"]);
    let program = Target::Beanpole.program().expect("it was built");
    let members = [server.address().parse().expect("a TCP address")];
    let flags = ["--metrics=127.0.0.1:0".to_owned()];
    let agent = Agent::with_flags(&program, &members, &flags, &log).expect("it starts");
    assert_eq!(agent.client().put("0 0 60", b"large").expect("a reply"), "JOB_TOO_BIG");
    let log = wait_for_log(
        || fs::read_to_string(&log).unwrap_or_default(),
        "put refused: the body exceeds",
    );
    expect_one(port(&log).expect("the log has the port"), "refusals", "job size");
}
