//! Some members are lost, or their directories are unusable.

use std::fs;

use super::scene::{
    AGENT_INVITATION, App, FOUNDED, JOINED, MEMBER, READY, STARTED, address, expect_refusal,
    log_in, remote_status, start, status,
};
use crate::support::{Client, Machine, PATIENCE, free_port, wait_for_log, wait_until};

#[test]
fn agents_and_operators_leave_lost_members_that_return_with_a_quorum_of_their_own() {
    let (first, server) = Machine::created("");
    let (survivor, third) = (Machine::new(), Machine::new());
    let servers = [server, survivor.join(&first, ""), third.join(&first, "")];
    let (mut app, operator) = (App::join(&first), log_in(&first));
    app.put();
    wait_until("the survivor has the job", PATIENCE, || status(&survivor)["jobs"] == 1);
    let known = fs::read(app.file("members")).unwrap();
    drop(servers);

    // The others return first, so that the agent has a session with them.
    let mut returned = [start(&first, STARTED), start(&third, STARTED)];
    app.put();
    let mut old_session = Client::tcp(app.port).unwrap();
    old_session.expect_prefix("put 0 0 60 3\r\nold", "INSERTED");
    let join_old = survivor.joining(&first) + " --replace 1";
    let recover = survivor.confirmed(&format!("cluster recover {MEMBER} --foreground --force"));
    let mut recovered = survivor.serve(&recover, FOUNDED);
    assert!(survivor.data().join("previous-1/identity").exists());
    wait_for_log(|| app.machine.log(), "the cluster has been restored or recovered");
    // A producer's session is renewed at the new cluster. The counts show that its put never reaches the old one.
    let is_accepted = old_session.put("0 0 60", b"late").is_ok_and(|it| it.starts_with("INSERTED"));
    (usize::from(is_accepted)..6).for_each(|_| app.put());
    assert_eq!((&status(&first)["jobs"], &status(&survivor)["jobs"]), (&3.into(), &7.into()));
    let through_old = format!("cluster status --profile default --server {}", address(&first));
    let refused = operator.run(&through_old);
    assert!(refused.stderr.contains("has since been restored or recovered"), "{refused:?}");
    assert_eq!(remote_status(&operator)["cluster"], status(&survivor)["cluster"]);

    let is_reported = || {
        status(&first).to_string().contains("member 1 has found that this cluster was superseded")
    };
    wait_until("the old cluster notices the new one", PATIENCE, is_reported);
    for line in ["cluster invite", "backup --to stale"] {
        expect_refusal(&first, &format!("{line} {MEMBER}"), "superseded");
    }
    let join_new = first.joining(&survivor);

    // The agent remembers that, even if only the old members answer.
    recovered.kill();
    app.agent.kill();
    fs::write(app.file("members"), known).unwrap();
    app.restart();
    wait_for_log(|| app.machine.log(), "has since been restored or recovered");
    expect_refusal(&survivor, &join_old, "has superseded the token's cluster");
    expect_refusal(&first, &join_new, "cannot check the data");
    let _recovered = survivor.serve(&recover, FOUNDED);
    app.put();
    assert_eq!((&status(&first)["jobs"], &status(&survivor)["jobs"]), (&3.into(), &8.into()));

    returned[0].kill();
    let _rejoined = first.serve(&join_new, JOINED);
    assert_eq!(status(&first)["cluster"], status(&survivor)["cluster"]);
    assert!(first.data().join("previous-1/identity").exists());

    returned[1].kill();
    for name in ["identity", "wal", "checkpoints", "runs", "catalog"] {
        drop(fs::rename(third.data().join(name), third.path(name)));
    }
    let _emptied = start(&third, "has not joined");
    expect_refusal(
        &survivor,
        &format!("cluster add {} {MEMBER}", address(&third)),
        "has generation 0",
    );
}

#[test]
fn a_recovered_directory_starts_in_the_place_of_the_old_one() {
    let (member, mut server) = Machine::created("");
    let app = App::join(&member);
    app.put();
    server.kill();
    member.output(&member.confirmed(&format!("cluster recover {MEMBER} --to new")));
    fs::rename(member.data(), member.path("old")).unwrap();
    fs::rename(member.path("new"), member.data()).unwrap();
    expect_refusal(&member, "cluster recover -b old", "names another data directory");
    // With the package, it is outside of the directory.
    fs::copy(member.path("old/config.toml"), member.data().join("config.toml")).unwrap();
    let _server = start(&member, READY);
    app.put();
    assert_eq!(status(&member)["jobs"], 2);
    assert_ne!(fs::read_to_string(app.file("generation")).unwrap().trim(), "0");
}

#[test]
fn a_salvaged_directory_starts_with_the_command_that_is_printed() {
    let (member, mut server) = Machine::created("");
    let app = App::join(&member);
    app.put();
    server.kill();
    fs::remove_file(member.data().join("identity")).unwrap();
    let salvaged = member.json("recover --from beanpole/member --to new");
    let line = salvaged["start"].as_str().unwrap().strip_prefix("beanpole ").unwrap();
    let _server = member.serve(line, FOUNDED);
    app.put();
    assert_eq!(member.json("cluster status -b new")["jobs"], 2);
}

#[test]
fn an_emptied_or_rolled_back_member_is_replaced_on_its_own_host() {
    let (first, _first) = Machine::created("");
    let (second, third) = (Machine::new(), Machine::new());
    let (_second, mut server) = (second.join(&first, ""), third.join(&first, ""));
    server.kill();
    fs::write(third.data().join("rolled-back"), "").unwrap();
    let mut server = third.join(&first, " --replace 3");
    assert!(third.data().join("previous-1/rolled-back").exists());
    server.kill();

    fs::rename(third.data().join("config.toml"), third.path("config.toml")).unwrap();
    fs::remove_dir_all(third.data()).unwrap();
    let advice = third.run("--config config.toml").stderr;
    assert!(advice.contains("`beanpole join TOKEN --address HOST --replace ID`"), "{advice}");
    let _server = third.join(&first, " --replace 4 --config config.toml");
    assert_eq!(status(&third)["voters"], serde_json::json!([[1, 2, 5]]));
}

#[test]
fn an_interrupted_exchange_is_completed_before_a_server_starts() {
    let (member, mut server) = Machine::created("");
    let cluster = status(&member)["cluster"].clone();
    server.kill();
    fs::rename(member.data(), member.path("new")).unwrap();
    fs::create_dir(member.data()).unwrap();
    fs::rename(member.path("new"), member.data().join("replacement-arriving")).unwrap();
    expect_refusal(&member, &format!("{MEMBER} -l 127.0.0.1 -p 0"), "was interrupted");
    let _server = member.serve(&member.on_loopback("cluster create"), FOUNDED);
    assert_eq!(status(&member)["cluster"], cluster);
}

#[test]
fn fresh_sets_other_data_aside_once_and_a_restart_by_create_shows_no_secret() {
    let ((first, mut server), (second, mut other)) = (Machine::created(""), Machine::created(""));
    other.kill();
    let line = second.joining(&first);
    expect_refusal(&second, &line, "--fresh");
    let line = line + " --fresh";
    drop(second.serve(&line, JOINED));
    server.kill();

    let _first = first.serve(&first.on_loopback("cluster create"), "cluster already exists");
    let _second = second.serve(&line, JOINED);
    assert_eq!(
        ["previous-1", "previous-2"].map(|it| second.data().join(it).exists()),
        [true, false]
    );
    assert!(
        !first.log().contains("beanpole-recovery-") && !first.log().contains("beanpole-member-")
    );
}

#[test]
fn an_agent_does_not_repeat_a_put_that_the_recovery_has_kept() {
    let (survivor, mut server) = Machine::created("");
    let (other, app, port) = (Machine::new(), Machine::new(), free_port());
    let mut follower = other.join(&survivor, "");
    let token = survivor.invite(AGENT_INVITATION);
    let line = format!("agent --join {token} --foreground --listen 127.0.0.1:{port} --lease 60");
    let _agent = app.start(&line, READY);
    Client::tcp(port).unwrap().expect_prefix("put 0 0 60 1\r\na", "INSERTED");
    follower.kill();
    let putting = std::thread::spawn(move || Client::tcp(port)?.put("0 0 60", b"b"));
    wait_until("the quorum is lost", PATIENCE, || status(&survivor)["phase"] == "no-majority");
    server.kill();
    let _server = survivor.serve(&survivor.recovery(), FOUNDED);
    let reply = putting.join().unwrap();
    assert!(status(&survivor)["jobs"].as_u64().unwrap() <= 2, "{reply:?}");
}

#[test]
fn a_member_does_not_replace_a_running_one_and_a_stopped_one_is_unreachable() {
    let (first, _server) = Machine::created("");
    let second = Machine::new();
    let line = second.joining(&first);
    let mut joined = second.serve(&line, JOINED);
    expect_refusal(&second, &format!("{line} --replace 1"), "is already member 2");
    joined.kill();
    assert_eq!(second.run("cluster status").code, Some(69));
}
