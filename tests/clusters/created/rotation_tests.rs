//! `cluster rotate`: what the old keys lose, who follows, and how an interrupted rotation goes on.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use beanpole_admin::ask_within;
use beanpole_link::{DialError, LocalIdentity, Purpose, RejectReason, Secret};
use beanpole_protocol::admin::{
    Reply, Request, RotationReply, RotationRequest, RotationStatus, RotationStep,
};
use beanpole_tls::{Encryption, Files, Stream, Tls};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::scene::{AGENT, AGENT_READY, CREATED, JOINED, PhpLoad, printed_token};
use crate::support::{
    Machine, PATIENCE, Process, cluster_command, cluster_of, free_port, left_out, run_to_end,
    wait_for_log, wait_until,
};

const KEY_FILES: [&str; 4] = ["ca.pem", "ca.key", "secret", "member.key"];

fn key_file(member: &Machine, name: &str) -> String {
    fs::read_to_string(member.data().join("credentials").join(name)).expect("it was written")
}

fn join(machine: &Machine, token: &str) -> Process {
    machine.start(&machine.on_loopback(&format!("join {token}")), JOINED)
}

fn restart(member: &Machine) -> Process {
    member.start(&format!("--config {}", member.data().join("config.toml").display()), "listening")
}

fn operator(member: &Machine, name: &str) -> Machine {
    let machine = Machine::new();
    machine.output(&format!("login {}", member.invite(&format!("--admin {name}"))));
    machine
}

/// TLS with the certificate and the CA on this member's disk.
fn tls_of(member: &Machine) -> Arc<Tls> {
    let path = |name| member.data().join("credentials").join(name);
    let own = Some((path("member.pem"), path("member.key")));
    Arc::new(
        Tls::open(Files { own, authority: Some(path("ca.pem")), revoked: None })
            .expect("good files"),
    )
}

/// A connection on which the port has begun to answer `request`.
async fn answered(tls: &Tls, port: u16, request: &str) -> io::Result<Stream> {
    let address = format!("127.0.0.1:{port}");
    let mut stream = Stream::from(TcpStream::connect(&address).await?);
    tls.dial(&mut stream, &address).await?;
    stream.write_all(request.as_bytes()).await?;
    stream.read_u8().await.map(|_| stream)
}

/// Whether the client port, the HTTP port and the member port accept the keys on the disk of `holder`.
async fn accepted_by(member: &Machine, holder: &Machine) -> [bool; 3] {
    let tls = tls_of(holder);
    [
        answered(&tls, member.port + 1, "list-tube-used\r\n").await.is_ok(),
        answered(&tls, member.port + 80, "GET /metrics HTTP/1.0\r\n\r\n").await.is_ok(),
        matches!(link(member, holder, holder).await, DialError::WrongCluster { .. }),
    ]
}

/// Dials the member port with a wrong cluster id, which a member reports only to those who have authenticated.
async fn link(member: &Machine, certificate_of: &Machine, secret_of: &Machine) -> DialError {
    let secret = Secret::new(key_file(secret_of, "secret").as_bytes()).expect("it is long enough");
    let encryption = Encryption { tls: Some(tls_of(certificate_of)), is_required: true };
    let us = LocalIdentity { cluster: 1, member: 9, secret, encryption };
    let address = format!("127.0.0.1:{}", member.port + 90);
    beanpole_link::dial(&us, 1, &address, Purpose::Control, PATIENCE)
        .await
        .expect_err("the id is wrong")
}

/// Takes one step, as a command does that is then killed.
async fn step(member: &Machine) -> RotationStatus {
    let ask =
        async |request| match ask_within(&member.data(), &Request::Rotation(request), PATIENCE)
            .await
        {
            Ok(Reply::Rotation(RotationReply::Status(status))) => Ok(status),
            other => Err(format!("{other:?}")),
        };
    let ca = ask(RotationRequest::Status).await.expect("it answers").ca;
    ask(RotationRequest::Advance { ca, retired_max: usize::MAX }).await.expect("all members run")
}

fn contains(dir: &Path, text: &str) -> bool {
    let paths = fs::read_dir(dir).expect("it exists").map(|it| it.expect("it is readable").path());
    paths.filter(|it| !it.ends_with("credentials")).any(|path| match path.is_dir() {
        true => contains(&path, text),
        false => {
            fs::read(path).is_ok_and(|it| memchr::memmem::find(&it, text.as_bytes()).is_some())
        }
    })
}

#[tokio::test]
async fn the_disk_of_a_removed_member_controls_the_cluster_until_the_keys_are_rotated() {
    let ((first, _server), removed) = (Machine::created(""), Machine::new());
    let (used, unused) = (printed_token(&first), first.invite(""));
    let _second = join(&removed, &used);
    let warning = first.run("cluster remove 2").stderr;
    assert!(
        warning.contains("can act as a member") && warning.contains("cluster rotate"),
        "{warning}"
    );
    assert_eq!(accepted_by(&first, &removed).await, [true; 3]);
    let mut open = answered(&tls_of(&removed), first.port + 1, "list-tube-used\r\n").await.unwrap();
    let before = KEY_FILES.map(|name| key_file(&first, name));
    let fleet = first.invite(&format!("{AGENT} --fleet"));

    assert_eq!(first.json("cluster rotate")["fleets_to_renew"], json!(["app"]));

    assert_eq!(accepted_by(&first, &removed).await, [false; 3]);
    assert_eq!(accepted_by(&first, &first).await, [true; 3]);
    let old_secret = link(&first, &first, &removed).await;
    assert!(matches!(old_secret, DialError::Rejected(RejectReason::BadProof)), "{old_secret}");
    drop(timeout(PATIENCE, open.read_to_end(&mut Vec::new())).await.expect("the member closes it"));
    for (name, old) in KEY_FILES.iter().zip(before) {
        let new = key_file(&first, name);
        assert!(new != old && !(name.ends_with("key") && new.contains(&old)), "{name}");
    }
    assert!(!contains(&first.path(""), &key_file(&first, "secret")), "it is in no log");
    // Its secret can be derived from the old cluster secret.
    let login = |token: &str| {
        Machine::new().run(&format!("login {}", token.replacen("-agent-", "-admin-", 1)))
    };
    assert!(login(&fleet).stderr.contains("older than the cluster's keys"));
    let is_closed = || first.output("token list --json").contains(r#""uses_left":0"#);
    assert!(is_closed());
    assert_eq!(login(&first.invite(&format!("{AGENT} --fleet"))).code, Some(0));
    assert!(!is_closed());
    let tokens = first.output("token list");
    assert!(!tokens.contains("member invitation"), "{tokens}");
    for token in [used, unused] {
        let late = Machine::new();
        let refusal = late.run(&late.on_loopback(&format!("join {token}"))).stderr;
        assert!(refusal.contains("has cancelled this join token"), "{refusal}");
    }
}

#[test]
fn hosts_and_join_tokens_that_have_missed_rotations_follow_later() {
    let (member, mut server) = Machine::created("");
    let (ops, laptop, late) =
        (operator(&member, "ops"), operator(&member, "laptop"), Machine::new());
    let token = member.invite("--admin late");
    assert_eq!(ops.json("cluster rotate --status")["hosts_behind"], json!([]));
    for _ in 0..2 {
        assert_eq!(ops.json("cluster rotate --wait 0s")["hosts_behind"], json!(["laptop"]));
    }
    assert!(ops.output("cluster rotate --status").contains("have not followed yet: laptop"));
    // A container repeats its command at each start.
    server.kill();
    let _server = member.start(&member.on_loopback("cluster create"), CREATED);
    late.output(&format!("login {token}"));
    for host in [&ops, &laptop, &late] {
        host.output("tube list");
        let ca = fs::read_to_string(host.path("beanpole/profiles/default/ca.pem")).unwrap();
        assert_eq!(ca, key_file(&member, "ca.pem"));
    }
    assert_eq!(member.json("cluster rotate --status")["hosts_behind"], json!([]));
}

#[tokio::test]
async fn a_member_that_crashes_between_two_key_files_completes_the_step() {
    let (member, mut server) = Machine::created("");
    let ops = operator(&member, "ops");
    for (next, damage) in [("sign", "member.key"), ("retire", "ca.pem")] {
        step(&member).await;
        server.kill();
        let mut rotation: toml::Table = key_file(&member, "rotation").parse().unwrap();
        rotation["step"] = next.into();
        let text = match damage {
            "member.key" => key_file(&member, "rotation.key") + &key_file(&member, damage),
            _ => rotation["ca"].as_str().unwrap().to_owned(),
        };
        fs::write(member.data().join("credentials/rotation"), rotation.to_string()).unwrap();
        fs::write(member.data().join("credentials").join(damage), text).unwrap();
        server = restart(&member);
        assert_eq!(ops.json("cluster rotate --status")["is_under_way"], next != "retire");
    }
    assert_eq!(accepted_by(&member, &member).await, [true; 3]);
    let second = Machine::new();
    let _second = join(&second, &ops.invite(""));
}

#[test]
fn a_manual_setup_is_refused() {
    let cluster = cluster_of(1);
    let ended = run_to_end(&mut cluster_command(&cluster.data(0), &["rotate"])).unwrap();
    assert_eq!(ended.code, Some(1));
    assert!(ended.stderr.contains("must be replaced by hand"), "{ended:?}");
}

#[tokio::test]
#[ignore = "release: long"]
async fn a_rotation_under_load_survives_the_loss_of_the_leader_after_each_step() {
    if !PhpLoad::is_installed() {
        return left_out("a rotation with PHP clients: pheanstalk is not installed");
    }
    let (first, server) = Machine::created("");
    let token = printed_token(&first);
    let (members, app, late) =
        ([first, Machine::new(), Machine::new()], Machine::new(), Machine::new());
    let mut servers = [server, join(&members[1], &token), join(&members[2], &token)];
    let (port, ops) = (free_port(), operator(&members[0], "ops"));
    let line = format!("agent --join {} --foreground --listen 127.0.0.1:{port}", ops.invite(AGENT));
    let _agent = app.start(&line, AGENT_READY);
    let load = PhpLoad::start(&app, port);
    for expected in [RotationStep::Trust, RotationStep::Sign, RotationStep::Announce] {
        assert_eq!(step(&members[0]).await.step, Some(expected));
        let refusal = late.run(&late.on_loopback(&format!("join {}", ops.invite("")))).stderr;
        assert!(refusal.contains("keys are being rotated"), "{refusal}");
        let leader = ops.json("cluster status")["leader"].as_u64().unwrap() as usize - 1;
        servers[leader].kill();
        load.progress();
        assert_eq!(
            ops.json("cluster rotate --status")["members_behind"].as_array().unwrap().len(),
            1
        );
        servers[leader] = restart(&members[leader]);
    }
    wait_until("the agent follows", PATIENCE, || {
        ops.json("cluster rotate --status")["hosts_behind_count"] == 0
    });

    // The followers finish. The leader is lost with the new keys on its disk, so they must be replaced again.
    let leader = ops.json("cluster status")["leader"].as_u64().unwrap() as usize - 1;
    assert!(step(&members[leader]).await.is_under_way);
    load.progress();
    servers[leader].kill();
    load.progress();
    ops.output(&format!("cluster remove {}", leader + 1));
    assert_eq!(step(&members[(leader + 1) % 3]).await.step, Some(RotationStep::Trust));
    let rotated = ops.run("cluster rotate");
    assert!(rotated.code == Some(0) && rotated.stderr.contains("Resuming"), "{rotated:?}");
    assert!(rotated.stderr.contains("rotate once more"), "{rotated:?}");
    let _late = join(&late, &ops.invite(""));
    load.progress();
    load.finish();
    assert_eq!(accepted_by(&late, &members[leader]).await, [false; 3]);
}

#[tokio::test]
#[ignore = "release: long"]
async fn a_rotation_that_follows_the_end_of_an_interrupted_one_waits_for_hosts() {
    let (first, mut leader) = Machine::created("");
    let (token, followers) = (printed_token(&first), [Machine::new(), Machine::new()]);
    let _servers = followers.each_ref().map(|machine| join(machine, &token));
    let (_host_that_is_off, shell) = (operator(&first, "ops"), Machine::new());
    // In the fourth step, the followers finish.
    for _ in 0..4 {
        step(&first).await;
    }
    leader.kill();
    let mut rotation = shell.spawn(&mut followers[0].command("cluster rotate --wait 1s"));
    wait_for_log(|| shell.log(), "Retrying");
    let _leader = restart(&first);
    assert!(rotation.wait_for_end(PATIENCE).is_some_and(|status| status.success()));
    let log = shell.log();
    let (_, second) = log.split_once("accept the new keys").expect("it rotates again");
    assert!(second.contains("Waiting for hosts to follow"), "{log}");
}

#[tokio::test]
async fn keys_that_a_member_had_before_its_removal_are_replaced_again() {
    let ((first, _server), removed) = (Machine::created(""), Machine::new());
    let _second = join(&removed, &printed_token(&first));
    step(&first).await;
    assert!(first.run("cluster status").stdout.contains("has not finished a key rotation"));
    assert!(first.run("backup --to backup").stderr.contains("keys are being rotated"));
    first.output("cluster remove 2");
    let rotated = first.run("cluster rotate");
    assert!(rotated.code == Some(0) && rotated.stderr.contains("rotating again"), "{rotated:?}");
    assert!(!key_file(&removed, "rotation").contains(&key_file(&first, "secret")));
}

#[test]
fn an_agent_does_not_keep_renewing_at_a_member_that_has_not_replayed_its_log() {
    let ((first, mut first_server), second) = (Machine::created(""), Machine::new());
    let mut second_server = second.join(&first, "");
    first.output("cluster rotate --wait 0");
    let (app, token) = (Machine::new(), first.invite("--agent app --allow put=*"));
    let line = format!("agent --join {token} --listen 127.0.0.1:{} --foreground", app.port + 1);
    let _agent = app.start(&line, AGENT_READY);
    first_server.kill();
    second_server.kill();
    let _server = first.spawn(&mut first.command("--config beanpole/member/config.toml"));
    wait_for_log(|| first.run("cluster status").stdout, "cannot reach");
    std::thread::sleep(std::time::Duration::from_secs(5));
    assert!(!app.log().contains("renewed the certificate"), "{}", app.log());
}
