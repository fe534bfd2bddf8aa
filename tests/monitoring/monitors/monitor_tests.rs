//! What a monitor serves, and what its credentials cannot do.

use std::net::TcpListener;

use beanpole_setup::Profile;
use beanpole_tls::Stream;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::scene::{Member, Served, addresses};
use crate::monitoring::metrics::{get, get_until, send};
use crate::support::{Client, Machine, PATIENCE, wait_for_log, wait_until};

#[test]
fn each_member_is_a_target_with_its_own_metrics_even_without_a_quorum() {
    let first = Member::first("");
    let mut second = first.invite("");
    let mut monitor = first.monitor();
    assert!(monitor.stdout().starts_with("scrape_configs:\n  - job_name: \"beanpole\"\n"));
    assert_eq!(monitor.instances(), addresses(&[&first, &second]));
    let series = |text: &str| -> Vec<String> {
        let types = text.lines().filter(|line| line.starts_with("# TYPE"));
        types.map(str::to_owned).collect()
    };
    for member in [&first, &second] {
        wait_until("the member's own page is served", PATIENCE, || {
            let (scraped, own) =
                (monitor.scrape(member), get(member.machine.port + 80, "/metrics"));
            let start = own.body.lines().find(|it| it.starts_with("beanpole_process_start"));
            scraped.body.contains("\nbeanpole_certificate_valid 1\n")
                && scraped.body.contains(start.expect("a process has started"))
                && series(&scraped.body) == series(&own.body)
        });
    }

    second.server.kill();
    let path = format!("/metrics?member={}", first.address());
    get_until(monitor.port, &path, |it| it.body.contains("\nbeanpole_serving 0\n"));
    let down = monitor.scrape(&second);
    assert!(down.status == 502 && down.body.contains("cannot connect"), "{down:?}");

    let alias = first.address().replace("127.0.0.1", "localhost");
    monitor
        .machine
        .output(&format!("point {},{alias} --profile beanpole/monitor", first.address()));
    monitor.process.signal(Signal::TERM).unwrap();
    assert!(monitor.process.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
    let again = Served::start(monitor.machine, "monitor --foreground --job queue");
    assert_eq!(again.port, monitor.port, "Prometheus was given this port");
    assert!(again.stdout().contains("\"queue-tubes\""));
    assert_eq!(again.instances(), addresses(&[&first, &second]));
    assert_eq!(again.scrape(&first).status, 200);
}

#[test]
fn a_member_that_restarts_without_a_quorum_is_scraped() {
    let mut first = Member::first("");
    let mut second = first.invite("");
    let monitor = first.monitor();
    first.server.kill();
    second.server.kill();
    let line = format!("--config {}", first.machine.data().join("config.toml").display());
    first.server = first.machine.start(&line, "metrics are at");
    let path = format!("/metrics?member={}", first.address());
    get_until(monitor.port, &path, |it| it.body.contains("\nbeanpole_serving 0\n"));
}

#[test]
fn tube_metrics_take_their_parameters_and_may_exceed_an_ordinary_message() {
    let member = Member::first("");
    let mut client = Client::unix(&member.machine.data().join("client.sock")).unwrap();
    for number in 0..100 {
        client.expect_prefix(&format!("watch {number:0200}"), "WATCHING");
    }
    client.ask("stats").unwrap();
    let monitor = member.monitor();
    let path = format!("/metrics/tubes?member={}", member.address().replace(':', "%3A"));
    let all = get_until(monitor.port, &path, |it| it.body.contains("099\""));
    assert!(all.body.len() > 200_000, "{}", all.body.len());
    let one = get(monitor.port, &format!("{path}&tube=%5Edefault"));
    assert!(one.body.contains("{tube=\"default\"}") && !one.body.contains("099\""), "{one:?}");
    assert_eq!(get(monitor.port, &format!("{path}&tube=(")).status, 400);
}

#[test]
fn a_monitor_dials_only_members_and_answers_only_local_names() {
    let member = Member::first("");
    let monitor = member.monitor();
    let stranger = TcpListener::bind("127.0.0.1:0").unwrap();
    stranger.set_nonblocking(true).unwrap();
    let path = format!("/metrics?member={}", stranger.local_addr().unwrap());
    assert_eq!(get(monitor.port, &path).status, 404);
    assert!(stranger.accept().is_err());
    assert_eq!(get(monitor.port, "/metrics").status, 400);
    let rebound = b"GET /targets HTTP/1.1\r\nHost: rebound.example\r\n\r\n";
    assert_eq!(send(monitor.port, rebound).status, 403);

    let (other, token) = (Machine::new(), member.machine.invite("--monitor other"));
    for (line, words) in [
        (format!("login {token}"), "use it with `beanpole monitor --join`"),
        (format!("monitor --join {token} --listen 0.0.0.0:0"), "expected a loopback address"),
        ("monitor --foreground".to_owned(), "cluster invite --monitor"),
    ] {
        let ended = other.run(&line);
        assert!(ended.code == Some(5) && ended.stderr.contains(words), "{ended:?}");
    }
}

#[tokio::test]
async fn a_monitors_credentials_read_no_job_and_end_with_their_revocation() {
    let member = Member::first("");
    member.machine.output("tube put default confidential");
    let monitor = member.monitor();
    for line in ["tube jobs default", "backup --to copy", "token list", "top --once"] {
        let ended = monitor.machine.run(&format!("{line} --profile beanpole/monitor"));
        assert!(ended.code != Some(0) && !ended.stdout.contains("confidential"), "{ended:?}");
    }
    let profile = Profile::open(monitor.machine.path("beanpole/monitor")).unwrap();
    let address = format!("127.0.0.1:{}", member.machine.port + 1);
    let mut stream = Stream::from(tokio::net::TcpStream::connect(&address).await.unwrap());
    profile.tls.dial(&mut stream, &address).await.unwrap();
    stream.write_all(&profile.credentials.line()).await.unwrap();
    let commands = b"peek 1\r\npeek-ready\r\nreserve-job 1\r\nreserve-with-timeout 0\r\nquit\r\n";
    stream.write_all(commands).await.unwrap();
    let mut replies = Vec::new();
    drop(tokio::time::timeout(PATIENCE, stream.read_to_end(&mut replies)).await);
    let refusals = "NOT_FOUND\r\nNOT_FOUND\r\nNOT_FOUND\r\nUNKNOWN_COMMAND\r\n";
    assert!(replies.ends_with(refusals.as_bytes()), "{}", String::from_utf8_lossy(&replies));

    assert_eq!(monitor.scrape(&member).status, 200);
    member.machine.output("token revoke prometheus");
    let refused = monitor.scrape(&member);
    assert!(refused.status == 502 && refused.body.contains("revoked"), "{refused:?}");
    wait_for_log(|| monitor.machine.log(), "cannot scrape");
}
