//! The loss of most or all data directories.

use std::fs;

use super::scene::{APP, Scene};

const PUT: &str = "put 0 0 600 1\r\nx";

#[test]
fn two_empty_peers_wait_until_the_survivor_is_told_to_recover() {
    let scene = Scene::formed(3);
    let agent = scene.agent();
    agent.connect().expect(PUT, "INSERTED 1");
    scene.command(2, "tube list");
    let (lost, returning) = (scene.status(2)["cluster"].clone(), scene.shared.path("returning"));
    scene.wipe(0);
    scene.kill(1);
    fs::rename(scene.hosts[1].data(), &returning).expect("they are on one file system");
    [0, 1].into_iter().for_each(|host| scene.start(host));
    scene.until_logged(0, "no second cluster is formed");
    let log = scene.until_logged(2, "set recover = ");
    let word = log
        .split("set recover = ")
        .nth(1)
        .and_then(|it| it.split(' ').next())
        .expect("it is there");
    scene.declare(3, &format!("recover = {word}\n{APP}"));
    scene.until_voting(3);
    assert_ne!(scene.status(0)["cluster"], lost);
    agent.until_reply("peek 1", "FOUND 1");

    scene.wipe(1);
    fs::rename(returning, scene.hosts[1].data()).expect("they are on one file system");
    scene.start(1);
    scene.until_voting(3);
    assert!(scene.hosts[1].data().join("previous-1/identity").exists());
}

#[test]
fn without_formation_empty_peers_wait_for_a_restore_which_running_agents_follow() {
    let scene = Scene::formed(3);
    let (agent, backups) = (scene.agent(), scene.shared.path("backups"));
    for id in 1..=2 {
        agent.connect().expect(PUT, &format!("INSERTED {id}"));
        scene.command(0, &format!("backup --keep 5 --to {}/", backups.display()));
    }
    scene.declare(3, &format!("form = false\n{APP}"));
    (0..3).for_each(|host| scene.wipe(host));
    (0..3).for_each(|host| scene.start(host));
    scene.until_logged(0, "`form` is false");
    scene.kill(1);
    let (from, port) = (backups.display(), scene.hosts[1].port);
    scene.command(
        1,
        &format!("restore --from {from} --newest --no-start --address 127.0.0.1 --port {port}"),
    );
    scene.start(1);
    scene.until_voting(3);
    agent.until_reply("peek 2", "FOUND 2");
}

#[test]
fn a_created_cluster_becomes_a_declared_one_and_keeps_its_jobs() {
    let scene = Scene::new(3);
    let first = &scene.hosts[0];
    let mut server = first.start(&first.on_loopback("cluster create"), "beanpole join ");
    first.output("tube put mail x");
    server.end();
    scene.form();
    scene.agent().until_reply("peek 1", "FOUND 1");
}
