//! The level waits for a declaration that would change the rules of tubes.

use std::fs;

use beanpole_system::disk::RealDisk;
use beanpole_wal::identity;

use super::mistake_tests::member;
use super::scene::Scene;
use crate::support::{Machine, PATIENCE, Process, wait_until};

/// The release has stored both patterns, but with `max_jobs = 2` for the first.
const RULES_WITHOUT_OFF: &str = "[tubes.'*']\nmax_failures = 1\nmax_jobs = 9\n[tubes.'late-*']\nbackoff = '40000d'\nmax_jobs = 3\n";
const LACKING: &str = r#"add max_failures = "off" to [tubes."late-*"]"#;

fn rules_with_off() -> String {
    format!("{RULES_WITHOUT_OFF}max_failures = 'off'\n")
}

fn rule(scene: &Scene, tube: &str, key: &str) -> Option<String> {
    let shown = scene.hosts[0].json(&format!("tube show {tube} -b beanpole/member"));
    shown["rules"][0]["values"][key].as_str().map(str::to_owned)
}

/// The first host has a queue that has come straight from level 6 to the floor.
fn upgraded_scene() -> Scene {
    let scene = Scene::new(3);
    crate::compatibility::released::place_release(6, "hidden", &scene.hosts[0].data());
    scene.hosts[0].create("").kill();
    scene
}

#[test]
fn a_restarted_follower_does_not_finish_the_upgrade_of_a_declaration_that_lacks_off() {
    let scene = upgraded_scene();
    scene.declare(3, RULES_WITHOUT_OFF);
    (0..3).for_each(|host| scene.start(host));
    scene.until_voting(3);
    let is_named = || scene.command(0, "cluster status").contains(LACKING);
    wait_until("the problem names the line", PATIENCE, is_named);
    scene.kill(2);
    scene.start(2);
    let run = |line: &str| scene.hosts[2].run(&format!("{line} -b beanpole/member"));
    wait_until("the follower is ready", PATIENCE, || run("health --ready").code == Some(0));
    let early = run("cluster finish-upgrade");
    assert!(early.code != Some(0) && early.stdout.contains(LACKING), "{early:?}");
}

/// Starts the second host with the declaration that [`differing_declarations`] has left for it.
fn start_stale(scene: &Scene) -> Process {
    let stale = member(scene, 1).replace("cluster.toml", "stale.toml");
    scene.hosts[1].serve(&format!("{stale} -b beanpole/member"), "ready, listening")
}

/// An upgraded cluster that refuses `finish-upgrade`, and its follower, which declares other rules than the leader.
fn differing_declarations(rules_of_leader: &str) -> (Scene, Process) {
    let scene = upgraded_scene();
    scene.declare(2, RULES_WITHOUT_OFF);
    fs::copy(scene.shared.path("cluster.toml"), scene.shared.path("stale.toml")).unwrap();
    scene.declare(2, rules_of_leader);
    scene.start(0);
    let follower = start_stale(&scene);
    let is_named = || scene.command(0, "cluster status").contains("declares others");
    wait_until("the problem is found", PATIENCE, is_named);
    let early = scene.hosts[0].run("cluster finish-upgrade -b beanpole/member");
    assert!(early.code != Some(0) && early.stdout.contains("declares others"), "{early:?}");
    (scene, follower)
}

#[test]
fn an_upgrade_is_not_finished_while_only_the_leader_declares_off() {
    let (scene, mut follower) = differing_declarations(&rules_with_off());
    let is_named = || scene.command(0, "cluster status").contains("declares others");
    // The leader looks for problems only once a second, and forgets this one while the follower is away.
    for _ in 0..3 {
        follower.kill();
        wait_until("the problem is forgotten", PATIENCE, || !is_named());
        follower = start_stale(&scene);
        wait_until("the cluster refuses", PATIENCE, || {
            let early = scene.hosts[0].run("cluster finish-upgrade -b beanpole/member");
            assert_ne!(early.code, Some(0), "{early:?}");
            early.stdout.contains("declares others")
        });
    }
}

#[test]
fn an_upgrade_is_not_finished_while_only_a_follower_declares_rules() {
    let (scene, _follower) = differing_declarations("");
    assert_eq!(scene.status(0)["level"], 7);
}

#[test]
fn no_time_is_promised_for_the_level_while_the_declaration_lacks_off() {
    let scene = upgraded_scene();
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    let status = || scene.command(0, "cluster status");
    wait_until("the problem names the line", PATIENCE, || status().contains(LACKING));
    assert!(!status().contains("is activated in"), "{}", status());
    scene.declare(1, &rules_with_off());
    wait_until("the time is shown", PATIENCE, || status().contains("is activated in 24 h"));
}

#[test]
fn the_level_does_not_rise_after_its_day_while_the_declaration_lacks_off() {
    let scene = upgraded_scene();
    crate::compatibility::released::rewrite_day(&scene.hosts[0], 86_400, false);
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    let is_named = || scene.command(0, "cluster status").contains(LACKING);
    wait_until("the problem names the line", PATIENCE, is_named);
    // The leader considers the rise once a second.
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(scene.status(0)["level"], 7);
    scene.declare(1, &rules_with_off());
    wait_until("the level rises", PATIENCE, || scene.status(0)["level"] == 8);
}

#[test]
fn the_rules_stay_as_stored_until_the_declaration_has_off_and_then_follow_it() {
    let scene = upgraded_scene();
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    let status = || scene.command(0, "cluster status");
    let rule = |tube: &str, key: &str| rule(&scene, tube, key);
    wait_until("the problem names the line", PATIENCE, || status().contains(LACKING));
    let problems = scene.status(0)["problems"].clone();
    assert!(
        problems.as_array().unwrap().iter().any(|it| it["kind"] == "declaration"),
        "{problems}"
    );
    assert_eq!(rule("other", "max_jobs").as_deref(), Some("2"));
    assert_eq!(rule("late-news", "max_failures"), None);

    scene.declare(1, &rules_with_off());
    wait_until("the rules are set", PATIENCE, || rule("other", "max_jobs").as_deref() == Some("9"));
    wait_until("the problem has ended", PATIENCE, || !status().contains("inherit"));
    assert_eq!(rule("late-news", "max_failures"), None);

    // An operator who removes the value now means it, also with a restart, and although the level has not risen.
    scene.kill(0);
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    wait_until("the tube inherits", PATIENCE, || rule("late-news", "max_failures").is_some());
    assert!(!status().contains("inherit"));
    scene.command(0, "cluster finish-upgrade");
}

/// Damages the host's directory `old` without a loss of jobs, and recovers its queue from there.
fn recover_old(host: &Machine) {
    fs::create_dir_all(host.data().parent().unwrap()).unwrap();
    fs::remove_file(host.path("old/wal/hard")).unwrap();
    host.output(&format!("recover --from old --to {}", host.data().display()));
    host.create("").kill();
}

/// Starts the first host alone without `off`, and expects its rules to stay until the declaration has it.
fn expect_rules_to_wait_for_off(scene: &Scene) {
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    let is_named = || scene.command(0, "cluster status").contains(LACKING);
    wait_until("the problem names the line", PATIENCE, is_named);
    assert_eq!(rule(scene, "late-news", "max_failures"), None);
    scene.declare(1, &rules_with_off());
    let is_set = || rule(scene, "other", "max_jobs").as_deref() == Some("9");
    wait_until("the rules are set", PATIENCE, is_set);
}

#[test]
fn a_queue_that_is_recovered_from_level_6_keeps_its_rules_at_the_newest_level() {
    let scene = Scene::new(3);
    let host = &scene.hosts[0];
    crate::compatibility::released::place_release(6, "hidden", &host.path("old"));
    recover_old(host);
    expect_rules_to_wait_for_off(&scene);
    assert_eq!(scene.status(0)["level"], 8);
}

#[test]
fn a_queue_that_is_recovered_before_its_declaration_has_off_keeps_its_rules() {
    let scene = upgraded_scene();
    let host = &scene.hosts[0];
    fs::rename(host.data(), host.path("old")).unwrap();
    recover_old(host);
    expect_rules_to_wait_for_off(&scene);
}

#[test]
fn a_queue_that_is_restored_before_its_declaration_has_off_keeps_its_rules() {
    let scene = upgraded_scene();
    let host = &scene.hosts[0];
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    scene.command(0, "backup --to saved");
    scene.wipe(0);
    host.output(&format!("restore --from saved -b {}", host.data().display()));
    host.create("").kill();
    expect_rules_to_wait_for_off(&scene);
}

#[test]
fn members_that_have_joined_since_the_rise_keep_the_rules_without_the_upgraded_one() {
    let scene = upgraded_scene();
    scene.declare(3, RULES_WITHOUT_OFF);
    (0..3).for_each(|host| scene.start(host));
    scene.until_voting(3);
    let is_marked = |host: usize| {
        identity::read(&RealDisk, &scene.hosts[host].data()).unwrap().unwrap().has_old_rules
    };
    wait_until("the others have the mark", PATIENCE, || is_marked(1) && is_marked(2));
    scene.wipe(0);
    scene.start(0);
    scene.until_voting(3);
    let is_named = || scene.command(0, "cluster status").contains(LACKING);
    wait_until("the new leader names the line", PATIENCE, is_named);
    assert_eq!(rule(&scene, "late-news", "max_failures"), None);
    scene.declare(3, &rules_with_off());
    wait_until("no member has the mark", PATIENCE, || !(0..3).any(is_marked));
}

#[test]
fn a_queue_of_the_last_release_may_lose_an_off_value_together_with_its_upgrade() {
    let scene = Scene::new(3);
    crate::compatibility::released::place_release(7, "pools", &scene.hosts[0].data());
    let mut server = scene.hosts[0].create("");
    scene.command(0, "tube set * max_failures=1");
    scene.command(0, "tube set late-* max_jobs=3 max_failures=off");
    assert_eq!(rule(&scene, "late-news", "max_failures"), None);
    server.kill();
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    let inherits = || rule(&scene, "late-news", "max_failures").is_some();
    wait_until("the tube inherits", PATIENCE, inherits);
    assert_eq!(scene.status(0)["level"], 7);
}
