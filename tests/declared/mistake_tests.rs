//! Declarations and commands that would harm a declared cluster, or say nothing.

use std::fs;

use super::scene::{APP, OPERATOR, Scene};
use crate::support::{Machine, PATIENCE, Process, left_out, wait_until};

fn member(scene: &Scene, host: usize) -> String {
    format!(
        "member --declaration {} --address {}",
        scene.shared.path("cluster.toml").display(),
        scene.address(host)
    )
}

/// A cluster of one.
fn single(scene: &Scene) {
    scene.declare(1, &format!("{APP}{OPERATOR}"));
    scene.start(0);
    scene.until_voting(1);
}

#[test]
fn formation_gets_advice_until_it_is_off() {
    let scene = Scene::new(3);
    single(&scene);
    let status = scene.command(0, "cluster status");
    assert!(status.contains("form = false") && !status.contains("cluster invite"), "{status}");
    scene.declare(1, "form = false");
    wait_until("the advice ends", PATIENCE, || {
        !scene.command(0, "cluster status").contains("formation")
    });
}

#[test]
fn no_peer_forms_a_cluster_while_a_running_one_expects_it() {
    let scene = Scene::formed(3);
    scene.wipe(0);
    fs::write(
        scene.shared.path("alone.toml"),
        format!("peers = ['{}']\nsecret_file = 'members'", scene.address(0)),
    )
    .unwrap();
    let host = &scene.hosts[0];
    let _alone = host.start(
        &member(&scene, 0).replace("cluster.toml", "alone.toml"),
        "a running cluster expects a member",
    );
    assert!(!host.data().join("identity").exists());
}

#[test]
fn a_declared_agent_stays_with_its_running_cluster() {
    let scene = Scene::new(3);
    single(&scene);
    fs::write(
        scene.shared.path("other.toml"),
        format!("peers = ['{}']\nsecret_file = 'members'\n{APP}", scene.address(1)),
    )
    .unwrap();
    let _other = scene.hosts[1]
        .start(&member(&scene, 1).replace("cluster.toml", "other.toml"), "ready, listening");
    let (app, secret) = (Machine::new(), scene.shared.path("app"));
    let line = |host| {
        format!(
            "agent --listen 127.0.0.1:0 --peers {} --secret-file {}",
            scene.address(host),
            secret.display()
        )
    };
    drop(app.start(&line(0), "listening on"));
    let _agent = app.start(&line(1), "listening on");
    assert!(
        fs::read_to_string(app.path("beanpole/agent/members")).unwrap().contains(&scene.address(0))
    );
    scene.kill(0);
    crate::support::wait_for_log(|| app.log(), "moving to the unrelated cluster");
}

#[test]
fn a_check_does_not_complete_an_interrupted_exchange() {
    let scene = Scene::new(3);
    let host = &scene.hosts[0];
    fs::create_dir_all(host.data().join("replacement-arriving")).unwrap();
    fs::write(host.data().join("replacement-arriving/lives"), "").unwrap();
    let before = host.files();
    host.output(&format!("{} --check-config", member(&scene, 0)));
    assert_eq!(host.files(), before);
}

#[test]
fn a_check_finds_invalid_variables() {
    let scene = Scene::new(3);
    let check = format!("{} --check-config", member(&scene, 0));
    for (name, value, words) in [
        ("BEANPOLE_MEMORY", "1M", "BEANPOLE_MEMORY"),
        ("BEANPOLE_CLUSTER_ELECTION_MIN_MS", "3000", "election_m"),
        ("BEANPOLE_SYNC_EVERY", "50", "sync"),
        ("BEANPOLE_TLS_CERTIFICATE_LIFE", "zz", "BEANPOLE_TLS_CERTIFICATE_LIFE"),
        ("BEANPOLE_TOKENS", "missing", "missing"),
        ("BEANPOLE_TLS_CRL", "missing", "missing"),
    ] {
        crate::support::Machine::with_variables(&[(name, value)])
            .expect_harmless_refusal(&check, words);
    }
}

#[test]
fn a_check_finds_what_the_commands_refuse_and_a_start_only_warns() {
    let scene = Scene::new(4);
    let (host, check) = (&scene.hosts[0], format!("{} --check-config", member(&scene, 0)));
    host.expect_harmless_refusal(
        &format!("{} --check-config", member(&scene, 3)),
        "not in the peer list",
    );
    scene.declare(1, "[tubes.'*']\nexpire = '1h'\n[tubes.a]\nmax_failures = 3");
    let warned = host.run(&check);
    assert!(
        warned.code == Some(0) && ["backoff", "expire"].iter().all(|it| warned.stderr.contains(it)),
        "{warned:?}"
    );
    for (tables, words) in [
        ("[tubes.a]\nform = false", "at the top of the file"),
        ("[tubes.a]\nburst = 3", "without `rate`"),
        ("[tubes.'a*']\nschedule = '@daily'", "can match many"),
        (
            "[tubes.a]\ndead_letter = 'b'\nexpire = '1h'\n[tubes.b]\ndead_letter = 'a'\nexpire = '1h'",
            "cycle",
        ),
    ] {
        scene.declare(1, tables);
        host.expect_harmless_refusal(&check, words);
    }
    fs::write(scene.shared.path("members"), "{{ vault_beanpole_members_secret }}\n").unwrap();
    host.expect_harmless_refusal(&check, "placeholder");
    scene.start(0);
    scene.until_voting(1);
    scene.until_logged(0, "placeholder");
}

#[test]
fn a_secret_may_be_binary_or_come_through_a_pipe() {
    let (scene, mut operator) = (Scene::new(3), Machine::new());
    for (name, byte) in [("members", 0x80), ("alice", 0x81)] {
        fs::write(scene.shared.path(name), [&b" "[..], &[byte; 30], b"\n"].concat()).unwrap();
    }
    single(&scene);
    let pipe = format!(r#"cat {} | "$0" "$@""#, scene.shared.path("alice").display());
    operator.wrapper = ["sh", "-c", &pipe].map(Into::into).to_vec();
    operator.output(&format!("login --peers {} --secret-file /dev/stdin", scene.address(0)));
}

#[test]
fn a_member_starts_before_dhcp_has_named_its_host() {
    let mut scene = Scene::new(3);
    let unnamed = ["unshare", "--uts", "sh", "-c", r#"hostname localhost && exec "$0" "$@""#];
    scene.hosts[0].wrapper = unnamed.map(Into::into).to_vec();
    let (host, line) =
        (&scene.hosts[0], member(&scene, 0).replace(&format!(" {}", scene.address(0)), "="));
    if host.run("-v").code != Some(0) {
        return left_out("a host without a name: this is not root");
    }
    // The unit passes an empty address, and restarts after this status.
    assert_eq!(host.run(&line).code, Some(75));
    single(&scene);
    scene.kill(0);
    let _server = host.start(&line, "ready, listening");
}

#[test]
fn removing_a_declared_member_names_the_peer_list() {
    let scene = Scene::formed(3);
    let refused = scene.hosts[0].run(&format!("cluster remove {} -b beanpole/member", scene.id(1)));
    assert!(refused.code == Some(1) && refused.stdout.contains("`peers`"), "{refused:?}");
    scene.command(0, "backup --to copy");
    scene.wipe(0);
    let restore = "restore --from copy --address 127.0.0.1 --no-start";
    scene.hosts[0].expect_harmless_refusal(restore, "start it with an empty data directory");
}

#[test]
fn a_restored_member_takes_the_port_of_its_declaration() {
    let (scene, (lost, mut server)) = (Scene::new(3), Machine::created(""));
    lost.output("tube put mail x");
    lost.output("backup --to copy");
    server.kill();
    scene.command(
        0,
        &format!("restore --from {} --address 127.0.0.1 --no-start", lost.path("copy").display()),
    );
    scene.form();
    assert_eq!(scene.status(1)["jobs"], 1);
}

const RULES_WITHOUT_OFF: &str = "[tubes.'*']\nmax_jobs = 9\n[tubes.a]\nrate = '1/s'\n";

fn rules_with_off() -> String {
    format!("{RULES_WITHOUT_OFF}max_jobs = 'off'\n[tubes.b]\nmax_jobs = 'off'\n")
}

/// The first host has a queue of the last release, whose level has not risen yet.
fn upgraded_scene() -> Scene {
    let scene = Scene::new(3);
    crate::released::place_last_release("hidden", &scene.hosts[0].data());
    scene.hosts[0].create("").kill();
    scene
}

#[test]
fn a_restarted_follower_does_not_finish_the_upgrade_of_a_declaration_that_lacks_off() {
    let scene = upgraded_scene();
    scene.declare(3, RULES_WITHOUT_OFF);
    (0..3).for_each(|host| scene.start(host));
    scene.until_voting(3);
    let is_named = || scene.command(0, "cluster status").contains("add max_jobs");
    wait_until("the problem names the line", PATIENCE, is_named);
    scene.kill(2);
    scene.start(2);
    let run = |line: &str| scene.hosts[2].run(&format!("{line} -b beanpole/member"));
    wait_until("the follower is ready", PATIENCE, || run("health --ready").code == Some(0));
    let early = run("cluster finish-upgrade");
    assert!(early.code != Some(0) && early.stdout.contains("add max_jobs"), "{early:?}");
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
    assert_eq!(scene.status(0)["level"], 6);
}

#[test]
fn no_time_is_promised_for_the_level_while_the_declaration_lacks_off() {
    let scene = upgraded_scene();
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    let status = || scene.command(0, "cluster status");
    wait_until("the problem names the line", PATIENCE, || status().contains("add max_jobs"));
    assert!(!status().contains("is activated in"), "{}", status());
    let early = scene.hosts[0].run("tube set other max_deliveries=3 -b beanpole/member");
    assert!(early.code != Some(0) && format!("{early:?}").contains("add max_jobs"), "{early:?}");
    scene.declare(1, &rules_with_off());
    wait_until("the time is shown", PATIENCE, || status().contains("is activated in 24 h"));
}

#[test]
fn the_level_does_not_rise_after_its_day_while_the_declaration_lacks_off() {
    let scene = upgraded_scene();
    crate::released::rewrite_day(&scene.hosts[0], 86_400, false);
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    let is_named = || scene.command(0, "cluster status").contains("add max_jobs");
    wait_until("the problem names the line", PATIENCE, is_named);
    // The leader considers the rise once a second.
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(scene.status(0)["level"], 6);
    scene.declare(1, &rules_with_off());
    wait_until("the level rises", PATIENCE, || scene.status(0)["level"] == 7);
}

#[test]
fn a_declaration_is_told_to_add_off_before_the_rise_and_its_tubes_keep_their_rules() {
    let scene = upgraded_scene();
    let host = &scene.hosts[0];
    scene.declare(1, RULES_WITHOUT_OFF);
    scene.start(0);
    scene.until_voting(1);
    scene.command(0, "tube set a* max_reserved=4");
    let status = || scene.command(0, "cluster status");
    let lacking = r#"add max_reserved = "off" to [tubes."a"]"#;
    wait_until("the problem names the lines", PATIENCE, || status().contains(lacking));
    scene.command(0, "tube set a* max_reserved=");
    wait_until("it follows the rules", PATIENCE, || status().contains(r#"add max_jobs = "off""#));
    let early = host.run("cluster finish-upgrade -b beanpole/member");
    assert!(early.code != Some(0) && early.stdout.contains("add max_jobs"), "{early:?}");

    scene.declare(1, &rules_with_off());
    wait_until("the problem has ended", PATIENCE, || !status().contains("inherit"));
    let shown = |tube: &str| scene.command(0, &format!("tube show {tube}"));
    wait_until("the rules are set", PATIENCE, || shown("*").contains("max_jobs  9"));
    let has_limit = |tube| shown(tube).contains(" 9");
    assert_eq!(["a", "b", "c"].map(has_limit), [false, false, true]);
    assert!(!scene.command(0, "cluster status").contains("cannot set"));

    scene.command(0, "cluster finish-upgrade");
    assert_eq!(["a", "b", "c"].map(has_limit), [false, false, true]);
    wait_until("only the declared rules are left", PATIENCE, || !shown("b").contains("coalesce"));
    assert!(shown("b").contains("max_jobs  off"), "{}", shown("b"));
    scene.declare(1, RULES_WITHOUT_OFF);
    wait_until("the tube inherits", PATIENCE, || has_limit("a"));
    assert!(!status().contains("inherit"));
}
