//! Hosts that come and go.

use std::time::Duration;

use beanpole_setup::{JoinToken, Profile, Role};
use serde_json::json;

use super::scene::{AGENT_READY, CREATED, printed_token};
use crate::support::{Client, Machine, PATIENCE, Process, wait_for_log, wait_until};

const FLEET: &str = "--agent web --allow put=* --fleet";

fn names(member: &Machine) -> Vec<String> {
    let list = member.json("token list");
    let names = list["tokens"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|it| it["name"].as_str().expect("a name"));
    names.map(str::to_owned).collect()
}

fn hosts(member: &Machine) -> Vec<String> {
    names(member).into_iter().filter(|name| name.starts_with("web")).collect()
}

fn agent_line(host: &Machine, token: &str) -> String {
    format!("agent --join {token} --foreground --listen 127.0.0.1:{}", host.port + 1)
}

fn agent(host: &Machine, token: &str) -> Process {
    host.start(&agent_line(host, token), AGENT_READY)
}

fn put(host: &Machine) {
    wait_until("the agent takes a job", PATIENCE, || {
        let reply = Client::tcp(host.port + 1).and_then(|mut it| it.put("0 0 60", b"job"));
        reply.is_ok_and(|it| it.starts_with("INSERTED"))
    });
}

#[test]
fn a_fleet_is_renewed_and_one_host_or_all_are_revoked() {
    let ((member, _server), machines) = (Machine::created(""), [(); 3].map(|()| Machine::new()));
    let token = member.invite(FLEET);
    let mut agents = machines.each_ref().map(|host| agent(host, &token));
    assert_eq!(member.invite(FLEET), token, "a launch template keeps working");
    assert!(member.run("token revoke web").stdout.contains("--all"));

    let report = member.output("token revoke web-2");
    assert!(report.contains("still open: join-"), "{report}");
    agents[1].kill();
    let _again = agent(&machines[1], &token);
    assert_eq!(hosts(&member), ["web-1", "web-3"], "a restart does not undo it");
    assert!(!machines[1].path("beanpole/agent/join-token").exists(), "nor would a restore");

    let report = member.json("token revoke web --all");
    assert_eq!(report["revoked"], json!(["web-1", "web-3"]));
    let late = Machine::new();
    assert!(late.run(&agent_line(&late, &token)).stderr.contains("revoked"));
    assert_ne!(member.invite(FLEET), token);
}

#[test]
fn the_token_of_a_stopped_host_expires_and_the_host_joins_again() {
    let ((member, _server), machines) = (Machine::created(""), [(); 2].map(|()| Machine::new()));
    let token = member.invite(&format!("{FLEET} --idle 2s"));
    let mut agents = machines.each_ref().map(|host| agent(host, &token));
    agents[1].kill();
    wait_until("a token has expired", PATIENCE, || {
        std::thread::sleep(Duration::from_millis(200));
        hosts(&member).len() < 2
    });
    assert_eq!(hosts(&member), ["web-1"]);
    // As the systemd unit starts it.
    let line = format!("agent --listen 127.0.0.1:{}", machines[1].port + 1);
    let _again = machines[1].start(&line, AGENT_READY);
    put(&machines[1]);
    assert_eq!(hosts(&member), ["web-1", "web-3"]);
}

#[test]
fn hosts_join_the_restored_cluster_although_its_backup_lacks_them() {
    let ((old, server), [new, early, late]) =
        (Machine::created(""), [(); 3].map(|()| Machine::new()));
    let token = old.invite(FLEET);
    old.output("backup --to copy");
    let _early = agent(&early, &token);
    let (copy, key) = (old.path("copy"), old.output("cluster recovery-key"));
    let restore = format!("restore --from {} --recovery-key {}", copy.display(), key.trim());
    let _restored = new.start(&new.on_loopback(&format!("{restore} --force")), CREATED);
    let address = format!("127.0.0.1:{}", new.port + 90);

    // The old member is the first in the token, and still serves.
    let _late = agent(&late, &format!("{token},{address}"));
    put(&late);
    assert_eq!((hosts(&old).len(), hosts(&new).len()), (1, 1));
    drop(server);
    early.output(&format!("point {address} --profile beanpole/agent"));
    put(&early);
    assert_eq!(hosts(&new), ["web-100001", "web-100002"]);
}

#[test]
fn a_host_that_has_lost_its_cluster_takes_the_renewed_join_token() {
    let ((member, _server), host) = (Machine::created(""), Machine::new());
    drop(agent(&host, &member.invite(FLEET)));
    (0..5).for_each(|_| drop(member.output("cluster rotate --wait 0 --force")));
    let _agent = agent(&host, &member.invite(FLEET));
    put(&host);
    assert_eq!(hosts(&member), ["web-1"]);
}

#[test]
fn more_hosts_can_be_invited_under_a_name_and_spent_invitations_are_not_listed() {
    let (member, _server) = Machine::created("");
    let before = names(&member);
    for _ in 0..2 {
        let token = member.invite("--admin web --uses 2");
        (0..2).for_each(|_| drop(Machine::new().output(&format!("login {token}"))));
    }
    assert_eq!(names(&member), [before, hosts(&member)].concat());
    assert_eq!(hosts(&member), ["web", "web-2", "web-3", "web-4"]);
}

#[test]
fn a_repeated_create_adds_no_invitation() {
    let (member, _server) = Machine::created("");
    let (token, before) = (printed_token(&member), names(&member));
    assert_eq!(printed_token(&member), token);
    assert_eq!(names(&member), before);
}

#[tokio::test]
async fn more_agents_join_at_once_than_a_member_serves_at_a_time() {
    let ((member, _server), home) = (Machine::created(""), Machine::new());
    let token = member.invite("--agent web --allow put=* --uses 48");
    let token = JoinToken::read(&token, Role::Agent).unwrap();
    let mut joins = tokio::task::JoinSet::new();
    let local = tokio::task::LocalSet::new();
    for host in 0..48 {
        let (dir, token) = (home.path(&host.to_string()), token.clone());
        joins.spawn_local_on(
            async move { Profile::join(dir, &token, false).await.map(drop) },
            &local,
        );
    }
    local.run_until(joins.join_all()).await.into_iter().for_each(Result::unwrap);
    assert_eq!(hosts(&member).len(), 48);
}

#[test]
fn an_agent_keeps_trying_to_join_while_the_cluster_is_down() {
    let ((member, mut server), host) = (Machine::created(""), Machine::new());
    let token = member.invite("--agent web --allow put=*");
    server.kill();
    let mut agent = host.spawn(&mut host.command(&agent_line(&host, &token)));
    assert_eq!(agent.wait_for_end(Duration::from_secs(1)), None, "{}", host.log());
    let config = member.data().join("config.toml");
    let _server = member.spawn(&mut member.command(&format!("--config {}", config.display())));
    wait_for_log(|| host.log(), AGENT_READY);
}

#[test]
fn an_older_join_token_does_not_take_a_host_back_to_the_old_ca() {
    let ((member, server), mut old, host) = (Machine::created(""), Machine::new(), Machine::new());
    let (token, key) = (member.invite(FLEET), member.output("cluster recovery-key"));
    member.output("backup --to copy");
    member.output("cluster rotate");
    drop((agent(&host, &member.invite(FLEET)), server));
    let ca = || std::fs::read(host.path("beanpole/agent/ca.pem")).unwrap();
    let (rotated, copy) = (ca(), member.path("copy"));
    old.port = member.port;
    let restore = format!("restore --from {} --recovery-key {}", copy.display(), key.trim());
    let _old = old.start(&old.on_loopback(&restore), CREATED);
    let _agent = agent(&host, &token);
    assert_eq!(ca(), rotated);
}

#[test]
fn another_invitation_does_not_take_a_host_back_to_a_disk_from_before_a_rotation() {
    let ((member, mut server), host) = (Machine::created(""), Machine::new());
    let token = member.invite(FLEET);
    let start = || member.start("--config beanpole/member/config.toml", "ready, listening");
    server.kill();
    let copied = member.program("cp".as_ref()).args(["-a", "beanpole/member", "copy"]).status();
    assert!(copied.unwrap().success());
    server = start();
    member.output("cluster rotate");
    drop((agent(&host, &member.invite(&FLEET.replace("web", "other"))), server));
    std::fs::remove_dir_all(member.data()).unwrap();
    std::fs::rename(member.path("copy"), member.data()).unwrap();
    let _old = start();
    let ended = host.run(&agent_line(&host, &token));
    assert!(ended.stderr.contains("a rotation has replaced"), "{ended:?}");
}

#[test]
fn an_invitation_from_before_a_rotation_works_on_a_host_that_has_the_new_ca() {
    let ((member, _server), host) = (Machine::created(""), Machine::new());
    let token = member.invite("--agent web --allow put=*");
    member.output("cluster rotate");
    drop(agent(&host, &member.invite(&FLEET.replace("web", "other"))));
    let read = |file: &str| std::fs::read_to_string(host.path("beanpole/agent").join(file));
    let rotated = read("ca.pem").unwrap();
    let _agent = agent(&host, &token);
    assert_eq!(read("ca.pem").unwrap(), rotated);
    assert!(read("token").unwrap().starts_with("web"));
}
