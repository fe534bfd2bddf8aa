//! Operators who may only look, and options that must not be ignored.

use tokio::io::AsyncWriteExt;

use super::revocation_tests::{http_status, profile, received, send};
use super::scene::{AGENT, AGENT_READY};
use crate::support::{Client, Machine, free_port};

#[tokio::test]
async fn a_read_only_operator_sees_only_their_tubes_and_changes_nothing() {
    let (member, _server) = Machine::created("");
    let viewer = member.log_in("--admin viewer --allow look=mail*");
    let mut workers = Vec::new();
    // Each tube gets a buried, a reserved and a ready job: 1 to 3, and 4 to 6.
    for tube in ["mail", "hidden"] {
        let mut worker = Client::unix(&member.data().join("client.sock")).unwrap();
        for command in [format!("use {tube}"), format!("watch {tube}"), "ignore default".into()] {
            worker.ask(&command).unwrap();
        }
        let mut put = || worker.put("0 0 600", format!("body-of-{tube}").as_bytes()).unwrap();
        let [first, ..] = [put(), put(), put()].map(|reply| reply.replace("INSERTED ", ""));
        for command in ["reserve".to_owned(), format!("bury {first} 0"), "reserve".to_owned()] {
            worker.ask(&command).unwrap();
        }
        member.output(&format!("tube set {tube} max_failures=3"));
        workers.push(worker);
    }
    for line in [
        "tube list",
        "tube jobs *",
        "tube jobs * --sort id",
        "tube jobs * --limit 1",
        "tube search body-of",
        "tube workers",
        "tube failed",
        "tube show",
        "tube job 3",
    ] {
        let shown = viewer.json(line).to_string();
        assert!(shown.contains("mail") && !shown.contains("hidden"), "{line}: {shown}");
    }
    assert_eq!(viewer.json("tube list")["matching"], 1);
    assert!(viewer.run("tube job 6").stdout.contains("there is no job 6"));
    assert!(!viewer.output("cluster status --json").contains("hidden"));
    for line in ["tube clear mail -y", "backup --to copy", "cluster invite", "token list"] {
        let ended = viewer.run(line);
        assert_eq!(ended.code, Some(1), "{line}: {ended:?}");
        assert!((ended.stdout + &ended.stderr).contains("read-only"), "{line}");
    }
    assert_eq!(http_status(&profile(&viewer), &member, "/metrics/tubes").await, "403");
    member.output("tube set mail pool=hidden");
    member.output("tube set other.* pool=mail-pool");
    let shown = viewer.json("tube list").to_string();
    assert!(
        shown.contains("mail-pool") && !shown.contains("hidden") && !shown.contains("pool_tubes"),
        "{shown}"
    );
    let all = member.log_in("--admin auditor --read-only");
    assert!(all.output("tube job 6").contains("body-of-hidden"));
}

#[tokio::test]
async fn read_only_operators_cannot_use_up_the_connections_of_agents() {
    let ((member, _server), host) = (Machine::created(""), Machine::new());
    let viewer = profile(&member.log_in("--admin viewer --read-only"));
    let line = format!("auth viewer {}\r\n", viewer.credentials.token());
    let mut open = Vec::new();
    for _ in 0..16 {
        let mut stream = send(&viewer, member.port + 90, &line).await;
        assert!(received(&mut stream).await.contains("authenticated"));
        open.push(stream);
    }
    let (token, port) = (member.invite(AGENT), free_port());
    let line = format!("agent --join {token} --foreground --listen 127.0.0.1:{port}");
    let _agent = host.start(&line, AGENT_READY);
    // They were not closed as idle meanwhile.
    open[0].write_all(b"{\"do\":\"status\"}\n").await.unwrap();
    assert!(!received(&mut open[0]).await.is_empty());
}

#[test]
fn an_option_without_effect_is_refused_or_reported() {
    let ((member, _server), host) = (Machine::created(""), Machine::new());
    for (line, cause) in [
        ("cluster invite --admin a --allow put=*", "only look"),
        ("cluster invite --allow look=*", "--allow needs"),
        ("cluster invite --agent a --allow inspect", "an agent cannot"),
        ("cluster invite --agent a --allow look=* --read-only", "--read-only needs"),
        ("cluster invite --admin a --fleet", "--fleet needs"),
        ("cluster invite --agent a --allow put=* --fleet --uses 2", "cannot be used with"),
        ("cluster invite --agent a --allow put=* --uses 2 --idle 1h", "--idle needs"),
    ] {
        let ended = member.run(line);
        assert!(ended.code == Some(5) && ended.stderr.contains(cause), "{line}: {ended:?}");
    }
    let ended = host.run("agent --join token --tls-crl revoked.pem");
    assert!(ended.stderr.contains("cannot be used with"), "{ended:?}");
    let ended = member.run("token list --token-file viewer");
    assert!(ended.stderr.contains("--token-file is ignored"), "{ended:?}");
}
