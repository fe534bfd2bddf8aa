//! Formation, replacement, scaling and stopping.

use std::time::Duration;

use super::scene::{APP, Scene};
use crate::support::{PATIENCE, wait_until};

const PUT: &str = "put 0 0 600 1\r\nx";

#[test]
fn a_cluster_forms_when_all_peers_run_and_an_empty_peer_replaces_itself() {
    let scene = Scene::new(3);
    [2, 0].into_iter().for_each(|host| scene.start(host));
    scene.until_logged(0, "forms only when all peers are running");
    wait_until("only the missing peer is unreachable", PATIENCE, || {
        scene.status(0)["advice"].as_str().is_some_and(|it| it.contains(&scene.address(1)))
    });
    let health = format!("health --metrics {}", scene.hosts[0].port + 80);
    assert_eq!(scene.hosts[0].run(&health).code, Some(0));
    assert_eq!(scene.hosts[0].run(&format!("{health} --ready")).code, Some(1));
    scene.start(1);
    scene.until_voting(3);
    let agent = scene.agent();
    let mut client = agent.connect();
    client.expect(PUT, "INSERTED 1");
    client.expect_prefix("reserve", "RESERVED 1");
    for host in 0..3 {
        let before = scene.id(host);
        scene.wipe(host);
        scene.start(host);
        scene.until_voting(3);
        assert!(scene.id(host) > before.max(3));
    }
    client.expect("delete 1", "DELETED");
    // Commands find the member without `-b`, although it has no configuration file.
    assert!(scene.hosts[0].output("cluster recovery-key").contains("beanpole-recovery-"));
}

#[test]
fn a_second_start_with_another_address_changes_no_file() {
    let scene = Scene::new(3);
    scene.declare(1, APP);
    scene.start(0);
    scene.until_logged(0, "ready, listening");
    let (host, declaration) = (&scene.hosts[0], scene.shared.path("cluster.toml"));
    let files = || {
        ["declared.toml", "credentials/address", "credentials/member.pem"]
            .map(|name| std::fs::read_to_string(host.data().join(name)).unwrap())
    };
    let before = files();
    let line = format!("member --declaration {} --address", declaration.display());
    let ended = host.run(&format!("{line} {}", scene.address(1)));
    assert_eq!(ended.code, Some(111), "{ended:?}");
    assert_eq!(files(), before);
    host.output(&format!("{line} {} --check-config", scene.address(0)));
}

#[test]
fn the_membership_follows_the_list_and_leftover_data_does_not_block_it() {
    let scene = Scene::formed(5);
    let agent = scene.agent();
    let mut client = agent.connect();
    client.expect(PUT, "INSERTED 1");
    [3, 4].into_iter().for_each(|host| scene.start(host));
    scene.until_logged(4, "is not in the peer list");
    scene.declare(5, APP);
    scene.until_voting(5);
    scene.kill(4);
    scene.declare(3, APP);
    assert_eq!(scene.end_within(3, PATIENCE), Some(75));
    scene.until_voting(3);
    // The one that was down has neither heard of its removal, nor got the new keys.
    scene.command(0, "cluster rotate");
    scene.declare(5, APP);
    [3, 4].into_iter().for_each(|host| scene.start(host));
    scene.until_voting(5);
    assert!(!scene.hosts[4].data().join("previous-1").exists());
    client.expect("delete 1", "DELETED");
}

#[test]
fn listed_peers_that_do_not_start_keep_no_new_agent_out() {
    let scene = Scene::formed(7);
    scene.declare(7, APP);
    (0..3).for_each(|host| drop(scene.until_logged(host, "reloaded the declaration")));
    scene.agent().connect().expect(PUT, "INSERTED 1");
}

#[test]
fn a_stop_waits_while_it_would_cost_the_quorum_but_not_if_all_stop() {
    let mut scene = Scene::new(3);
    scene.options = "--stop-wait 5m".to_owned();
    scene.form();
    scene.kill(0);
    scene.terminate(1);
    scene.until_logged(1, "not stopping yet");
    assert_eq!(scene.end_within(1, Duration::from_secs(3)), None);
    scene.start(0);
    assert_eq!(scene.end_within(1, PATIENCE), Some(0));
    scene.start(1);
    scene.until_voting(3);

    [0, 1].into_iter().for_each(|host| scene.terminate(host));
    let ended = [0, 1].map(|host| scene.end_within(host, Duration::from_secs(6)));
    assert_eq!(ended.iter().flatten().count(), 1, "{ended:?}");
    scene.terminate(2);
    for host in (0..3).filter(|host| ended.get(*host).is_none_or(Option::is_none)) {
        assert_eq!(scene.end_within(host, PATIENCE), Some(0));
    }
}

#[test]
fn a_member_that_an_agent_depends_on_fails_the_check_and_delays_its_stop() {
    let mut scene = Scene::new(3);
    scene.options = "--stop-wait 5m".to_owned();
    scene.form();
    let agent = scene.agent();
    agent.connect().expect(PUT, "INSERTED 1");
    [1, 2].into_iter().for_each(|host| scene.signal(host, rustix::process::Signal::USR1));
    let (host, reason) = (&scene.hosts[0], "would be left without a member");
    let check = |flag| host.run(&format!("cluster check -b {} {flag}", host.data().display()));
    crate::support::wait_for_log(|| check("").stdout, reason);
    assert_eq!([check("").code, check("--agents").code], [Some(1); 2]);
    scene.terminate(0);
    scene.until_logged(0, reason);
    drop(agent);
    scene.until_logged(0, "all other members are draining");
    scene.kill(1);
    scene.start(1);
    assert_eq!(scene.end_within(0, PATIENCE), Some(0));
}

#[test]
fn an_invalid_declaration_changes_nothing_and_is_reported() {
    let scene = Scene::formed(3);
    scene.declare(2, "form = 'perhaps'");
    scene.until_logged(0, "keeping the last valid declaration");
    let shown =
        scene.hosts[0].run(&format!("cluster status -b {}", scene.hosts[0].data().display()));
    assert!(shown.stdout.contains("line 3"), "{shown:?}");
    scene.until_voting(3);
    scene.kill(0);
    scene.start(0);
    assert_eq!(scene.end_within(0, PATIENCE), Some(5));
}

#[test]
fn members_restart_without_the_invalid_tables_of_their_declaration() {
    let scene = Scene::formed(3);
    (0..3).for_each(|host| scene.kill(host));
    scene.declare(3, &format!("{APP}[agents.new]\nsecret_file = 'missing'\nallow = ['put=*']\n[tubes.mail]\nmax_failure = 3"));
    (0..3).for_each(|host| scene.start(host));
    scene.until_voting(3);
    scene.until_logged(0, "[agents.new]");
    scene.agent().connect().expect(PUT, "INSERTED 1");
}
