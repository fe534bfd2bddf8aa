//! Some members are lost, or their directories are unusable.

use std::fs;

use super::scene::{
    App, FOUNDED, MEMBER, READY, STARTED, address, confirmed, create, join, log_in, remote_status,
    serve, start, status,
};
use crate::support::{Client, Machine, PATIENCE, wait_for_log, wait_until};

#[test]
fn agents_and_operators_leave_lost_members_that_return_with_a_quorum_of_their_own() {
    let (first, server) = create();
    let (survivor, third) = (Machine::new(), Machine::new());
    let servers = [server, join(&survivor, &first, ""), join(&third, &first, "")];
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
    let recover = confirmed(&survivor, &format!("cluster recover {MEMBER} --foreground"));
    let mut recovered = serve(&survivor, &recover, FOUNDED);
    assert!(survivor.data().join("previous-1/identity").exists());
    wait_for_log(|| app.machine.log(), "the cluster has been restored or recovered");
    let stale = old_session.put("0 0 60", b"stale");
    assert!(!stale.is_ok_and(|it| it.starts_with("INSERTED")), "the session has ended");
    (0..6).for_each(|_| app.put());
    assert_eq!((&status(&first)["jobs"], &status(&survivor)["jobs"]), (&3.into(), &7.into()));
    let through_old = format!("cluster status --profile default --server {}", address(&first));
    let refused = operator.run(&through_old);
    assert!(refused.stderr.contains("has since been restored or recovered"), "{refused:?}");
    assert_eq!(remote_status(&operator)["cluster"], status(&survivor)["cluster"]);

    // The agent remembers that, even if only the old members answer.
    recovered.kill();
    app.agent.kill();
    fs::write(app.file("members"), known).unwrap();
    app.restart();
    wait_for_log(|| app.machine.log(), "has since been restored or recovered");
    let _recovered = start(&survivor, READY);
    app.put();
    assert_eq!((&status(&first)["jobs"], &status(&survivor)["jobs"]), (&3.into(), &8.into()));

    returned[0].kill();
    let _rejoined = join(&first, &survivor, "");
    assert_eq!(status(&first)["cluster"], status(&survivor)["cluster"]);
    assert!(first.data().join("previous-1/identity").exists());
}

#[test]
fn a_recovered_directory_starts_in_the_place_of_the_old_one() {
    let (member, mut server) = create();
    let app = App::join(&member);
    app.put();
    server.kill();
    member.output(&confirmed(&member, &format!("cluster recover {MEMBER} --to new")));
    fs::rename(member.data(), member.path("old")).unwrap();
    fs::rename(member.path("new"), member.data()).unwrap();
    // With the package, it is outside of the directory.
    fs::copy(member.path("old/config.toml"), member.data().join("config.toml")).unwrap();
    let _server = start(&member, READY);
    app.put();
    assert_eq!(status(&member)["jobs"], 2);
    assert_ne!(fs::read_to_string(app.file("generation")).unwrap().trim(), "0");
}

#[test]
fn a_salvaged_directory_starts_with_the_command_that_is_printed() {
    let (member, mut server) = create();
    let app = App::join(&member);
    app.put();
    server.kill();
    fs::remove_file(member.data().join("identity")).unwrap();
    let salvaged = member.json("recover --from beanpole/member --to new");
    let line = salvaged["start"].as_str().unwrap().strip_prefix("beanpole ").unwrap();
    let _server = serve(&member, line, FOUNDED);
    app.put();
    assert_eq!(member.json("cluster status -b new")["jobs"], 2);
}

#[test]
fn an_emptied_or_rolled_back_member_is_replaced_on_its_own_host() {
    let (first, _first) = create();
    let (second, third) = (Machine::new(), Machine::new());
    let (_second, mut server) = (join(&second, &first, ""), join(&third, &first, ""));
    server.kill();
    fs::write(third.data().join("rolled-back"), "").unwrap();
    let mut server = join(&third, &first, " --replace 3");
    assert!(third.data().join("previous-1/rolled-back").exists());
    server.kill();

    fs::rename(third.data().join("config.toml"), third.path("config.toml")).unwrap();
    fs::remove_dir_all(third.data()).unwrap();
    let advice = third.run("--config config.toml").stderr;
    assert!(advice.contains("`beanpole join TOKEN --address HOST --replace ID`"), "{advice}");
    let _server = join(&third, &first, " --replace 4 --config config.toml");
    assert_eq!(status(&third)["voters"], serde_json::json!([[1, 2, 5]]));
}
