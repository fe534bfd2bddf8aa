//! No view says that all is well when it cannot know that, nor raises a false alarm.

use std::fs;
use std::time::Duration;

use rustix::process::Signal;
use tokio::io::AsyncWriteExt;

use super::scene::Scene;
use crate::monitoring::console::Visitor;
use crate::monitoring::metrics::get;
use crate::support::{Client, MEMBER, Machine, PATIENCE, wait_for_log, wait_until};

fn client(member: &Machine) -> Client {
    Client::unix(&member.data().join("client.sock")).expect("it listens")
}

#[test]
fn a_worker_that_is_busy_with_one_of_its_tubes_raises_no_alarm_for_the_other() {
    let (member, _server) = Machine::created("");
    let (mut worker, top) =
        (client(&member), || member.output(&format!("top --once --every 1 {MEMBER}")));
    ["high", "low"]
        .iter()
        .for_each(|tube| _ = member.output(&format!("tube put {tube} x {MEMBER}")));
    worker.expect_prefix("watch high", "WATCHING");
    worker.expect_prefix("reserve", "RESERVED");
    let shown = top();
    assert!(!shown.contains("nobody watches") && shown.contains("at the moment: low"), "{shown}");
    worker.expect_prefix("delete 1", "DELETED");
    drop(worker);
    wait_for_log(top, "nobody watches low");
}

#[test]
fn an_empty_list_of_failed_jobs_leads_to_those_that_a_framework_has_deleted() {
    let (member, _server) = Machine::created("--console");
    let mut worker = client(&member);
    for class in ["BrokenJob", "GoodJob"] {
        let wrapper = "ActiveJob::QueueAdapters::BackburnerAdapter::JobWrapper";
        let body = format!(r#"{{"class":"{wrapper}","args":[{{"job_class":"{class}"}}]}}"#);
        worker.put("0 0 60", body.as_bytes()).unwrap();
    }
    for line in ["reserve", "release 1 0 0", "reserve", "delete 1", "reserve", "delete 2"] {
        worker.ask(line).unwrap();
    }
    let (hint, page) = (
        member.run(&format!("tube failed {MEMBER}")).stderr,
        Visitor::at(&member).get("/failed").body,
    );
    assert!(
        hint.contains("failed_jobs")
            && page.contains("failed_jobs")
            && !page.contains("notice good"),
        "{hint}{page}"
    );
    let command = hint.split('`').find_map(|it| it.strip_prefix("beanpole ")).unwrap();
    let link = page.split('"').find(|it| it.starts_with("/finished?")).unwrap();
    let run = |line: &str| member.output(&format!("{line} {MEMBER}"));
    for list in [
        member.output(command),
        run("tube finished --class broken"),
        Visitor::at(&member).get(link).body,
    ] {
        assert!(list.contains("BrokenJob") && !list.contains("GoodJob"), "{list}");
    }
}

#[test]
fn a_member_that_was_just_cut_off_warns_in_every_answer() {
    let scene = Scene::start(&[]);
    let member = &scene.members[0];
    member.output(&format!("tube put mail x {MEMBER}"));
    member.output(&format!("cluster transfer 2 {MEMBER}"));
    scene.servers[1..].iter().for_each(|it| it.signal(Signal::STOP).unwrap());
    // All at once, so that they ask before the member's lease has ended.
    std::thread::scope(|scope| {
        for line in [
            "tube job 1",
            "tube job 2",
            "tube list",
            "tube finished",
            "token list",
            "cluster limits",
        ] {
            scope.spawn(move || {
                let ended = member.run(&format!("{line} {MEMBER}"));
                assert!(ended.stderr.contains("may be out of date"), "{line}: {ended:?}");
            });
        }
        scope.spawn(|| {
            assert!(Visitor::at(member).get("/job?id=1").body.contains("may be out of date"))
        });
        let ended = member.run(&format!("cluster status --fail-on problem {MEMBER}"));
        assert!(
            ended.code == Some(1) && ended.stdout.starts_with("beanpole PROBLEM: no quorum"),
            "{ended:?}"
        );
    });
    wait_for_log(|| get(member.port + 80, "/metrics").body, "problem{kind=\"no-quorum\"} 1");
}

#[test]
fn a_rotation_and_a_backup_without_a_record_are_not_denied() {
    let ((member, mut server), other) = (Machine::created(""), Machine::new());
    let _removed = other.join(&member, "");
    let run = |line: &str| member.output(&format!("{line} {MEMBER}"));
    ["cluster remove 2 --force", "cluster rotate --wait 0s", "backup --to copy"]
        .iter()
        .for_each(|it| _ = run(it));
    server.kill();
    // 0.4.0 did not write this file.
    fs::remove_file(member.data().join("advice")).unwrap();
    let _server = member.serve("--config beanpole/member/config.toml", "ready, listening");
    for kind in ["backup", "removed-member"] {
        wait_for_log(|| run("cluster status"), &format!("ADVICE ({kind}): it is not recorded"));
    }
}

#[test]
fn a_connection_that_is_reset_at_once_is_not_another_host() {
    let (member, server) = Machine::created("");
    let profile = member.log_in("--admin ops");
    let profile = beanpole_setup::Profile::open(profile.path("beanpole/profiles/default")).unwrap();
    let address = format!("127.0.0.1:{}", member.port + 90);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let socket = tokio::net::TcpStream::connect(&address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        socket2::SockRef::from(&socket).set_linger(Some(Duration::ZERO)).unwrap();
        let mut stream = beanpole_tls::Stream::from(socket);
        profile.tls.dial(&mut stream, &address).await.unwrap();
        // By the time of this answer, the member has finished the handshake.
        member.output(&format!("cluster status {MEMBER}"));
        server.signal(Signal::STOP).unwrap();
        stream.write_all(&profile.credentials.line()).await.unwrap();
    });
    server.signal(Signal::CONT).unwrap();
    let clients = member.output(&format!("cluster clients {MEMBER}"));
    assert_eq!(clients.lines().filter(|it| it.starts_with("ops ")).count(), 1, "{clients}");
}

#[test]
fn the_invitation_of_a_fleet_counts_as_a_token_and_its_hash_is_not_logged() {
    let (member, _server) = Machine::created("");
    let used = || get(member.port + 80, "/metrics").value("beanpole_limit_used{name=\"tokens\"}");
    member.invite("--agent web --fleet --allow put=*");
    let log = wait_for_log(|| member.log(), "invite-fleet");
    assert!(!log.contains("sha256:"), "{log}");
    wait_until("the invitation counts", PATIENCE, || used() == Some(1.0));
}

#[test]
fn the_console_keeps_its_observations_apart_from_the_list() {
    let (member, _server) = Machine::created("--console");
    for line in ["tube put mail x", "tube bury mail --yes", "cluster dismiss failed-jobs"] {
        member.output(&format!("{line} {MEMBER}"));
    }
    let page = Visitor::at(&member).get("/").body;
    let (list, rest) = page.split_once("<h2>Observations</h2>").unwrap();
    assert!(list.contains("Advice (backup)") && !list.contains("notice warn"), "{list}");
    assert!(rest.contains("1 job buried"), "{rest}");
}
