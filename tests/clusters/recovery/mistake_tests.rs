//! Commands that would harm a healthy cluster.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, chown};

use super::scene::{
    AGENT_INVITATION, App, FOUNDED, JOINED, MEMBER, READY, address, back_up, expect_refusal,
    heir_of, log_in, recovery_key, status,
};
use crate::support::{Machine, PATIENCE, Process, can_trace, left_out, wait_until};

const HEALTHY: &str = "the cluster is running with a quorum";

fn three() -> ([Machine; 3], [Process; 3]) {
    let hosts = [(); 3].map(|()| Machine::new());
    let servers = [hosts[0].create(""), hosts[1].join(&hosts[0], ""), hosts[2].join(&hosts[0], "")];
    (hosts, servers)
}

#[test]
fn a_restore_is_refused_while_its_cluster_or_a_successor_has_a_quorum() {
    let ([first, second, third], mut servers) = three();
    let restore = format!("{} --recovery-key {}", back_up(&first), recovery_key(&first));
    let (app, emptied) = (App::join(&first), heir_of(&third));
    servers[2].kill();
    emptied.expect_harmless_refusal(&emptied.on_loopback(&restore), "--replace ID");
    third.expect_harmless_refusal(
        &third.on_loopback(restore.split(" --rec").next().unwrap()),
        HEALTHY,
    );
    app.put();
    assert_eq!(status(&first)["jobs"], 1);

    drop(servers);
    let _successor = second.serve(&second.recovery(), FOUNDED);
    emptied.expect_harmless_refusal(&emptied.on_loopback(&restore), HEALTHY);
    let bench = Machine::new();
    drop(bench.serve(&bench.on_loopback(&format!("{restore} --trial")), "The trial is running"));
    for flag in ["--force", ""] {
        drop(emptied.serve(&format!("{} {flag}", emptied.on_loopback(&restore)), FOUNDED));
    }
}

#[test]
fn a_member_of_a_healthy_cluster_is_not_recovered() {
    let ([_first, _second, third], mut servers) = three();
    let word = format!("--confirm lost-{:.8}", status(&third)["cluster"].as_str().unwrap());
    servers[2].kill();
    for how in ["--to beanpole/new", "--foreground"] {
        third.expect_harmless_refusal(&format!("cluster recover {MEMBER} {word} {how}"), HEALTHY);
    }
    fs::remove_file(third.data().join("identity")).unwrap();
    third.expect_harmless_refusal("recover --from beanpole/member --to beanpole/new", HEALTHY);
}

#[test]
fn a_host_that_members_call_starts_no_cluster_even_from_an_outdated_backup() {
    let ((first, mut server), second) = (Machine::created(""), Machine::new());
    let (restore, key, emptied) = (back_up(&first), recovery_key(&first), heir_of(&first));
    let _second = second.join(&first, "");
    server.kill();
    for line in ["cluster create".to_owned(), format!("{restore} --recovery-key {key}")] {
        emptied.expect_harmless_refusal(&emptied.on_loopback(&line), "expects a member");
    }
    emptied.output(&format!("{restore} {MEMBER}"));
    emptied.expect_harmless_refusal(&emptied.on_loopback("cluster create"), "expects a member");
}

#[test]
fn a_running_member_is_not_replaced_while_another_is_dead() {
    let (([first, second, third], mut servers), new) = (three(), Machine::new());
    servers[2].kill();
    wait_until("it is noticed", PATIENCE, || status(&first)["members"][2]["contact"] == "dead");
    let (join, dead) = (new.joining(&first), format!("member 3 at {} is down", address(&third)));
    new.expect_harmless_refusal(&format!("{join} --replace 2"), &dead);
    new.expect_harmless_refusal(&format!("{join} --replace 9"), "there is no member 9");
    new.expect_harmless_refusal(&second.joining(&first), "member 2 is running at");
    expect_refusal(&first, &format!("cluster remove 2 {MEMBER}"), &dead);
    let _new = new.serve(&format!("{join} --replace 2 --force"), JOINED);
}

#[test]
fn create_is_refused_while_a_restore_writes_its_keys() {
    if !can_trace() {
        return left_out("a disk that hangs, and interrupted commands: strace does not work");
    }
    let ((lost, _server), mut host) = (Machine::created(""), Machine::new());
    let strace =
        "strace -D -f -qq -o /dev/null -e trace=/^rename -e inject=/^rename:delay_enter=100ms";
    host.wrapper = strace.split(' ').map(Into::into).collect();
    let restore = host.spawn(&mut host.command(&host.on_loopback(&back_up(&lost))));
    host.wrapper.clear();
    let has = |name: &str| host.data().join(name).exists();
    wait_until("its keys appear", PATIENCE, || has("credentials/origin"));
    restore.signal(rustix::process::Signal::STOP).unwrap();
    assert!(File::open(host.data()).unwrap().try_lock().is_err(), "the directory is not locked");
    expect_refusal(&host, &host.on_loopback("cluster create"), "another process is using");
}

#[test]
fn an_agent_leaves_for_an_unrelated_cluster_only_if_its_own_is_gone() {
    let ((own, _own), (other, mut server)) = (Machine::created(""), Machine::created(""));
    let mut app = App::join(&own);
    app.agent.kill();
    let line = |token| format!("agent --join {token} --foreground --listen 127.0.0.1:{}", app.port);
    let moving = line(other.invite(AGENT_INVITATION));
    app.machine.expect_harmless_refusal(&moving, "own cluster still answers");
    drop(app.machine.start(&format!("{moving} --force"), READY));
    server.kill();
    let _agent = app.machine.start(&line(own.invite("--agent again --allow put=*")), READY);
    assert!(app.machine.log().contains("moving to the unrelated cluster"));
}

#[test]
fn a_rotation_names_the_hosts_that_it_would_lock_out() {
    let (member, _server) = Machine::created("");
    let (mut app, operator) = (App::join(&member), log_in(&member));
    app.agent.kill();
    let rotate = "cluster rotate --wait 0s --profile default";
    (0..4).for_each(|_| drop(operator.output(rotate)));
    let key = recovery_key(&member);
    expect_refusal(&operator, rotate, "of the last four: app.");
    assert_eq!(recovery_key(&member), key);
    app.restart();
    app.put();
    operator.output("cluster rotate --profile default");
}

#[test]
fn normal_commands_log_no_trouble() {
    let ((first, mut server), second) = (Machine::created(""), Machine::new());
    let created = first.log();
    server.kill();
    let _servers = (first.serve(&first.recovery(), FOUNDED), second.join(&first, ""));
    for log in [created, first.log(), second.log()] {
        assert!(
            !["interrupted", "cannot reach", "ERROR"].iter().any(|it| log.contains(it)),
            "{log}"
        );
    }
}

#[test]
fn a_queue_that_root_writes_belongs_to_the_owner_of_its_directory() {
    let (member, _server) = Machine::created("");
    fs::create_dir(member.path("theirs")).unwrap();
    if chown(member.path("theirs"), Some(65534), None).is_err() {
        return left_out("directories of another user: this is not root");
    }
    member.output(&format!("{} -b theirs", back_up(&member)));
    for name in ["identity", "lock", "wal/hard"] {
        assert_eq!(member.path("theirs").join(name).metadata().unwrap().uid(), 65534, "{name}");
    }
}

#[test]
fn a_restore_in_the_place_of_a_running_manual_clusters_member_is_refused() {
    let (mut cluster, machine) = (crate::support::cluster_of(3), Machine::new());
    let (data, config) = (cluster.data(0), cluster.data(0).with_file_name("config.toml"));
    machine.output(&format!("backup -b {} --to copy", data.display()));
    cluster.kill(0);
    let restore = format!("restore --from copy --config {}", config.display());
    let refusal = machine.run(&restore);
    assert!(refusal.code == Some(1) && refusal.stderr.contains("cluster replace"), "{refusal:?}");
    (1..3).for_each(|member| cluster.kill(member));
    machine.output(&restore);
}

#[test]
fn a_member_does_not_remove_a_running_one_by_join_while_another_is_dead() {
    let (([first, second, _third], _servers), fourth) = (three(), Machine::new());
    fourth.join(&first, "").kill();
    wait_until("it is noticed", PATIENCE, || status(&first)["members"][3]["contact"] == "dead");
    let refusal = second.run(&format!("{} --replace 3", second.joining(&first)));
    assert!(refusal.stderr.contains("member 3 is running"), "{refusal:?}");
}
