//! The settings, directories and addresses that `cluster create` and `join` give a member.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::symlink;

use super::scene::{CREATED, JOINED, printed_token};
use crate::support::Machine;

fn configuration(machine: &Machine) -> String {
    fs::read_to_string(machine.data().join("config.toml")).expect("it was written")
}

#[test]
fn a_joining_member_takes_the_settings_that_must_agree() {
    let first = Machine::new();
    let config = first.data().join("config.toml");
    fs::create_dir_all(first.data()).unwrap();
    fs::write(&config, "job_size_max = \"256K\"\n").unwrap();
    let _first = first.start(&first.on_loopback("cluster create"), CREATED);
    let second = Machine::new();
    let _second =
        second.start(&second.on_loopback(&format!("join {}", printed_token(&first))), JOINED);
    let written = configuration(&second);
    assert!(
        written.contains("job_size_max = 262144") && !written.contains("lease_ms"),
        "{written}"
    );
    let status = second.output("cluster status");
    assert!(!status.contains("differs"), "{status}");
}

#[test]
fn create_saves_the_flags_of_the_server_and_a_repetition_keeps_them() {
    let (machine, mut server) = Machine::created("-z 1M --memory 200M --certificate-life 2d");
    assert_eq!(machine.json("cluster memory")["budget"], 200 << 20);
    server.kill();
    let _server = machine.start(&machine.on_loopback("cluster create"), CREATED);
    let written = configuration(&machine);
    for line in ["job_size_max = \"1M\"", "memory = \"200M\"", "tls_certificate_life = \"2d\""] {
        assert!(written.contains(line), "{written}");
    }
}

#[test]
fn settings_with_which_no_member_starts_are_refused_before_anything_is_written() {
    let machine = Machine::new();
    let old = "job_size = 100\n";
    fs::write(machine.path("typo.toml"), old).unwrap();
    for (options, cause) in [
        ("--memory 1M", "memory"),
        ("-F", "fsyncs every write"),
        ("--tokens tokens", "sets up TLS and tokens"),
        ("--tls-names a/b", "tls_names"),
        ("--config typo.toml", "unknown key job_size"),
    ] {
        let ended = machine.run(&machine.on_loopback(&format!("cluster create {options}")));
        assert!(ended.code == Some(5) && ended.stderr.contains(cause), "{options}: {ended:?}");
        assert!(!machine.data().exists(), "{options}");
    }
    assert_eq!(fs::read_to_string(machine.path("typo.toml")).unwrap(), old);
}

#[test]
fn create_uses_the_data_directory_of_the_container_image_and_a_linked_configuration() {
    let machine = Machine::new();
    fs::write(machine.path("managed.toml"), "# managed\n").unwrap();
    symlink("managed.toml", machine.path("link.toml")).unwrap();
    let mut command = machine.command(&machine.on_loopback("cluster create --config link.toml"));
    let _server = machine.spawn(command.env("BEANPOLE_DATA_DIR", machine.path("volume")));
    crate::support::wait_for_log(|| machine.log(), CREATED);
    assert!(machine.path("volume/credentials/ca.pem").exists() && !machine.data().exists());
    assert!(machine.path("link.toml").is_symlink());
    assert!(fs::read_to_string(machine.path("managed.toml")).unwrap().contains("[cluster]"));
    assert!(!machine.log().contains("cluster init"), "{}", machine.log());
}

#[test]
fn a_member_with_a_name_listens_on_both_ip_versions() {
    let machine = Machine::new();
    let line = format!("cluster create --address localhost --port {} --foreground", machine.port);
    let _server = machine.start(&line, CREATED);
    let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
    for port in [machine.port + 1, machine.port + 90] {
        TcpStream::connect(("127.0.0.1", port)).unwrap();
        assert_eq!(TcpStream::connect(("::1", port)).is_ok(), has_ipv6);
    }
}

#[test]
fn an_operator_keeps_using_the_only_address_that_works_from_outside() {
    let (member, ops) = (Machine::new(), Machine::new());
    member.start(&member.on_loopback("cluster create --tls-names 127.0.0.2"), CREATED).kill();
    // It now listens only on the second address, so the one that it advertises reaches nothing.
    let (config, port) = (member.data().join("config.toml"), member.port + 90);
    let listen = |host: &str| format!("\nlisten = \"{host}:{port}\"");
    fs::write(&config, configuration(&member).replace(&listen("127.0.0.1"), &listen("127.0.0.2")))
        .unwrap();
    let _server = member.start(&format!("--config {}", config.display()), "ready, listening");
    assert!(TcpStream::connect(("127.0.0.1", port)).is_err());
    let token = member.invite("--admin ops");
    ops.output(&format!("login {token} --server 127.0.0.2:{port}"));
    for _ in 0..2 {
        assert_eq!(ops.json("cluster status")["phase"], "serving");
    }
}

#[test]
fn create_makes_no_second_cluster_where_peers_expect_a_member() {
    let (first, mut server) = Machine::created("");
    let second = Machine::new();
    let _second =
        second.start(&second.on_loopback(&format!("join {}", printed_token(&first))), JOINED);
    server.kill();
    for name in ["identity", "wal", "checkpoints", "runs", "catalog", "history"] {
        let path = first.data().join(name);
        drop((fs::remove_file(&path), fs::remove_dir_all(&path)));
    }
    let refused = first.run(&first.on_loopback("cluster create"));
    assert!(refused.code == Some(1) && refused.stderr.contains("--replace ID"), "{refused:?}");
    fs::remove_dir_all(first.data()).unwrap();
    let refused = first.run(&first.on_loopback("cluster create"));
    assert!(refused.code == Some(1) && refused.stderr.contains("--replace ID"), "{refused:?}");
}
