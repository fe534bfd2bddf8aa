//! Producers while no member serves.

use std::thread::sleep;
use std::time::Duration;

use super::host::{AppHost, line};
use crate::support::{Client, Cluster, Machine, PATIENCE, cluster_of, now, wait_until};

const PUT: &str = "put 0 0 60 1\r\nx";

fn put_when_served(client: &mut Client) {
    wait_until("the agent takes a job", PATIENCE, || {
        let reply = client.ask(PUT).expect("the connection stays open");
        assert!(reply == "DRAINING" || reply.starts_with("INSERTED"), "{reply}");
        reply != "DRAINING"
    });
}

#[track_caller]
fn expect_jobs(client: &mut Client, tube: &str, count: u32) {
    let stats = client.ask(&format!("stats-tube {tube}")).expect("a reply");
    assert!(stats.contains(&format!("current-jobs-ready: {count}\n")), "{stats}");
}

#[test]
fn puts_are_refused_at_once_from_the_sixth_second_of_an_outage() {
    let mut cluster = cluster_of(3);
    let host = AppHost::before(&cluster, "");
    let (mut lasting, mut waiting, mut worker) = (host.client(), host.client(), host.client());
    lasting.expect("use mail", "USING mail");
    lasting.expect(PUT, "INSERTED 1");
    worker.send(b"reserve\r\n").unwrap();
    assert!(worker.is_silent_for(Duration::from_millis(200)));
    (0..3).for_each(|member| cluster.kill(member));
    let began = now();
    sleep(Duration::from_secs(1));
    waiting.expect("use sms", "USING sms");
    waiting.expect(PUT, "DRAINING");
    assert!((4.0..5.5).contains(&(now() - began).as_secs_f64()), "{:?}", now() - began);
    let mut times = Vec::from_iter((0..200).map(|_| {
        let (began, mut request) = (now(), host.client());
        request.expect("use mail", "USING mail");
        request.expect(PUT, "DRAINING");
        now() - began
    }));
    times.sort();
    println!("refusals took {:?} in the median, and {:?} at most", times[100], times[199]);
    // Other tests share the processor.
    assert!(times[197] < Duration::from_millis(50), "{times:?}");
    lasting.expect(PUT, "DRAINING");
    (0..3).for_each(|member| cluster.spawn(member));
    put_when_served(&mut lasting);
    put_when_served(&mut waiting);
    expect_jobs(&mut lasting, "mail", 2);
    expect_jobs(&mut lasting, "sms", 1);
    host.client().expect(PUT, "INSERTED 4");
    assert_eq!(worker.reply_line().unwrap(), "RESERVED 4 1\r\nx");
}

#[test]
fn an_invited_agent_fails_fast_at_every_later_start() {
    let (member, mut server) = Machine::created("");
    let printed = member.output("cluster invite --agent app --allow put=default,mail");
    let mut host = AppHost::start(&format!(
        "--foreground {}",
        printed.strip_prefix("beanpole agent ").unwrap()
    ));
    server.kill();
    host.agent.kill();
    host.agent = host.machine.start(&line(&host.machine, ""), "ready, listening");
    let (mut client, mut forbidden) = (host.client(), host.client());
    client.expect("use mail", "USING mail");
    assert_eq!(client.put("0 0 60", &[b'x'; 70_000]).unwrap(), "DRAINING");
    forbidden.expect("use other", "USING other");
    let _server = member.create("");
    put_when_served(&mut client);
    assert_eq!(client.put("0 0 60", &[b'x'; 70_000]).unwrap(), "JOB_TOO_BIG");
    forbidden.expect(PUT, "UNKNOWN_COMMAND");
    expect_jobs(&mut client, "mail", 1);
    expect_jobs(&mut client, "default", 0);
}

#[test]
fn a_declared_agent_that_has_never_found_its_cluster_refuses_puts() {
    let machine = Machine::new();
    std::fs::write(machine.path("secret"), "9f3c1a7e5b2d48609e1f7c3a5d8b2e4f6a0c9d1b").unwrap();
    let flags = format!("--peers 127.0.0.1:{} --secret-file secret", machine.port + 90);
    let mut host =
        AppHost { agent: machine.start(&line(&machine, &flags), "puts are refused"), machine };
    host.client().expect(PUT, "DRAINING");
    host.signal(rustix::process::Signal::TERM);
    host.expect_exit();
}

/// Times out and repeats a put as Symfony does. The original is sent `pause` after the quorum is lost.
fn repeat_put(cluster: &mut Cluster, host: &AppHost, tube: &str, pause: Duration) {
    let mut first = host.client();
    first.expect_prefix(&format!("use {tube}"), "USING");
    first.expect_prefix(PUT, "INSERTED");
    let leader = cluster.leader();
    let followers = Vec::from_iter((0..3).filter(|it| *it != leader));
    followers.iter().for_each(|it| cluster.freeze(*it));
    sleep(pause);
    first.send(format!("{PUT}\r\n").as_bytes()).expect("it reads");
    assert!(first.is_silent_for(Duration::from_secs(3)));
    drop(first);
    let mut second = host.client();
    second.send(format!("use {tube}\r\n").as_bytes()).expect("it reads");
    sleep(Duration::from_millis(200));
    followers.iter().for_each(|it| cluster.thaw(*it));
    assert_eq!(second.reply_line().expect("a reply"), format!("USING {tube}"));
    second.expect_prefix(PUT, "INSERTED");
    sleep(Duration::from_secs(1));
    expect_jobs(&mut second, tube, 2);
}

#[test]
fn a_put_that_is_repeated_after_a_timeout_makes_one_job() {
    let mut cluster = cluster_of(3);
    let host = AppHost::before(&cluster, "--fail-after off");
    repeat_put(&mut cluster, &host, "sent", Duration::ZERO);
    repeat_put(&mut cluster, &host, "late", Duration::from_secs(3));
}

#[test]
fn a_late_half_close_withdraws_a_single_put_but_not_a_batch() {
    let mut cluster = cluster_of(1);
    let host = AppHost::before(&cluster, "--fail-after off");
    cluster.kill(0);
    sleep(Duration::from_millis(300));
    let (mut single, mut batch) = (host.client(), host.client());
    single.send(format!("{PUT}\r\n").as_bytes()).unwrap();
    batch.send(format!("{PUT}\r\n{PUT}\r\n").as_bytes()).unwrap();
    sleep(Duration::from_millis(1500));
    single.half_close().and(batch.half_close()).unwrap();
    cluster.restart(0);
    assert_eq!(single.reply_line().unwrap(), "DRAINING");
    (1..=2).for_each(|job| assert_eq!(batch.reply_line().unwrap(), format!("INSERTED {job}")));
}

#[test]
fn the_put_of_a_worker_waits_while_other_puts_fail_fast() {
    let mut cluster = cluster_of(1);
    let host = AppHost::before(&cluster, "--fail-after 2s --lease 60");
    host.wait_for_log("connected to a member");
    let [mut early, mut late, mut finished] = [(); 3].map(|()| host.holder(600));
    finished.expect("delete 3", "DELETED");
    cluster.freeze(0);
    early.send(format!("{PUT}\r\n").as_bytes()).unwrap();
    host.wait_for_log("disconnected from a member");
    late.send(format!("{PUT}\r\n").as_bytes()).unwrap();
    finished.send(format!("{PUT}\r\n").as_bytes()).unwrap();
    host.client().expect(PUT, "DRAINING");
    cluster.thaw(0);
    for (job, worker) in [(2, &mut late), (1, &mut early)] {
        let reply = worker.reply_line().unwrap();
        assert!(reply.starts_with("INSERTED"), "{reply}");
        worker.expect(&format!("delete {job}"), "DELETED");
    }
    let reply = finished.reply_line().unwrap();
    assert!(reply.starts_with("INSERTED"), "a put after the delete: {reply}");
    expect_jobs(&mut finished, "default", 3);
}

#[test]
fn an_agent_that_cannot_save_its_limit_serves_with_it() {
    let (member, mut server) = Machine::created("");
    let token = member.invite("--agent app --allow put=*");
    let flags = format!("--state-dir state --join {token}");
    let mut host = AppHost::start(&flags);
    host.agent.kill();
    // Unlike a full disk, this needs no privileges.
    std::fs::create_dir_all(host.machine.path("state/fail-after/obstacle")).unwrap();
    let line = line(&host.machine, &format!("{flags} --fail-after 1s"));
    host.agent = host.machine.start(&line, "ready, listening");
    put_when_served(&mut host.client());
    server.kill();
    host.wait_for_log("disconnected from a member");
    host.client().expect(PUT, "DRAINING");
}

#[test]
fn an_agent_that_has_joined_with_off_waits_at_every_later_start() {
    let (member, mut server) = Machine::created("");
    let token = member.invite("--agent app --allow put=*");
    let mut host = AppHost::start(&format!("--foreground --join {token} --fail-after off"));
    server.kill();
    host.agent.kill();
    host.agent = host.machine.start(&line(&host.machine, ""), "ready, listening");
    let mut client = host.client();
    client.send(format!("{PUT}\r\n").as_bytes()).unwrap();
    assert!(client.is_silent_for(Duration::from_secs(7)));
    let _server = member.create("");
    assert_eq!(client.reply_line().unwrap(), "INSERTED 1");
}
