//! The console on an operator's machine.

use std::process::Command;

use rustix::process::{Signal, geteuid};

use super::scene::Member;
use crate::monitoring::console::Form;
use crate::monitoring::metrics::{get, send};
use crate::support::{Machine, PATIENCE, left_out, run_to_end, wait_for_log, wait_until};

#[test]
fn a_link_logs_in_once_and_changes_carry_the_operators_name() {
    let member = Member::first("");
    member.machine.output("tube put mail confidential");
    let console = member.console("ann");
    let link = console.link();
    for path in ["/", "/job?id=1", "/login", "/login?secret=", "/login?secret=00"] {
        assert_eq!(get(console.port, path).status, 403, "{path}");
    }
    let rebound = format!("GET {link} HTTP/1.1\r\nHost: rebound.example\r\n\r\n");
    assert_eq!(send(console.port, rebound.as_bytes()).status, 403);

    let ann = console.log_in();
    assert_eq!(get(console.port, &link).status, 403);
    assert!(ann.get("/job?id=1").body.contains("confidential"));
    wait_until("the overview counts the job", PATIENCE, || {
        ann.get("/").body.contains("<span>Ready</span><strong>1</strong>")
    });
    for path in ["/tubes", "/failed", "/schedules", "/search", "/workers", "/members", "/put"] {
        assert_eq!(ann.get(path).status, 200, "{path}");
    }
    assert_eq!(ann.post("/pause", "tubes=mail&seconds=60").status, 303);
    let log = wait_for_log(|| member.machine.log(), "\"pause\"");
    assert!(log.lines().any(|it| it.contains("\"pause\"") && it.contains("ann at ")), "{log}");

    wait_until("another link is printed", PATIENCE, || console.link() != link);
    assert_eq!(console.log_in().get("/").status, 200);

    member.machine.output("token revoke ann");
    let refused = ann.get("/job?id=1").body;
    assert!(refused.contains("revoked") && !refused.contains("confidential"), "{refused}");
    let ended = console.machine.run("console");
    assert!(ended.code == Some(1) && ended.stderr.contains("revoked"), "{ended:?}");
    let ended = Machine::new().run("console");
    assert!(
        ended.code == Some(5) && ended.stderr.contains("beanpole cluster invite --admin"),
        "{ended:?}"
    );
}

#[test]
fn a_read_only_operator_sees_only_their_tubes_and_is_told_why_changes_fail() {
    let member = Member::first("");
    member.machine.output("tube put mail hello");
    member.machine.output("tube put payroll confidential");
    let console = member.console("bob --allow look=mail");
    let bob = console.log_in();
    let job = bob.get("/job?id=1").body;
    assert!(job.contains("hello") && job.contains("bob (read-only)"), "{job}");
    assert!(!job.contains("action=\"/act\""), "no action is offered: {job}");
    for path in ["/", "/tubes", "/failed", "/schedules", "/search", "/workers", "/members"] {
        let page = bob.get(path);
        assert!(page.status == 200 && !page.body.contains("payroll"), "{path}: {page:?}");
    }
    assert!(!bob.get("/job?id=2").body.contains("confidential"));
    for refused in [bob.get("/put"), bob.post("/pause", "tubes=mail&seconds=60")] {
        assert!(refused.status == 403 && refused.body.contains("bob is read-only"), "{refused:?}");
    }
}

#[test]
fn another_user_can_use_neither_the_link_nor_the_cookie() {
    if !geteuid().is_root() {
        return left_out("the console with another user: needs root");
    }
    let member = Member::first("");
    let console = member.console("ann");
    let ask_as = |user: &str, path: &str, cookie: &str| {
        let script = r#"exec 3<>/dev/tcp/127.0.0.1/$0 && printf %s "$1" >&3 && cat <&3"#;
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}\r\n\r\n");
        let mut command = Command::new("setpriv");
        command.args(["--reuid", user, "bash", "-c", script, &console.port.to_string(), &request]);
        run_to_end(&mut command).expect("it ends").stdout
    };
    let refused = ask_as("65533", &console.link(), "");
    assert!(refused.starts_with("HTTP/1.1 403"), "{refused}");
    let admitted = ask_as("0", &console.link(), "");
    let cookie = admitted.split("set-cookie: ").nth(1).and_then(|it| it.split(';').next());
    let cookie = cookie.expect("the link is still unused");
    assert!(ask_as("0", "/tubes", cookie).starts_with("HTTP/1.1 200"));
    assert!(ask_as("65533", "/tubes", cookie).starts_with("HTTP/1.1 403"));
}

#[test]
#[ignore = "release: long"]
fn a_bulk_move_goes_on_when_the_member_of_the_console_dies() {
    const JOBS: usize = 20_000;
    let first = Member::first("");
    let (second, third) = (first.invite(""), first.invite(""));
    let (console, agent) = (first.console("ann"), first.agent("app"));
    let (ann, mut client) = (console.log_in(), agent.connect());
    for _ in 0..JOBS / 1000 {
        client.send("put 0 0 60 1\r\nx\r\n".repeat(1000).as_bytes()).unwrap();
        (0..1000).for_each(|_| assert!(client.reply_line().unwrap().starts_with("INSERTED")));
    }
    let log = wait_for_log(|| console.machine.log(), "using the member at ");
    let mut members = [first, second, third];
    let used = members.iter_mut().max_by_key(|it| log.rfind(&it.address())).unwrap();
    let form = Form::of(&ann.get("/act?do=move&tube=default&to=later").body, "/act").to_string();
    let result = std::thread::scope(|scope| {
        let moving = scope.spawn(|| ann.result_of("/act", &form));
        while client.ask("stats-tube later").unwrap() == "NOT_FOUND" && !moving.is_finished() {}
        used.server.kill();
        moving.join().unwrap()
    });
    assert!(result.contains("Done: "), "{result}");
    let stats = client.ask("stats-tube later").unwrap();
    assert!(stats.contains(&format!("current-jobs-ready: {JOBS}\n")), "{stats}");
}

#[test]
fn a_session_continues_when_its_member_freezes_and_when_the_next_one_dies() {
    let first = Member::first("");
    let (second, third) = (first.invite(""), first.invite(""));
    first.machine.output("tube put mail hello");
    let console = first.console("ann");
    let ann = console.log_in();
    let mut members = [first, second, third];
    let addresses = members.each_ref().map(Member::address);
    let current = || {
        let log = wait_for_log(|| console.machine.log(), "using the member at ");
        (0..3).max_by_key(|it| log.rfind(&addresses[*it])).expect("there are three")
    };
    let works_without = |lost: usize| {
        wait_until("the console has moved on", PATIENCE, || {
            current() != lost && ann.post("/pause", "tubes=mail&seconds=60").status == 303
        });
        assert!(ann.get("/job?id=1").body.contains("hello"));
    };

    let frozen = current();
    members[frozen].server.signal(Signal::STOP).unwrap();
    works_without(frozen);
    members[frozen].server.signal(Signal::CONT).unwrap();
    let killed = current();
    members[killed].server.kill();
    works_without(killed);

    members.iter_mut().for_each(|member| member.server.kill());
    wait_until("the page says why it is empty", PATIENCE, || {
        let page = ann.get("/tubes");
        page.status == 503 && page.body.contains("The cluster is unreachable")
    });
}
