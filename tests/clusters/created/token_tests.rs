//! Join tokens and client tokens, as an operator uses and mistypes them.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use super::scene::{AGENT, AGENT_READY, CREATED, JOINED, printed_token};
use crate::support::{Client, Machine, PATIENCE, Target, now, run_to_end};

#[test]
fn a_wrong_expired_used_or_revoked_join_token_is_explained_and_changes_nothing() {
    let ((first, _server), (stranger, _other)) = (Machine::created(""), Machine::created(""));
    let expired = first.invite("--expires 1s");
    let (good, used, agent) = (first.invite(""), first.invite("--admin ops"), first.invite(AGENT));
    Machine::new().output(&format!("login {used}"));
    let revoked = first.json("cluster invite");
    first.output(&format!("token revoke {}", revoked["name"].as_str().unwrap()));
    let (front, addresses) = good.split_once('@').unwrap();
    let foreign = printed_token(&stranger);
    sleep(Duration::from_secs(2));
    let state = || {
        let tokens = first.json("token list")["tokens"].as_array().unwrap().clone();
        let tokens: Vec<_> =
            tokens.iter().map(|it| (it["name"].clone(), it["uses_left"].clone())).collect();
        (tokens, first.json("cluster status")["voters"].clone())
    };
    let (before, machine) = (state(), Machine::new());
    let join = |token: &str| machine.on_loopback(&format!("join {token}"));
    for (line, cause) in [
        (join(&front[..60]), "invalid join token"),
        (join(&format!("{}00000000@{addresses}", &front[..front.len() - 8])), "the token is wrong"),
        (join(&format!("{}@{addresses}", foreign.split_once('@').unwrap().0)), "does not match"),
        (join(&expired), "has expired"),
        (join(revoked["token"].as_str().unwrap()), "revoked"),
        (format!("login {used}"), "used up"),
        (join(&agent), "has the role agent"),
        (format!("login {agent}"), "has the role agent"),
        (join(&agent.replacen("-agent-", "-member-", 1)), "not for a member"),
    ] {
        let ended = machine.run(&line);
        assert!(ended.code != Some(0) && ended.stderr.contains(cause), "{cause}: {ended:?}");
        // A message begins with the path of the program, which may look like a token.
        let program = Target::Beanpole.program().unwrap();
        let message = ended.stderr.replace(program.to_str().unwrap(), "");
        assert!(!message.contains("beanpole-"), "the token is repeated: {ended:?}");
        assert_eq!(fs::read_dir(machine.path("")).unwrap().count(), 0, "{cause}");
    }
    assert_eq!(state(), before);

    // The role in a token is only a hint: the permissions are those of the invitation.
    machine.output(&format!("login {}", agent.replacen("-agent-", "-admin-", 1)));
    let ended = machine.run("cluster invite");
    assert!(ended.stderr.contains("lacks the permission admin"), "{ended:?}");
}

#[test]
fn create_keeps_the_jobs_of_a_single_server_and_a_revocation_reaches_every_member() {
    let [first, second, mut app] = [(); 3].map(|()| Machine::new());
    let line = format!("-l 127.0.0.1 -p {} -b {}", first.port + 1, first.data().display());
    fs::create_dir_all(first.data()).unwrap();
    let mut single = first.start(&line, "listening");
    let mut client = Client::tcp(first.port + 1).unwrap();
    client.ask("use lasting").unwrap();
    assert_eq!(client.put("0 0 10", b"kept").unwrap(), "INSERTED 1");
    assert!(first.run(&first.on_loopback("cluster create")).stderr.contains("a server is running"));
    single.kill();

    let _first = first.start(&first.on_loopback("cluster create"), CREATED);
    fs::write(second.path("token"), format!("\u{feff}{}\r\n", printed_token(&first))).unwrap();
    let _second = second.start(&second.on_loopback("join token"), JOINED);
    fs::write(app.path("token"), second.output(&format!("cluster invite {AGENT}"))).unwrap();
    app.wrapper = ["sh", "-c", r#"exec "$0" "$@" <token"#].map(Into::into).to_vec();
    let line = format!("agent --join - --foreground --listen 127.0.0.1:{}", app.port + 1);
    let _agent = app.start(&line, AGENT_READY);
    let mut client = Client::tcp(app.port + 1).unwrap();
    client.ask("watch lasting").unwrap();
    assert!(client.ask("reserve-with-timeout 20").unwrap().starts_with("RESERVED 1 4"));

    let token = first.output("token new shop --allow put=orders");
    let secret = token.split_whitespace().nth(1).unwrap();
    let is_accepted = |member: &Machine| {
        let mut client = Client::unix(&member.data().join("client.sock")).unwrap();
        let reply = client.ask(&format!("auth shop {secret}")).unwrap_or_default();
        reply.starts_with("AUTHORIZED")
    };
    let everywhere = |expected: bool| {
        let deadline = now() + PATIENCE;
        while [&first, &second].into_iter().any(|member| is_accepted(member) != expected) {
            assert!(now() < deadline, "accepted is not {expected} on all members");
        }
    };
    everywhere(true);
    let list = second.output("token list");
    assert!(
        list.contains("shop") && list.contains("put=orders") && !list.contains(secret),
        "{list}"
    );
    for file in fs::read_dir(second.data().join("wal")).unwrap() {
        let bytes = fs::read(file.unwrap().path()).unwrap_or_default();
        assert_eq!(memchr::memmem::find(&bytes, secret.as_bytes()), None);
    }
    second.output("token revoke shop");
    everywhere(false);

    let (agent, began) = (AGENT.split(' ').nth(1).unwrap(), now());
    first.output(&format!("token revoke {agent}"));
    let is_early = || now() - began < Duration::from_secs(30);
    while client.ask("stats-tube lasting").is_ok() && is_early() {}
    assert!(is_early(), "the agent has kept its client");
    assert!(app.log().contains("was revoked"), "{}", app.log());
}

#[test]
fn a_mistaken_repetition_changes_nothing() {
    let ((first, _server), second) = (Machine::created(""), Machine::new());
    let join = second.on_loopback(&format!("join {}", printed_token(&first)));
    let _second = second.start(&join, JOINED);
    let linked = Machine::new();
    fs::create_dir_all(linked.data()).unwrap();
    std::os::unix::fs::symlink(linked.path(""), linked.data().join("credentials")).unwrap();
    for (machine, line, cause) in [
        (&second, format!("{join} --replace 2"), "member 2 itself"),
        (
            &first,
            first.on_loopback("cluster create").replace("127.0.0.1", "localhost"),
            "already set up as 127.0.0.1:",
        ),
        (&linked, linked.on_loopback("cluster create"), "symbolic link"),
    ] {
        let ended = machine.run(&line);
        assert!(ended.code != Some(0) && ended.stderr.contains(cause), "{cause}: {ended:?}");
    }
    assert_eq!(first.json("cluster status")["voters"][0].as_array().unwrap().len(), 2);
}

#[test]
fn a_revocation_covers_open_invitations_and_named_credentials_beat_a_profile() {
    let ((first, _server), ops) = (Machine::created(""), Machine::new());
    let token = first.invite("--admin bob --uses 2");
    ops.output(&format!("login {token}"));
    fs::write(ops.path("viewer"), first.output("token new w-2 --allow look=*")).unwrap();
    let ended = first.run("cluster invite --admin w --uses 2");
    assert!(ended.stderr.contains("w-2 already exists"), "{ended:?}");

    let (ca, port) = ("beanpole/profiles/default/ca.pem", first.port + 90);
    let line = format!("token list --server 127.0.0.1:{port} --tls-ca {ca} --token-file viewer");
    let ended = run_to_end(ops.command(&line).env("BEANPOLE_PROFILE", "default")).unwrap();
    assert!((ended.stdout + &ended.stderr).contains("lacks the permission admin"));

    first.output("token revoke bob");
    assert!(Machine::new().run(&format!("login {token}")).stderr.contains("revoked"));
}
