//! Declarations and commands that would harm a declared cluster, or say nothing.

use std::fs;

use super::scene::{APP, OPERATOR, Scene};
use crate::support::{Machine, PATIENCE, left_out, wait_until};

pub(super) fn member(scene: &Scene, host: usize) -> String {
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
