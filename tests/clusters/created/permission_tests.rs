//! Every remote request against every permission and kind of token, and the bounds before authentication.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use beanpole_admin::Remote;
use beanpole_protocol::Credentials;
use beanpole_protocol::admin::{RefusalKind, Reply};
use beanpole_setup::Profile;
use beanpole_tls::{Stream, Tls};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::scene::AGENT;
use crate::support::{Client, Machine, PATIENCE, free_port, now, wait_for_log};

/// It has a line for each variant of `Request`, or its own test does not compile.
const GOLDEN: &str = include_str!("../../../protocol/src/admin/golden/requests.txt");

/// The requests of a read-only operator.
#[rustfmt::skip]
const READING: &[&str] = &[
    "members", "renew", "follow", "status", "check", "memory", "history", "waits", "refusals", "limits", "tubes", "jobs", "job",
    "workers", "rules", "failed", "schedules", "usage", "problems", "findings", "client-address", "server", "stats",
    "pooled-tubes", "newest-jobs", "finished", "series", "confirm", "dependent-agents",
];

/// What a caller may send.
#[derive(Clone, Copy, Debug)]
enum May {
    AllBut(&'static [&'static str]),
    Only(&'static [&'static str]),
}

fn requests() -> Vec<Value> {
    let nobody = format!("127.0.0.1:{}", free_port());
    let golden = GOLDEN.replace("10.0.0.3:11400", &nobody);
    let lines = golden.lines().filter(|line| !line.starts_with('#'));
    let hash = format!("sha256:{}", "0".repeat(64));
    let access = [
        json!({"what": "new-token", "name": "new", "hash": hash, "allow": ["admin"]}),
        json!({"what": "new-token-by", "issuer": "root", "name": "new", "hash": hash, "allow": ["admin"]}),
        json!({"what": "tokens"}),
        json!({"what": "revoke", "name": "new"}),
        json!({"what": "invite", "name": "join-0", "hash": hash, "client": null, "allow": [], "seconds": 9, "uses": 1}),
        // Without a valid claim and signing request, so that no use is spent.
        json!({"what": "redeem", "invitation": "join-0", "claim": "", "signing_request": ""}),
        json!({"what": "renew", "signing_request": ""}),
        json!({"what": "members"}),
        json!({"what": "retire", "name": "new", "all": true}),
        json!({"what": "note-use", "used": [], "unused": []}),
        json!({"what": "invite-fleet", "idle_seconds": 9, "invitation":
            {"name": "join-1", "hash": hash, "client": "web", "allow": [], "seconds": 9, "uses": 1}}),
    ];
    let access = access.map(|mut request| {
        request["do"] = "access".into();
        request
    });
    let others = lines.map(|line| serde_json::from_str::<Value>(line).expect("it is JSON"));
    let follow = json!({"do": "rotation", "what": "follow", "ca": ""});
    others.filter(|it| it["do"] != "access").chain(access).chain([follow]).collect()
}

fn credentials(line: &str) -> Credentials {
    Credentials::new(line.trim().as_bytes()).expect("a name and a token")
}

fn of_invitation(token: &str) -> Credentials {
    let parts: Vec<_> = token.split(['-', '@']).collect();
    credentials(&format!("join-{} {}", parts[3], parts[4]))
}

fn without_certificate(member: &Machine) -> Arc<Tls> {
    let ca = fs::read_to_string(member.data().join("credentials/ca.pem")).expect("it was written");
    Arc::new(Tls::trusting("ca", &ca).expect("it is a certificate"))
}

#[tokio::test]
async fn each_remote_request_needs_its_permission() {
    let (member, _server) = Machine::created("");
    let profile = |options: &str| {
        let (machine, token) = (Machine::new(), member.invite(options));
        machine.output(&format!("login {}", token.replacen("-agent-", "-admin-", 1)));
        (Profile::open(machine.path("beanpole/profiles/default")).unwrap(), machine)
    };
    let ((admin, _home), (agent, _other)) = (profile("--admin ops"), profile(AGENT));
    let (viewer, _third) = profile("--admin viewer --read-only");
    let token = |line: &str| {
        credentials(&member.output(&format!("token new {}", line.replace(' ', " --allow "))))
    };
    let invitation = |options: &str| of_invitation(&member.invite(options));
    let (certified, bare) = (&agent.tls, &without_certificate(&member));
    let (root, revoked) = (token("root admin"), token("gone admin"));
    member.output("token revoke gone");
    let (nothing, members) = (May::Only(&[]), May::Only(&["members"]));
    let callers = [
        (credentials("root wrong-secret-of-sufficient-length"), certified, nothing),
        (credentials("local no-secret-of-sufficient-length"), certified, nothing),
        (revoked, certified, nothing),
        (token("put put=*"), certified, members),
        (token("work work=*"), certified, members),
        (token("look look=*"), certified, members),
        (token("manage manage=*"), certified, members),
        (token("all put=* work=* look=* manage=*"), certified, members),
        (
            token("monitor metrics"),
            certified,
            May::Only(&["members", "server", "status", "problems", "confirm"]),
        ),
        (token("uncertified metrics"), bare, members),
        (agent.credentials.clone(), certified, May::Only(&["members", "renew", "follow"])),
        (invitation(""), bare, May::Only(&["redeem"])),
        (invitation("--agent other --allow put=*"), bare, May::Only(&["redeem"])),
        (invitation("--admin boss"), certified, May::Only(&["redeem"])),
        (root.clone(), bare, members),
        (admin.credentials.clone(), bare, May::Only(&["members", "renew", "follow"])),
        (viewer.credentials.clone(), bare, May::Only(&["members", "renew", "follow"])),
        (viewer.credentials.clone(), &viewer.tls, May::Only(READING)),
        (root, certified, May::AllBut(&["redeem", "renew", "follow"])),
        (admin.credentials.clone(), &admin.tls, May::AllBut(&["redeem"])),
    ];
    let (requests, address) = (requests(), format!("127.0.0.1:{}", member.port + 90));
    for (credentials, tls, may) in callers {
        let caller = credentials.name().to_owned();
        let remote = Remote::new(vec![address.clone()], Arc::clone(tls), credentials);
        for request in &requests {
            let name = request.get("what").unwrap_or(&request["do"]).as_str().unwrap();
            let is_change =
                name == "limits" && request.as_object().unwrap().values().any(Value::is_u64);
            let name = if is_change { "change-limits" } else { name };
            let parsed = beanpole_json::decode_request(request.to_string().as_bytes()).unwrap();
            let reply = remote.ask(&parsed, Some(PATIENCE)).await.unwrap();
            let is_denied = matches!(&reply, Reply::Refused { reason, kind, .. }
                if *kind == RefusalKind::Denied || reason.starts_with("authentication failed"));
            let is_allowed = match may {
                May::AllBut(names) => !names.contains(&name),
                May::Only(names) => names.contains(&name),
            };
            assert_eq!(!is_denied, is_allowed, "{caller} may {may:?}, and {request} got {reply:?}");
        }
    }
    wait_for_log(|| member.log(), "ops at 127.0.0.1");
}

#[tokio::test]
async fn connections_are_bounded_in_size_time_and_number_before_authentication() {
    let (member, server) = Machine::created("");
    let (port, operator) = (member.port + 90, Machine::new());
    operator.output(&format!("login {}", member.invite("--admin ops")));
    let (tls, address) = (without_certificate(&member), format!("127.0.0.1:{port}"));
    let connect = async || {
        let socket = beanpole_system::net::Socket::connect(address.parse().unwrap()).await.unwrap();
        let mut stream = Stream::from(socket);
        tls.dial(&mut stream, &address).await.unwrap();
        stream
    };
    // Returns how long the member keeps a connection that has sent this.
    let life = async |sent: &[u8]| {
        let (started, mut stream, mut reply) = (now(), connect().await, Vec::new());
        stream.write_all(sent).await.unwrap();
        drop(tokio::time::timeout(PATIENCE, stream.read_to_end(&mut reply)).await.unwrap());
        assert_eq!(String::from_utf8_lossy(&reply), "");
        now() - started
    };
    let (long, silent) = (life(&[b'a'; 300]).await, life(b"auth ").await);
    assert!(silent >= Duration::from_secs(2) && long < silent, "{long:?} {silent:?}");
    life(b"{\"do\":\"status\"}\n").await;

    let sockets = || {
        let files = fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap();
        files.count()
    };
    let (before, started) = (sockets(), now());
    let mut idle: Vec<_> = (0..150).map(|_| Client::tcp(port).unwrap()).collect();
    idle.iter_mut().for_each(|client| drop(client.send(&[0x16])));
    while now() - started < Duration::from_secs(1) {
        assert!(sockets() <= before + 64 + 8, "more than 64 handshakes at a time");
    }
    assert!(idle.iter_mut().all(|client| client.is_closed_within(PATIENCE)));
    assert_eq!(operator.json("cluster status")["phase"], "serving");
}
