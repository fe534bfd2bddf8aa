//! Declared agents, operators and tube rules.

use std::thread::sleep;
use std::time::Duration;

use super::scene::{APP, Agent, OPERATOR, Scene};
use crate::support::{Client, Machine, PATIENCE, now, wait_for_log, wait_until};

const PUT: &str = "put 0 0 600 1\r\nx";

#[test]
fn an_agents_secret_makes_neither_a_member_nor_an_administrator() {
    let scene = Scene::formed(4);
    let intruder = Machine::new();
    intruder.output(&format!("login {}", scene.access("app")));
    for line in ["cluster status", "cluster invite", "cluster recovery-key"] {
        let ended = intruder.run(line);
        assert!(
            ended.code == Some(1) && format!("{ended:?}").contains("permission denied"),
            "{line}: {ended:?}"
        );
    }
    scene.declare(4, APP);
    let (peers, secret) =
        ((0..4).map(|it| scene.address(it)).collect::<Vec<_>>(), scene.shared.path("app"));
    std::fs::write(intruder.path("own"), format!("peers = {peers:?}\nsecret_file = {secret:?}"))
        .expect("it is ours");
    let _peer = intruder
        .start(&format!("member --declaration own --address {}", peers[3]), "a client's secret");
    assert!(!intruder.data().join("credentials").exists());
    let other = Machine::new();
    let _agent = other.start(
        &format!("agent --listen 127.0.0.1:0 {}", scene.access("members")),
        "the members' secret",
    );
}

#[test]
fn permissions_secrets_and_rules_follow_the_declaration() {
    let scene = Scene::formed(3);
    let agent = scene.agent();
    agent.connect().expect(PUT, "INSERTED 1");
    let clients = scene.command(0, "cluster clients");
    assert!(
        clients
            .lines()
            .any(|line| ["app", "agent", "connected", "put=*"].iter().all(|it| line.contains(it))),
        "{clients}"
    );
    scene.declare(
        3,
        &format!("{}[tubes.mail]\nmax_jobs = 1\nexpire = '60m'", APP.replace("put=*", "put=mail")),
    );
    agent.until_reply(PUT, "UNKNOWN_COMMAND");
    let rules = || scene.command(0, "tube show --json");
    wait_until("the rules are set", PATIENCE, || rules().contains("max_jobs"));
    scene.declare(3, &format!("{APP}[tubes.mail]\nmax_failures = 2"));
    wait_until("they are replaced", PATIENCE, || {
        !rules().contains("max_jobs") && rules().contains("max_failures")
    });
    let by_hand = scene.hosts[0].run("tube set mail max_failures=9 -b beanpole/member");
    assert!(format!("{by_hand:?}").contains("are declared"), "{by_hand:?}");
    let changes = (0..3).map(|host| scene.hosts[host].log().matches("rules changed").count());
    assert_eq!(changes.sum::<usize>(), 2);

    scene.set_secret("app", "another");
    wait_for_log(|| agent.machine.log(), "using the token");
    agent.until_reply(PUT, "INSERTED");
    // A mistake in its own table leaves the agent as it is, and one in another does not delay its revocation.
    scene.declare(3, &APP.replace("put=*", "putt=*"));
    (0..3).for_each(|host| drop(scene.until_logged(host, "last valid contents stay in force")));
    scene.agent().until_reply(PUT, "INSERTED");
    (0..3).for_each(|host| scene.kill(host));
    scene.form();
    scene.agent().until_reply(PUT, "INSERTED");
    scene.declare(3, "[tubes.mail]\nmax_failure = 3");
    wait_for_log(|| agent.machine.log(), "does not have this secret");
    wait_until("the agent is refused", PATIENCE, || agent.connect().ask(PUT).is_err());
}

#[test]
fn an_operator_rotates_the_keys_and_a_session_continues() {
    let scene = Scene::new(3);
    scene.declare(3, &format!("{APP}{OPERATOR}"));
    scene.form();
    let (agent, operator) = (scene.agent(), Machine::new());
    let mut client = agent.connect();
    client.expect(PUT, "INSERTED 1");
    client.expect_prefix("reserve", "RESERVED 1");
    operator.output(&format!("login {}", scene.access("alice")));
    operator.output("cluster rotate");
    scene.wipe(0);
    scene.start(0);
    scene.until_voting(3);
    client.expect("delete 1", "DELETED");
    operator.output("cluster status");
}

/// Makes the first member count this many more agents.
fn idle_fleet(scene: &Scene, agents: usize) -> Vec<Client> {
    beanpole_system::open_files::raise_limit();
    let socket = scene.hosts[0].data().join("client.sock");
    let trunk = |_| {
        let mut trunk = Client::unix(&socket).expect("it listens");
        trunk.expect_prefix("trunk 2", "TRUNK 1 ");
        trunk
    };
    (0..agents).map(trunk).collect()
}

#[test]
#[ignore = "release: long"]
fn a_rotation_gives_a_large_fleet_time_to_follow_and_to_reconnect() {
    let scene = Scene::formed(3);
    // A follower that passes the request on repeats it when the last step closes its connection to the leader.
    if scene.status(2)["leader"] == scene.id(2) {
        scene.command(2, &format!("cluster transfer {}", scene.id(1)));
    }
    let (agent, _fleet) = (scene.agent(), idle_fleet(&scene, 250));
    let hosts = &scene.hosts;
    let until_retired = |count| {
        wait_until("a member closes its connections", 2 * PATIENCE, || {
            hosts.iter().filter(|it| it.log().contains("step=Retire")).count() >= count
        });
        now()
    };
    let line = format!("cluster rotate -b {}", hosts[2].data().display());
    let mut rotation = scene.shared.spawn(&mut hosts[2].command(&line));
    let first = until_retired(1);
    assert!(agent.machine.log().contains("now trusting only the new one"));
    let spread = until_retired(3) - first;
    assert!(rotation.wait_for_end(PATIENCE).is_some_and(|status| status.success()));
    // Two pauses of 2.5 s or more. A small fleet has 0.5 s each.
    assert!(spread > Duration::from_millis(4500), "{spread:?}");
}

/// An agent among 1,000 polls less often than its lease allows.
#[test]
#[ignore = "release: long"]
fn sessions_continue_on_agents_that_a_rotation_has_not_waited_for() {
    const LEASE: Duration = Duration::from_secs(4);
    let scene = Scene::new(3);
    scene.declare(1, APP);
    scene.start(0);
    scene.until_voting(1);
    let _fleet = idle_fleet(&scene, 1000);
    let agents = [(); 8].map(|()| scene.agent_with(&format!("--lease {}", LEASE.as_secs())));
    let mut workers = agents.each_ref().map(Agent::connect);
    for (id, worker) in (1..).zip(&mut workers) {
        worker.expect(PUT, &format!("INSERTED {id}"));
        worker.expect_prefix("reserve", &format!("RESERVED {id}"));
    }
    // An agent's first round may begin before it knows the size of its fleet.
    sleep(Duration::from_secs(2));
    scene.command(0, "cluster rotate --wait 0");
    sleep(LEASE);
    for (id, worker) in (1..).zip(&mut workers) {
        worker.expect(&format!("touch {id}"), "TOUCHED");
    }
}

#[test]
fn top_names_the_missing_quorum() {
    let scene = Scene::new(3);
    scene.declare(3, OPERATOR);
    scene.form();
    let operator = Machine::new();
    operator.output(&format!("login {}", scene.access("alice")));
    (1..3).for_each(|host| scene.kill(host));
    wait_until("top names the cause", PATIENCE, || {
        let ended = operator.run("top --once");
        ended.code == Some(69) && ended.stderr.contains("without a quorum")
    });
}

#[test]
fn an_operators_invitation_ends_with_its_permission_and_with_its_secret() {
    let scene = Scene::new(3);
    scene.declare(1, OPERATOR);
    scene.start(0);
    scene.until_voting(1);
    let operator = Machine::new();
    let secret = scene.shared.path("alice");
    operator.output(&format!(
        "login --peers {} --secret-file {}",
        scene.address(0),
        secret.display()
    ));
    let printed = operator.output("cluster invite --admin bob");
    let login =
        printed.lines().find_map(|it| it.strip_prefix("beanpole ")).expect("it prints a command");
    let until_administrator = |is_one: bool| {
        wait_until("the change applies", PATIENCE, || {
            (operator.run("cluster recovery-key").code == Some(0)) == is_one
        });
    };
    let is_refused = || Machine::new().run(login).stderr.contains("revoked");

    scene.declare(1, &OPERATOR.replace("admin", "inspect"));
    until_administrator(false);
    assert!(is_refused());
    let uses_left = || scene.command(0, "token list --json").contains(r#""uses_left":1"#);
    assert!(!uses_left());
    scene.declare(1, OPERATOR);
    until_administrator(true);
    assert!(uses_left());
    let taken = operator.run("token new declared.carol --allow admin");
    assert!(taken.code == Some(1) && format!("{taken:?}").contains("reserved"), "{taken:?}");
    scene.declare(1, &OPERATOR.replace("'admin'", ""));
    until_administrator(false);
    scene.declare(1, OPERATOR);
    until_administrator(true);
    scene.set_secret("alice", "another");
    until_administrator(false);
    assert!(is_refused());
    scene.set_secret("alice", "alice");
    until_administrator(true);
    Machine::new().output(login);
}

#[test]
fn a_wildcard_never_reaches_a_tube_that_has_an_exception() {
    let scene = Scene::new(3);
    scene.declare(1, "");
    scene.start(0);
    scene.until_voting(1);
    for (wildcard, exception, logged) in [
        ("coalesce = true", "coalesce = 'perhaps'", "wait for those of c.keep"),
        ("coalesce = true", "burst = 2", "declared rules of c.keep"),
        ("coalesce = true", "max_jobs = 9", "pattern=c.*"),
        ("", "", "max_jobs=\"\""),
    ] {
        scene.declare(1, &format!("[tubes.'c.*']\n{wildcard}\n[tubes.'c.keep']\n{exception}"));
        scene.until_logged(0, logged);
    }
    let log = scene.hosts[0].log();
    let changed: Vec<_> = log.lines().filter_map(|it| Some(it.split_once("pattern=")?.1)).collect();
    assert_eq!(changed, ["c.keep", "c.*", "c.*", "c.keep"]);
}
