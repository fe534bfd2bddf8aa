//! Agents and operators keep their files usable.

use std::fs;
use std::path::Path;

use rcgen::{CertificateParams, Issuer, KeyPair, date_time_ymd};

use super::scene::{
    App, FOUNDED, MEMBER, READY, STARTED, address, back_up, log_in, remote_status, start,
};
use crate::support::{Machine, PATIENCE, wait_for_log, wait_until};

/// Gives a profile a certificate of the member's CA that is valid for that year only.
fn certify(profile: &Path, member: &Machine, name: &str, year: i32) {
    let read = |dir: &Path, name: &str| fs::read_to_string(dir.join(name)).expect("it was set up");
    let key = |dir: &Path, name: &str| KeyPair::from_pem(&read(dir, name)).expect("it is a key");
    let credentials = member.data().join("credentials");
    let ca = Issuer::from_ca_cert_pem(&read(&credentials, "ca.pem"), key(&credentials, "ca.key"));
    let mut params = CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    (params.not_before, params.not_after) =
        (date_time_ymd(year, 1, 1), date_time_ymd(year + 1, 1, 1));
    let signed = params.signed_by(&key(profile, "client.key"), &ca.expect("it is a CA"));
    fs::write(profile.join("client.pem"), signed.expect("it can sign").pem()).expect("it is ours");
}

#[test]
fn a_profile_is_renewed_however_the_server_is_named() {
    let (member, _server) = Machine::created("");
    let (operator, address) = (log_in(&member), address(&member));
    let expire = || certify(&operator.path("beanpole/profiles/default"), &member, "ops", 2001);
    expire();
    operator.output(&format!("backup --to backup --server {address}"));
    expire();
    operator.output(&format!("top --once tls:127.0.0.1:{}", member.port + 1));
}

#[test]
fn a_certificate_that_is_not_valid_yet_is_renewed() {
    let (member, _server) = Machine::created("");
    let (mut app, operator) = (App::join(&member), log_in(&member));
    certify(&operator.path("beanpole/profiles/default"), &member, "ops", 2200);
    assert_eq!(remote_status(&operator)["jobs"], 0);
    app.agent.kill();
    certify(&app.file(""), &member, "app", 2200);
    app.restart();
    app.put();
}

#[test]
fn a_restored_member_never_reports_an_empty_address() {
    let (member, mut server) = Machine::created("");
    let restore = back_up(&member);
    server.kill();
    fs::rename(member.data(), member.path("old")).unwrap();
    member.output(&format!("{restore} {MEMBER}"));
    for name in ["credentials", "config.toml"] {
        fs::rename(member.path("old").join(name), member.data().join(name)).unwrap();
    }
    let _server = start(&member, STARTED);
    let ask = || member.run(&format!("cluster status {MEMBER} --json")).stdout;
    wait_until("the member reports its address", PATIENCE, || {
        let status = ask();
        assert!(!status.contains(r#""address":"""#), "{status}");
        status.contains(&address(&member))
    });
}

#[test]
fn an_agent_repairs_a_list_of_members_with_an_empty_address() {
    let (member, _server) = Machine::created("");
    let mut app = App::join(&member);
    let intact = fs::read_to_string(app.file("members")).unwrap();
    app.agent.kill();
    fs::write(app.file("members"), format!(" 127.0.0.1:{}\n", member.port + 1)).unwrap();
    app.restart();
    app.put();
    let is_repaired = || fs::read_to_string(app.file("members")).unwrap() == intact;
    wait_until("the file is repaired", PATIENCE, is_repaired);
}

#[test]
fn an_operator_logs_in_although_each_lookup_takes_five_seconds() {
    let (member, mut operator) = (Machine::new(), Machine::new());
    let line = format!("cluster create --address localhost --port {} --foreground", member.port);
    let _server = member.serve(&line, FOUNDED);
    let library = operator.path("slow_lookup.so");
    let mut compiler = operator.program("cc".as_ref());
    compiler.args(["-shared", "-fPIC", "-o"]).arg(&library);
    compiler.args([
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clusters/recovery/slow_lookup.c"),
        "-ldl",
    ]);
    assert!(compiler.status().unwrap().success());
    operator.wrapper = vec!["env".into(), format!("LD_PRELOAD={}", library.display()).into()];
    operator.output(&format!("login {}", member.invite(&format!("--admin ops {MEMBER}"))));
}

#[test]
fn an_agent_that_cannot_write_its_files_follows_a_rotation() {
    let (member, _server) = Machine::created("");
    let app = App::join(&member);
    app.put();
    fs::create_dir(app.file("client.pem.new")).unwrap();
    member.output(&format!("cluster rotate --wait 0 {MEMBER}"));
    wait_for_log(|| app.machine.log(), "cannot write");
    app.put();
}

/// Moves a job, and then has another operator move it from a copy of the source's directory. Returns the target's jobs.
/// The copy stands for a move that ended before its delete, which holds only for puts with keys, at a client address.
fn move_twice(source: &Machine, line: &str, words: &str) -> u64 {
    let (member, _server) = Machine::created("");
    let (operator, mut server) = (log_in(&member), source.serve(line, words));
    source.output(&format!("tube put mail x {MEMBER}"));
    server.kill();
    let copied = source.program("cp".as_ref()).args(["-a", "beanpole/member", "copy"]).status();
    assert!(copied.is_ok_and(|it| it.success()));
    let moving = format!("move --from unix:{}", source.data().join("client.sock").display());
    server = source.serve(line, words);
    let socket = member.data().join("client.sock");
    assert_eq!(member.json(&format!("{moving} --to unix:{}", socket.display()))["jobs"], 1);
    server.kill();
    fs::remove_dir_all(source.data())
        .and_then(|()| fs::rename(source.path("copy"), source.data()))
        .expect("they are ours");
    let _server = source.serve(line, words);
    let to = format!("--to tls:127.0.0.1:{}", member.port + 1);
    assert_eq!(operator.json(&format!("{moving} {to} --profile default"))["jobs"], 1);
    remote_status(&operator)["jobs"].as_u64().expect("a number")
}

#[test]
fn a_repeated_move_recognizes_the_jobs_of_a_cluster_but_not_of_a_copied_server() {
    let (member, single) = (Machine::new(), Machine::new());
    assert_eq!(move_twice(&member, &member.on_loopback("cluster create"), FOUNDED), 1);
    fs::create_dir_all(single.data()).unwrap();
    assert_eq!(
        move_twice(&single, &format!("-l unix:beanpole/member/client.sock {MEMBER}"), READY),
        2
    );
}

#[test]
fn an_operator_passes_over_a_member_without_a_quorum() {
    let (first, _server) = Machine::created("");
    let (operator, second) = (log_in(&first), Machine::new());
    second.join(&first, "").kill();
    // With another secret, it is cut off from the first.
    first.output(&format!("cluster remove 2 {MEMBER}"));
    fs::write(second.data().join("credentials/secret"), "x".repeat(64)).unwrap();
    let _cut_off = start(&second, STARTED);
    let at_second = format!("--profile default --server {}", address(&second));
    wait_until("it answers", PATIENCE, || {
        operator.run(&format!("cluster status {at_second}")).code == Some(0)
    });
    operator.output(&format!("tube put mail x {at_second},{}", address(&first)));
}

#[test]
fn a_backup_passes_over_a_member_that_cannot_write_a_checkpoint() {
    let ((first, server), second) = (Machine::created(""), Machine::new());
    let (_other, operator) = (second.join(&first, ""), log_in(&first));
    let checkpoints = first.data().join("checkpoints");
    server.while_frozen(|| {
        fs::remove_dir_all(&checkpoints).and_then(|()| fs::write(&checkpoints, "")).unwrap();
    });
    let servers = format!("--server {},{}", address(&first), address(&second));
    operator.output(&format!("backup --to copy --profile default {servers}"));
    wait_for_log(|| first.log(), "no checkpoint could be made");
    wait_for_log(|| first.output("cluster status"), "PROBLEM: member 1 cannot write a checkpoint");
}
