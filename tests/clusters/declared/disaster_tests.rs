//! The loss of most or all data directories.

use std::fs;

use super::scene::{APP, Scene};
use crate::support::{Machine, PATIENCE, wait_for_log, wait_until};

const PUT: &str = "put 0 0 600 1\r\nx";

/// Declares the word that the last host logs.
fn order_recovery(scene: &Scene) {
    let log = scene.until_logged(2, "set recover = ");
    let word = log.split("set recover = ").nth(1).and_then(|it| it.split(' ').next());
    scene.declare(3, &format!("recover = {}\n{APP}", word.expect("it is there")));
}

#[test]
fn a_recovery_is_dropped_if_the_quorum_returns_before_it_begins() {
    let scene = Scene::formed(3);
    let cluster = scene.status(2)["cluster"].clone();
    let unmounted = |host: usize| scene.hosts[host].path("unmounted");
    (0..2).for_each(|host| scene.kill(host));
    for host in 0..2 {
        fs::rename(scene.hosts[host].data(), unmounted(host)).expect("it has run");
        scene.start(host);
    }
    order_recovery(&scene);
    assert_eq!(scene.end_within(2, PATIENCE), Some(75));
    let by_hand =
        scene.hosts[2].run(&format!("cluster recover -b {}", scene.hosts[2].data().display()));
    assert!(by_hand.stderr.contains("this is a declared member"), "{by_hand:?}");
    for host in 0..2 {
        scene.wipe(host);
        fs::rename(unmounted(host), scene.hosts[host].data()).expect("it was moved");
        scene.start(host);
    }
    wait_until("they have a quorum", PATIENCE, || {
        (0..2).all(|host| scene.status(host)["phase"] == "serving")
    });
    scene.start(2);
    scene.until_voting(3);
    assert_eq!(scene.status(2)["cluster"], cluster);
}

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
    order_recovery(&scene);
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
    let (from, port, data) = (backups.display(), scene.hosts[1].port, scene.hosts[1].data());
    let restore = format!(
        "restore --from {from} --newest --no-start --address 127.0.0.1 --port {port} -b {}",
        data.display()
    );
    scene.kill(1);
    let refused = scene.hosts[1].run(&restore);
    assert!(refused.stderr.contains("has a queue"), "{refused:?}");
    scene.start(1);
    scene.until_voting(3);
    (0..3).for_each(|host| scene.wipe(host));
    (0..3).for_each(|host| scene.start(host));
    scene.until_logged(0, "`form` is false");
    scene.kill(1);
    scene.hosts[1].output(&restore);
    scene.start(1);
    scene.until_voting(3);
    agent.until_reply("peek 2", "FOUND 2");
}

#[test]
fn a_created_cluster_becomes_a_declared_one_and_keeps_its_jobs() {
    let mut scene = Scene::new(3);
    let first = &scene.hosts[0];
    let mut server =
        first.start(&first.on_loopback("cluster create -z 1M"), crate::support::CREATED);
    first.output("tube put mail x");
    server.kill();
    let declaration = scene.shared.path("cluster.toml");
    let line =
        format!("member --declaration {} --address {}", declaration.display(), scene.address(0));
    for (options, words) in
        [("-b elsewhere", "has its data in"), ("--check-config", "job_size_max")]
    {
        let ended = first.run(&format!("{line} {options}"));
        assert!(ended.code == Some(5) && ended.stderr.contains(words), "{ended:?}");
    }
    first.output(&format!("{line} -z 1M --check-config"));
    scene.options = "-z 1M".to_owned();
    scene.form();
    scene.agent().until_reply("peek 1", "FOUND 1");
}

/// Restores the shared backup on a host that is stopped.
fn restore(scene: &Scene, host: usize, options: &str) {
    let (machine, from) = (&scene.hosts[host], scene.shared.path("backup"));
    let place = format!("--address 127.0.0.1 --port {} --no-start", machine.port);
    scene.command(host, &format!("restore --from {} {place}{options}", from.display()));
}

#[test]
fn a_backup_that_is_restored_on_every_peer_becomes_one_cluster() {
    let scene = Scene::formed(3);
    scene.command(0, &format!("backup --to {}", scene.shared.path("backup").display()));
    let (agent, key) = (scene.agent(), scene.command(0, "cluster recovery-key"));
    (0..3).for_each(|host| scene.wipe(host));
    (0..3).for_each(|host| restore(&scene, host, &format!(" --recovery-key {}", key.trim())));
    scene.start(0);
    agent.until_reply("peek 1", "NOT_FOUND");
    agent.connect().expect(PUT, "DRAINING");
    let by_hand = scene.hosts[0].run("tube put mail x -b beanpole/member");
    assert!(format!("{by_hand:?}").contains("until a second peer joins"), "{by_hand:?}");
    (1..3).for_each(|host| scene.start(host));
    scene.until_voting(3);
    assert_eq!(scene.id(2), 1);
    agent.until_reply(PUT, "INSERTED");
}

#[test]
fn a_restore_on_a_peer_keeps_the_revocations_in_its_data() {
    let scene = Scene::formed(3);
    scene.command(0, "token new shop --allow put=*");
    scene.command(0, "token new kept --allow put=*");
    scene.command(0, &format!("backup --to {}", scene.shared.path("backup").display()));
    scene.command(0, "token revoke shop");
    scene.kill(0);
    (1..3).for_each(|host| scene.wipe(host));
    restore(&scene, 0, " --again");
    (0..3).for_each(|host| scene.start(host));
    scene.until_voting(3);
    let tokens = scene.command(0, "token list");
    assert!(tokens.contains("kept") && !tokens.contains("shop"), "{tokens}");
}

#[test]
fn an_agent_follows_a_restore_after_all_of_its_first_peers_are_gone() {
    let scene = Scene::formed(3);
    let (app, secret) = (Machine::new(), scene.shared.path("app"));
    let access = format!("--peers {} --secret-file {}", scene.address(2), secret.display());
    let _agent = app.start(&format!("agent --listen 127.0.0.1:0 {access}"), "listening on");
    scene.command(0, &format!("backup --to {}", scene.shared.path("backup").display()));
    (0..3).for_each(|host| scene.wipe(host));
    scene.declare(1, APP);
    restore(&scene, 0, "");
    scene.start(0);
    wait_for_log(|| app.log(), "the members have changed");
}

#[test]
fn a_member_refuses_another_address_and_a_restore_that_would_start_it() {
    let scene = Scene::formed(3);
    scene.kill(0);
    let (host, declaration) = (&scene.hosts[0], scene.shared.path("cluster.toml"));
    let renamed = scene.address(0).replace("127.0.0.1", "localhost");
    let ended =
        host.run(&format!("member --declaration {} --address {renamed}", declaration.display()));
    assert!(ended.code == Some(5) && ended.stderr.contains(&scene.address(0)), "{ended:?}");
    let ended = host.run(&host.on_loopback("restore --from backup"));
    assert!(ended.stderr.contains("--no-start"), "{ended:?}");
    scene.start(0);
    scene.until_voting(3);
}
