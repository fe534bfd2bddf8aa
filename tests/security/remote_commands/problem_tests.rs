//! The problems at the end of `cluster status`.

use std::fs;
use std::process::Command;
use std::time::Duration;

use beanpole_testbed::slow_fsync;
use serde_json::{Value, json};

use super::scene::{Scene, text};
use crate::migration::import::scene::server;
use crate::support::{Machine, Server, ServerOptions, Target};

/// The texts of the problems of one kind.
fn problems(status: &Value, kind: &str) -> Vec<String> {
    let all = status["problems"].as_array().unwrap_or_else(|| panic!("{status}"));
    let found = all.iter().filter(|problem| problem["kind"] == kind);
    found.map(|problem| problem["text"].as_str().expect("a text").to_owned()).collect()
}

#[test]
fn other_settings_a_full_disk_and_an_unreachable_member_are_reported() {
    let variables = [("BEANPOLE_JOB_SIZE_MAX", "1000"), ("BEANPOLE_DISK_FREE_MIN", "1000T")];
    let (scene, second) = (Scene::start(), Machine::with_variables(&variables));
    let (mut server, port) = (second.join(&scene.member, ""), second.port);
    let status = scene.operator.json("cluster status");
    let expected = "the setting job_size_max differs: 1000 on member 2; 65535 on member 1";
    assert_eq!(problems(&status, "settings"), [expected]);
    assert_eq!(
        problems(&status, "disk-full"),
        ["the disk of member 2 is full, so it refuses puts"]
    );
    assert_eq!(json!(problems(&status, "unreachable")), json!([]));

    server.kill();
    let shown = scene.operator.output("cluster status");
    let expected =
        format!("\nPROBLEM: member 1 cannot reach member 2 at 127.0.0.1:{}: ", port + 90);
    assert!(shown.contains(&expected) && shown.contains("\n    fix: start that member"), "{shown}");
}

#[test]
fn a_certificate_near_expiry_is_reported_unless_it_renews_itself() {
    let (scene, manual) = (Scene::start(), Machine::new());
    assert_eq!(json!(problems(&scene.member.json("cluster status"), "certificate")), json!([]));
    let [certificate, key] = ["member.pem", "member.key"].map(|name| scene.credential(name));
    let flags =
        ["--tls-certificate", &certificate, "--tls-key", &key, "--tls-listen", "127.0.0.1:0"];
    let _server = server(Target::Beanpole, &manual.path("data"), &flags);
    let status = manual.json(&format!("cluster status -b {}", text(&manual.path("data"))));
    let found = problems(&status, "certificate");
    assert!(
        found.len() == 1 && found[0].starts_with("the certificate of member 1 expires in "),
        "{status}"
    );
}

#[test]
fn a_name_that_no_longer_resolves_is_reported_although_its_link_works() {
    let second = Machine::new();
    let (library, record) = (text(&second.path("outage.so")), second.path("second.test"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clusters/manual/outage.c");
    let compiled =
        Command::new("cc").args(["-shared", "-fPIC", source, "-ldl", "-o", &library]).status();
    assert!(compiled.expect("cc is installed").success());
    fs::write(&record, "127.0.0.1").expect("the directory is writable");
    let records = text(&second.path(""));
    let variables = [("LD_PRELOAD", library.as_str()), ("OUTAGE", &records)];
    let scene = Scene::with(&variables);
    let token = scene.member.json("cluster invite")["token"].clone();
    let join = format!("join {} --address second.test", token.as_str().expect("a token"));
    let host = Machine::with_variables(&variables);
    let port = host.port;
    let _server =
        host.serve(&format!("{join} --port {port} --foreground"), "This host is member 2");
    assert_eq!(json!(problems(&scene.member.json("cluster status"), "dns")), json!([]));

    fs::remove_file(record).expect("it was written");
    let status = scene.member.json("cluster status");
    let expected = format!("member 1 cannot resolve member 2 at second.test:{}: ", port + 90);
    assert!(
        matches!(&problems(&status, "dns")[..], [text] if text.starts_with(&expected)),
        "{status}"
    );
}

#[test]
#[ignore = "release: long"]
fn a_slow_disk_is_reported() {
    let machine = Machine::new();
    let library = slow_fsync(&machine.path(""), Duration::from_millis(110)).expect("it compiles");
    let options = ServerOptions { data: Some(machine.path("data")), ..Default::default() };
    let mut server =
        Server::preloading(Target::Beanpole, options, Some(library)).expect("it starts");
    let slow = || problems(&machine.json("cluster status -b data"), "disk-slow");
    assert_eq!(slow(), [""; 0], "a few fsyncs prove nothing");
    let mut client = server.connect();
    for _ in 0..100 {
        client.put("0 0 60", b"x").expect("it answers");
    }
    let found = slow();
    let expected = "the disk of member 1 is slow: an fsync has taken ";
    assert!(matches!(&found[..], [text] if text.starts_with(expected)), "{found:?}");
}
