//! Whatever a start needs is verified while the server runs, and is written again or reported.

use std::fs::{self, File};
use std::os::unix::fs::chown;

use rustix::process::Signal;

use super::scene::{Scene, Setup, expect_jobs, put_jobs, shell};
use crate::support::{
    Client, MEMBER, Machine, PATIENCE, Process, left_out, wait_for_log, wait_until,
};

const STATUS: &str = "cluster status --fail-on problem -b data";
const JOBS: u64 = 20;

fn start(machine: &Machine) -> Process {
    machine.serve("--config config -l unix:socket", "ready, listening")
}

fn client(machine: &Machine) -> Client {
    Client::unix(&machine.path("socket")).expect("it listens")
}

/// A single server whose log has been purged, so that it needs its checkpoints.
fn filled() -> (Machine, Process) {
    let machine = Machine::new();
    fs::write(machine.path("config"), "data_dir = 'data'").expect("it is ours");
    let server = start(&machine);
    put_jobs(&mut client(&machine), JOBS);
    for copy in ["first", "second"] {
        client(&machine).expect("pause-tube default 0", "PAUSED");
        machine.output(&format!("backup -b data --to {copy}"));
    }
    machine.output(STATUS);
    (machine, server)
}

fn stop(mut server: Process) {
    server.signal(Signal::TERM).expect("it runs");
    assert!(server.wait_for_end(PATIENCE).expect("it exits").success());
}

#[track_caller]
fn expect_refusal(machine: &Machine, line: &str, words: &str) {
    let ended = machine.run(line);
    assert!(ended.code == Some(1) && ended.stdout.contains(words), "{line}: {ended:?}");
}

#[test]
fn a_server_whose_status_says_ok_starts_again_with_its_jobs() {
    for fault in [
        "rm data/identity",
        "echo garbage > data/identity",
        "head -c 8192 /dev/zero 1<> data/wal/hard",
        "rm -r data/checkpoints",
        "truncate -s 100 data/checkpoints/checkpoint-*",
    ] {
        let (machine, mut server) = filled();
        server.while_frozen(|| shell(&machine, fault));
        wait_until(fault, PATIENCE, || machine.run(STATUS).code == Some(0));
        server.kill();
        let _server = start(&machine);
        expect_jobs(&mut client(&machine), JOBS);
    }
}

#[test]
fn a_stop_saves_the_jobs_into_an_emptied_or_new_directory() {
    for fault in ["rm -r data/*", "rm -r data", "rm -r data && mkdir data", "rm data/checkpoints/*"]
    {
        let (machine, server) = filled();
        server.while_frozen(|| shell(&machine, fault));
        stop(server);
        let _server = start(&machine);
        expect_jobs(&mut client(&machine), JOBS);
    }
}

#[test]
fn a_deleted_directory_is_written_again_without_a_request() {
    let (machine, mut server) = filled();
    server.while_frozen(|| shell(&machine, "rm -r data"));
    wait_until("it answers, and is whole", 2 * PATIENCE, || machine.run(STATUS).code == Some(0));
    assert_eq!(machine.run("-b data -l unix:other").code, Some(10), "it is locked again");
    server.kill();
    let _server = start(&machine);
    expect_jobs(&mut client(&machine), JOBS);
}

#[test]
fn a_deleted_directory_is_not_created_in_another_parent() {
    let machine = Machine::new();
    shell(&machine, "mkdir volume && echo \"data_dir = 'volume/data'\" > config");
    let server = start(&machine);
    put_jobs(&mut client(&machine), JOBS);
    server.while_frozen(|| shell(&machine, "rm -r volume && mkdir volume"));
    wait_for_log(|| machine.log(), "its data directory volume/data was deleted");
    shell(&machine, "! test -e volume/data && mkdir volume/data");
    stop(server);
    let _server = start(&machine);
    expect_jobs(&mut client(&machine), JOBS);
}

#[test]
fn the_files_of_another_server_are_reported_and_left_alone() {
    let (machine, server) = filled();
    stop(server);
    shell(&machine, "mv data other");
    let server = start(&machine);
    put_jobs(&mut client(&machine), 3);
    server.while_frozen(|| shell(&machine, "rm -r data/* && cp -a other/* data/"));
    wait_until("it answers", PATIENCE, || machine.run(STATUS).code == Some(1));
    expect_refusal(&machine, STATUS, "files in data were replaced");
    stop(server);
    shell(
        &machine,
        "for it in identity wal checkpoints; do diff -r other/$it data/$it || exit; done",
    );
    let _server = start(&machine);
    expect_jobs(&mut client(&machine), JOBS);
}

#[test]
fn an_older_copy_of_the_log_is_a_problem_until_it_is_moved_away() {
    for (is_copied_live, fault) in [
        (false, "rm -r data/wal && cp -a older data/wal"),
        (true, "rm -r data/wal && cp -a older data/wal"),
        (false, "cp older/hard data/wal/"),
    ] {
        let machine = Machine::new();
        fs::write(machine.path("config"), "data_dir = 'data'").expect("it is ours");
        stop(start(&machine));
        shell(&machine, "cp -a data/wal older");
        stop(start(&machine));
        let server = start(&machine);
        if is_copied_live {
            let copy = "rm -r older && mkdir older && cp data/wal/hard data/wal/log-* older";
            server.while_frozen(|| shell(&machine, copy));
        }
        put_jobs(&mut client(&machine), JOBS);
        // The server's next write would repair a file that was overwritten in place.
        wait_until(fault, PATIENCE, || {
            server.while_frozen(|| shell(&machine, fault));
            machine.run(STATUS).stdout.contains("files in data/wal were replaced")
        });
        shell(&machine, "mv data/wal aside");
        stop(server);
        let _server = start(&machine);
        expect_jobs(&mut client(&machine), JOBS);
    }
}

#[test]
fn a_deleted_lock_file_is_locked_again() {
    let (machine, _server) = filled();
    let lock = machine.path("data/lock");
    fs::remove_file(&lock).unwrap();
    machine.output(STATUS);
    assert!(File::open(&lock).unwrap().try_lock().is_err());

    let other = File::create(machine.path("other")).unwrap();
    other.lock().unwrap();
    fs::rename(machine.path("other"), &lock).unwrap();
    expect_refusal(&machine, STATUS, "could not start again");
    drop(other);
    wait_until("it has the lock", PATIENCE, || machine.run(STATUS).code == Some(0));
    assert!(File::open(&lock).unwrap().try_lock().is_err());
}

#[test]
fn a_directory_that_a_start_could_not_write_to_is_a_problem() {
    let machine = Machine::new();
    let is_root = rustix::process::geteuid().is_root();
    shell(&machine, "chmod 777 . && mkdir data");
    if is_root && chown(machine.path("data"), Some(65534), None).is_err() {
        return left_out("missing permissions: there is no other user than root");
    }
    let user = if is_root { " -u nobody" } else { "" };
    let _server = machine.serve(&format!("-b data -l unix:socket{user}"), "ready, listening");
    for path in ["data", "data/wal", "data/checkpoints", "data/runs", "data/lock"] {
        machine.output(STATUS);
        shell(&machine, &format!("chmod u-w {path}"));
        let ended = machine.run(STATUS);
        shell(&machine, &format!("chmod u+w {path}"));
        assert!(ended.stdout.contains(&format!("cannot write to {path}:")), "{ended:?}");
    }
}

#[test]
fn a_moved_directory_is_a_problem_and_no_queue_is_written_in_its_place() {
    let (machine, server) = filled();
    server.while_frozen(|| shell(&machine, "mv data moved && mkdir data"));
    expect_refusal(&machine, &STATUS.replace("data", "moved"), "was moved or unmounted");
    let undo = "! test -e data/identity -o -e data/checkpoints && rm -r data && mv moved data";
    server.while_frozen(|| shell(&machine, undo));
    machine.output(STATUS);
}

#[test]
fn a_configuration_that_would_not_open_the_queue_is_a_problem() {
    let (machine, _server) = filled();
    for fault in ["echo 'mistake = 1' >> config", ": > config", "rm config"] {
        shell(&machine, fault);
        expect_refusal(&machine, STATUS, "PROBLEM (reload)");
        shell(&machine, "echo \"data_dir = 'data'\" > config");
        machine.output(STATUS);
    }
}

#[test]
fn a_member_that_could_not_start_again_cannot_be_stopped() {
    let scene = Scene::empty(Setup::Created);
    let (host, check) = (&scene.hosts[1], format!("cluster check {MEMBER}"));
    for name in ["config.toml", "credentials/secret", "credentials/ca.key"] {
        wait_until("it can be stopped", PATIENCE, || host.run(&check).code == Some(0));
        fs::rename(host.data().join(name), host.path("aside")).unwrap();
        expect_refusal(host, &check, "start again");
        scene.until_problems(0, "start again", 1);
        fs::rename(host.path("aside"), host.data().join(name)).unwrap();
    }
}

#[test]
fn a_member_that_has_lost_its_declaration_cannot_be_stopped() {
    let scene = Scene::empty(Setup::Declared);
    let (host, check) = (&scene.hosts[0], format!("cluster check {MEMBER}"));
    wait_until("it can be stopped", PATIENCE, || host.run(&check).code == Some(0));
    fs::remove_file(host.path("cluster.toml")).unwrap();
    expect_refusal(host, &check, "start again");
}

#[test]
fn the_check_before_an_upgrade_fails_without_the_keys_of_a_declared_member() {
    let scene = Scene::empty(Setup::Declared);
    let host = &scene.hosts[0];
    let check = format!(
        "member --check-start --declaration cluster.toml --address 127.0.0.1:{}",
        host.port + 90
    );
    for (name, damage) in [("secret", "rm"), ("member.key", "echo x >"), ("ca.key", "echo x >")] {
        host.output(&check);
        let path = format!("beanpole/member/credentials/{name}");
        shell(host, &format!("cp {path} saved && {damage} {path}"));
        assert_eq!(host.run(&check).code, Some(5), "{name}");
        shell(host, &format!("cp saved {path}"));
    }
}

#[test]
#[ignore = "release: damage"]
fn a_changed_secret_is_a_problem_without_a_backup() {
    for setup in [Setup::Created, Setup::Declared] {
        let scene = Scene::empty(setup);
        let path = scene.hosts[1].data().join("credentials/secret");
        fs::write(path, "0123456789abcdef".repeat(4)).unwrap();
        scene.until_problems(0, "key-files", 1);
    }
}

#[test]
#[ignore = "release: damage"]
fn a_member_repairs_a_deleted_run_file_that_nobody_reads() {
    let mut scene = Scene::filled(Setup::Declared);
    fs::remove_file(scene.flip(1)).unwrap();
    wait_for_log(|| scene.hosts[1].log(), "found a damaged file");
    scene.expect_whole();
}
