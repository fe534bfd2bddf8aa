//! A monitor and a backup host, which have tables in the declaration.

use super::scene::Scene;
use crate::monitoring::metrics::{get, get_until};
use crate::support::{Machine, wait_for_log};

const TABLES: &str = "[operators.monitor]\nsecret_file = 'monitor'\nallow = ['metrics']\n\
                      [operators.backup]\nsecret_file = 'backup'\nallow = ['backup']\n";

/// A cluster of one, which has not started.
fn declared() -> Scene {
    let scene = Scene::new(3);
    ["monitor", "backup"].iter().for_each(|name| scene.set_secret(name, name));
    scene.declare(1, TABLES);
    scene
}

fn start(scene: &Scene) {
    scene.start(0);
    scene.until_voting(1);
}

fn monitor_line(scene: &Scene, host: &Machine) -> String {
    format!("monitor --listen {} {}", host.port + 1, scene.access("monitor"))
}

#[track_caller]
fn until_scraped(scene: &Scene, monitor: &Machine) {
    let path = format!("/metrics?member={}", scene.address(0));
    get_until(monitor.port + 1, &path, |it| it.body.contains("\nbeanpole_serving 1\n"));
}

#[test]
fn a_monitor_and_a_backup_host_follow_a_restore_without_the_recovery_key() {
    let (scene, monitor, backup) = (declared(), Machine::new(), Machine::new());
    let _monitor = monitor.start(&monitor_line(&scene, &monitor), "Cannot join yet");
    start(&scene);
    wait_for_log(|| monitor.log(), "ready, listening");
    until_scraped(&scene, &monitor);
    scene.command(0, "tube put mail confidential");
    let refused = monitor.run("tube jobs mail --profile beanpole/monitor");
    assert!(refused.code != Some(0) && !refused.stdout.contains("confidential"), "{refused:?}");
    let back_up = |name: &str| {
        backup.output(&format!("login --profile backup {}", scene.access("backup")));
        let written = backup.output(&format!("backup --profile backup --to {name} --json"));
        assert!(written.contains("\"jobs\":1"), "{written}");
    };
    back_up("before");

    scene.wipe(0);
    wait_for_log(|| monitor.log(), "cannot update the members");
    let host = &scene.hosts[0];
    host.output(&format!(
        "restore --from {} --no-start --address 127.0.0.1 --port {} -b {}",
        backup.path("before").display(),
        host.port,
        host.data().display()
    ));
    start(&scene);
    until_scraped(&scene, &monitor);
    back_up("after");
}

#[test]
fn a_monitor_restarts_during_an_outage_and_follows_a_cluster_that_has_formed_anew() {
    let (scene, monitor) = (declared(), Machine::new());
    start(&scene);
    let line = monitor_line(&scene, &monitor);
    monitor.start(&line, "ready, listening").kill();
    scene.wipe(0);
    let _monitor = monitor.start(&line, "saved credentials");
    wait_for_log(|| monitor.log(), "cannot update the members");
    assert!(get(monitor.port + 1, "/targets").body.contains(&scene.address(0)));
    start(&scene);
    until_scraped(&scene, &monitor);
}

#[test]
fn a_member_that_refuses_a_flag_names_no_configuration_file() {
    let host = Machine::new();
    for flag in ["-l 127.0.0.1", "--tokens tokens", "--must-exist"] {
        let ended = host.run(&format!("member --declaration cluster.toml {flag}"));
        assert!(ended.code == Some(5) && ended.stderr.contains("Remove this flag"), "{ended:?}");
        assert!(!ended.stderr.contains("configuration file"), "{ended:?}");
    }
    assert!(!host.output("member --help").contains("saved in the configuration file"));
}
