//! `top`, `move`, `import` and `health`.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::thread;

use serde_json::json;

use super::scene::{Scene, text};
use crate::migration::import::scene::server;
use crate::support::{Machine, Server, ServerOptions, Target, left_out};

#[test]
fn top_and_health_need_no_option_on_a_member_or_with_a_profile() {
    let scene = Scene::start();
    scene.operator.output("tube put mail hello");
    for host in [&scene.member, &scene.operator] {
        let top = host.json("top --once");
        assert_eq!(top["server"]["current-jobs-ready"], 1, "{top}");
        assert_eq!(top["cluster"]["this_member"], 1, "{top}");
        assert_eq!(host.output("health --ready"), "serving\n");
        assert_eq!(host.json("health"), json!({"phase": "serving", "is_healthy": true}));
    }
    let screen = scene.operator.output("top --once --every 1");
    assert!(screen.contains("\nmail ") && screen.contains("leader"), "{screen}");

    let stranger = Machine::new();
    let flags = scene.flags("viewer", "--allow look=*");
    for line in [scene.tls_address.clone(), format!("--server {}", scene.member_address)] {
        let top = stranger.json(&format!("top {line} --once {flags}"));
        assert_eq!(top["server"]["current-jobs-ready"], 1, "{top}");
    }
    scene.member.output("token revoke viewer");
    let denied = stranger.run(&format!("top {} --once {flags}", scene.tls_address));
    assert!(
        denied.code == Some(69) && denied.stderr.contains("authentication failed"),
        "{denied:?}"
    );
}

#[test]
fn move_uses_the_cluster_for_the_side_that_is_left_out() {
    let scene = Scene::start();
    let mut plain = Server::start(Target::Beanpole, ServerOptions::default());
    let (mut client, address) = (plain.connect(), plain.address());
    for _ in 0..40 {
        client.put("0 0 60", &[b'x'; 60_000]).expect("the server answers");
    }
    let row = json!({"tube": "default", "state": "ready", "arrived": 40, "at_source": 0, "at_target": 40});
    let moved = json!({"jobs": 40, "reserved": 0, "is_dry_run": false, "summary": [row], "refused": [], "may_run_twice": []});
    assert_eq!(
        scene.operator.json(&format!("move --from {address} --dry-run")),
        json!({"jobs": 40, "reserved": 0, "is_dry_run": true})
    );
    assert_eq!(scene.member.json("cluster status")["jobs"], 0);
    assert_eq!(scene.operator.json(&format!("move --from {address} -y")), moved);
    assert_eq!(scene.member.json("cluster status")["jobs"], 40);
    assert_eq!(scene.member.json(&format!("move --to {address}")), moved);

    let flags = scene.flags("mover", "--allow put=* --allow work=* --allow look=*");
    let (stranger, to) = (Machine::new(), &scene.tls_address);
    let unclear = stranger.run(&format!("move --from {address} --to {to} {flags}"));
    assert!(unclear.code == Some(5) && unclear.stderr.contains("tls:HOST:PORT"), "{unclear:?}");
    assert_eq!(stranger.json(&format!("move --from {address} --to tls:{to} {flags}")), moved);
    assert_eq!(scene.operator.json(&format!("move --to {address}")), moved);

    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let mock = listener.local_addr().expect("it is bound");
    let first_line = thread::spawn(move || {
        let (stream, _) = listener.accept().expect("the command connects");
        BufReader::new(stream).lines().next().expect("it sends a line").expect("it is text")
    });
    assert_eq!(scene.operator.run(&format!("move --from {mock}")).code, Some(69));
    assert_eq!(first_line.join().expect("it has read"), "stats", "a plaintext side gets no token");
}

#[test]
fn import_reaches_a_secure_cluster_in_each_way() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("an import into a secure cluster: beanstalkd is not installed");
    }
    let scene = Scene::start();
    for (before, host) in [&scene.member, &scene.operator].into_iter().enumerate() {
        let binlog = tempfile::tempdir().expect("a temporary directory can be made");
        let mut old = server(Target::Beanstalkd, binlog.path(), &[]);
        old.connect().put("0 0 60", b"hello").expect("the server answers");
        drop(old);
        let line = format!("import --from {} --to -y", text(binlog.path()));
        assert_eq!(host.json(&format!("{line} --dry-run"))["tubes"][0]["ready"], 1);
        assert_eq!(scene.member.json("cluster status")["jobs"], before);
        assert_eq!(host.json(&line)["imported"], 1);
        assert_eq!(host.json(&line)["imported"], 0, "the repetition is recognized");
        assert_eq!(scene.member.json("cluster status")["jobs"], before + 1);
    }
}
