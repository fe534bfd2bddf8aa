//! A revocation holds on every port, on open connections, and on a member that restarts alone.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use beanpole_admin::Remote;
use beanpole_protocol::admin::{AccessRequest, Reply, Request};
use beanpole_setup::Profile;
use beanpole_tls::{Issuer, Stream, signing_request};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::scene::{JOINED, printed_token};
use crate::support::{Machine, PATIENCE, wait_until};

pub(super) fn profile(machine: &Machine) -> Profile {
    Profile::open(machine.path("beanpole/profiles/default")).expect("it has logged in")
}

/// Connects with the certificate of `profile`, and sends `text`.
pub(super) async fn send(profile: &Profile, port: u16, text: &str) -> Stream {
    let mut stream = Stream::from(
        tokio::net::TcpStream::connect(("127.0.0.1", port)).await.expect("it listens"),
    );
    profile.tls.dial(&mut stream, &format!("127.0.0.1:{port}")).await.expect("it has TLS");
    stream.write_all(text.as_bytes()).await.expect("it is connected");
    stream
}

/// The next bytes; none if the connection is closed.
pub(super) async fn received(stream: &mut Stream) -> String {
    let mut bytes = [0; 256];
    let count = timeout(PATIENCE, stream.read(&mut bytes)).await.expect("it answers or closes");
    String::from_utf8_lossy(&bytes[..count.unwrap_or(0)]).into_owned()
}

pub(super) async fn http_status(profile: &Profile, member: &Machine, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    let reply = received(&mut send(profile, member.port + 80, &request).await).await;
    reply.split(' ').nth(1).unwrap_or_default().to_owned()
}

#[tokio::test]
async fn a_member_that_restarts_alone_enforces_the_revocations_in_its_log() {
    let ((first, mut server), second) = (Machine::created(""), Machine::new());
    let mut other =
        second.start(&second.on_loopback(&format!("join {}", printed_token(&first))), JOINED);
    let bob = first.log_in("--admin bob");
    first.output("tube put mail confidential");
    // Bob is in this checkpoint, and his revocation only in the log.
    first.output("backup --to copy");
    first.output("token revoke bob");
    let alice = first.log_in("--admin alice");
    server.kill();
    other.kill();

    let config = first.data().join("config.toml");
    let _server = first.spawn(&mut first.command(&format!("--config {}", config.display())));
    let is_answered = || {
        let ended = bob.run("tube job 1");
        assert!(!ended.stdout.contains("confidential"), "{ended:?}");
        ended.stdout.contains("revoked")
    };
    wait_until("bob is refused", PATIENCE, is_answered);
    assert!(alice.output("tube job 1").contains("confidential"));
    assert_eq!(http_status(&profile(&bob), &first, "/metrics").await, "403");
    assert_eq!(http_status(&profile(&alice), &first, "/metrics").await, "200");

    // Alone, it can tell neither that alice is not revoked, nor that bob's revocation is committed.
    std::thread::scope(|scope| {
        for (host, line) in [(&alice, "cluster recovery-key"), (&first, "token revoke bob")] {
            scope.spawn(move || {
                let ended = host.run(line);
                let text = format!("{ended:?}");
                assert!(
                    ended.code != Some(0)
                        && (text.contains("no quorum") || text.contains("no leader")),
                    "{text}"
                );
            });
        }
        assert!(alice.run("token list").stderr.contains("no quorum"));
        first.output("cluster recovery-key");
    });
    alice.output("cluster remove 2");
    alice.output("cluster recovery-key");
}

#[tokio::test]
async fn a_token_is_attributed_to_the_operator_who_created_it() {
    let (member, _server) = Machine::created("");
    let (bob, _alice) = (member.log_in("--admin bob"), member.log_in("--admin alice"));
    member.output("token new billing --allow put=orders");
    bob.output("token new shop --allow put=orders");
    let forged = AccessRequest::NewTokenBy {
        issuer: "alice".to_owned(),
        name: "forged".to_owned(),
        hash: format!("sha256:{}", "7".repeat(64)),
        allow: vec!["put=orders".to_owned()],
    };
    let (bob, address) = (profile(&bob), format!("127.0.0.1:{}", member.port + 90));
    let remote = Remote::new(vec![address], Arc::clone(&bob.tls), bob.credentials.clone());
    let reply = remote.ask(&Request::Access(forged), Some(PATIENCE)).await.unwrap();
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");

    let report = member.output("token revoke bob");
    assert!(report.contains("\nstill valid: forged, shop ("), "{report}");
}

#[tokio::test]
async fn a_revoked_certificate_opens_no_port_even_when_its_name_is_used_again() {
    let (member, _server) = Machine::created("");
    let (home, root) =
        (member.log_in("--admin bob"), member.output("token new root --allow admin"));
    let (bob, shop) = (profile(&home), member.output("token new shop --allow put=orders"));
    let as_shop = format!("auth {}\r\n", shop.trim());
    let mut client = send(&bob, member.port + 1, &as_shop).await;
    assert!(received(&mut client).await.starts_with("AUTHORIZED"));
    let as_bob = String::from_utf8(bob.credentials.line().to_vec()).unwrap();
    let mut operator = send(&bob, member.port + 90, &as_bob).await;
    assert!(received(&mut operator).await.contains("authenticated"));
    assert_eq!(http_status(&bob, &member, "/metrics").await, "200");

    let report = home.output("token revoke bob");
    assert!(report.starts_with("revoked bob\nan administrator may"), "{report}");
    assert!(
        report.contains(
            "run `beanpole cluster rotate`, after which fleets need new join tokens\nbob was "
        ) && report.lines().count() == 3,
        "{report}"
    );
    let successor = member.log_in("--admin bob");
    for path in ["/metrics", "/metrics/tubes", "/"] {
        assert_eq!(http_status(&bob, &member, path).await, "403", "{path}");
    }
    assert_eq!(http_status(&bob, &member, "/livez").await, "200");
    assert_eq!(http_status(&profile(&successor), &member, "/metrics").await, "200");
    assert_eq!(received(&mut client).await + &received(&mut operator).await, "");
    let reply = received(&mut send(&bob, member.port + 1, &as_shop).await).await;
    assert!(!reply.starts_with("AUTHORIZED"), "{reply}");
    let root = beanpole_protocol::Credentials::new(root.trim().as_bytes()).unwrap();
    let address = format!("127.0.0.1:{}", member.port + 90);
    let remote = Remote::new(vec![address], Arc::clone(&bob.tls), root);
    let reply = remote.ask(&Request::Status, Some(PATIENCE)).await.unwrap();
    assert!(matches!(&reply, Reply::Refused { reason, .. } if reason.contains("certificate")));
}

#[tokio::test]
async fn a_certificate_of_the_last_release_does_not_pass_for_a_later_token_of_its_name() {
    let (member, _server) = Machine::created("");
    let bob = member.log_in("--admin bob");
    let [ca, ca_key] = ["ca.pem", "ca.key"]
        .map(|name| fs::read_to_string(member.data().join("credentials").join(name)).unwrap());
    let issuer = Issuer::new(ca, ca_key, Duration::from_secs(3600)).unwrap();
    let dir = bob.path("beanpole/profiles/default");
    let request = signing_request(&fs::read_to_string(dir.join("client.key")).unwrap()).unwrap();
    for name in ["bob", "revoked"] {
        let unmarked = issuer.token_certificate(name, None, &request).unwrap();
        fs::write(dir.join("client.pem"), unmarked).unwrap();
        assert_eq!(http_status(&profile(&bob), &member, "/metrics").await, "403", "{name}");
    }
}

#[test]
fn a_revocation_cancels_the_operators_invitations_and_lists_the_redeemed_ones() {
    let (member, _server) = Machine::created("");
    let (bob, login) = (Machine::new(), format!("login {}", member.invite("--admin bob")));
    bob.output(&login);
    let (open, carol) = (bob.json("cluster invite"), bob.log_in("--admin carol"));
    let tokens = member.json("token list");
    let indirect = carol.json("cluster invite");

    let report = member.json("token revoke bob");
    let name = open["name"].as_str().unwrap();
    assert!(!member.output("token list").contains(name), "the invitation is still open");
    let late = Machine::new();
    let ended = late.run(&late.on_loopback(&format!("join {}", open["token"].as_str().unwrap())));
    assert!(ended.stderr.contains("revoked"), "{ended:?}");
    let listed = tokens["tokens"].as_array().unwrap().iter().find(|it| it["name"] == open["name"]);
    assert_eq!(listed.unwrap()["issuers"], json!(["bob"]));
    assert_eq!(report["cancelled"], json!([open["name"]]));
    assert_eq!((&report["remaining"], &report["members_behind"]), (&json!(["carol"]), &json!([])));
    carol.output("cluster status");
    assert_eq!(report["open"], json!([indirect["name"]]));
    let again = bob.run(&login);
    assert!(again.code == Some(1) && again.stderr.contains("revoked"), "{again:?}");

    carol.invite("--agent web --allow put=* --fleet --expires 73h");
    assert!(member.output("token list").contains("in 3 d"));
    assert!(member.output("token revoke carol").contains("fleets without an invitation: web ("));
}

#[test]
fn a_revocation_names_the_members_that_do_not_have_it() {
    let ((first, _server), others) = (Machine::created(""), [Machine::new(), Machine::new()]);
    let join = format!("join {}", printed_token(&first));
    let mut servers = others.each_ref().map(|it| it.start(&it.on_loopback(&join), JOINED));
    first.output("token new shop --allow put=orders");
    servers[1].kill();
    let report = others[0].output("token revoke shop");
    assert!(report.starts_with("revoked shop\nnot yet on: member 3 ("), "{report}");
}
