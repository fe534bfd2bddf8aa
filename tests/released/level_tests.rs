//! Upgrades from a release: this build serves its data directory, and the operator can go back to
//! that release until the level rises.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{Left, NEWEST, format_of};
use crate::support::{
    Client, Cluster, ClusterOptions, Machine, PATIENCE, Process, Server, ServerOptions, Target,
    cluster_command, cluster_options, run_to_end, tube_command, wait_for_log, wait_until,
};

/// The format of the last release.
const RELEASED: u32 = NEWEST - 1;

fn status(directory: &Path) -> Value {
    let ended = run_to_end(&mut cluster_command(directory, &["status", "--json"]));
    let ended = ended.expect("it answers");
    serde_json::from_str(&ended.stdout).unwrap_or_else(|error| panic!("{error}: {ended:?}"))
}

#[test]
fn server_without_others_can_go_back_after_it_was_upgraded() {
    let left = Left::of_format(1, "killed");
    let _server = left.server();
    let data = left.data(1);
    let status = status(&data);
    assert_eq!(status["level"], 1, "{status}");
    let left = status["level_rises_in_seconds"].as_u64();
    assert!(left.is_some_and(|left| (3000..=3600).contains(&left)), "{status}");
    let mut rules = Command::new(Target::Beanpole.program().expect("the tests have built it"));
    rules.args(["tube", "set", "*", "max_failures=1", "--data-dir"]).arg(&data);
    let refused = run_to_end(&mut rules).expect("it answers");
    assert!(refused.stdout.contains("level 2") && refused.code == Some(1), "{refused:?}");
    assert_eq!(format_of(&data), 1);
}

#[test]
fn a_server_upgraded_from_format_2_keeps_its_tools_while_it_can_be_downgraded() {
    let left = Left::of_format(2, "rules");
    let _server = left.server();
    let data = left.data(1);
    for command in [
        "set x max_jobs=1",
        "put x body",
        "pause x",
        "resume x",
        "bury x --yes",
        "kick x --yes",
        "copy x --to y --yes",
        "move x --to y --yes",
        "clear y --yes",
    ] {
        let arguments: Vec<_> = command.split(' ').collect();
        let ended = run_to_end(&mut tube_command(&data, &arguments)).expect("it ends");
        assert_eq!(ended.code, Some(0), "{command}: {ended:?}");
    }
    assert_eq!(status(&data)["level"], 2);
    assert_eq!(format_of(&data), 2);
}

#[test]
fn dead_letters_of_format_2_have_an_unknown_origin_and_can_be_retried_after_the_upgrade() {
    let tube = |data: &Path, line: &str| {
        let arguments: Vec<_> = line.split(' ').collect();
        run_to_end(&mut tube_command(data, &arguments)).expect("it ends")
    };
    let left = Left::of_format(2, "rules");
    let (server, data) = (left.server(), left.data(1));
    let failed: Value =
        serde_json::from_str(&tube(&data, "failed failed --json").stdout).expect("JSON");
    for (at, id) in [1, 11].into_iter().enumerate() {
        let job = &failed["jobs"][at];
        let found = json!([job["id"], job["failure"]["origin"], job["failure"]["reason"]]);
        assert_eq!(found, json!([id, null, "unknown"]), "{failed}");
    }
    for line in ["retry * --yes", "set x backoff=1s", "set x schedule=@daily schedule_zone=UTC"] {
        let refused = tube(&data, line);
        assert!(refused.stdout.contains("level 3") && refused.code == Some(1), "{refused:?}");
    }
    assert_eq!(format_of(&data), 2);
    drop(server);

    // With a second member, level 4 comes at once.
    let mut cluster =
        Cluster::waiting(ClusterOptions { members: 2, ..cluster_options() }).expect("it starts");
    cluster.kill(0);
    fs::remove_dir_all(cluster.data(0)).expect("a process was there");
    fs::rename(Left::of_format(2, "rules").data(1), cluster.data(0)).expect("both are temporary");
    cluster.restart(0);
    cluster.add(0, 1).unwrap_or_else(|why| panic!("{why}\n{}", cluster.logs()));
    cluster.wait_for("the level to rise", PATIENCE, |it| status(&it.data(0))["level"] == 4);
    let buried = tube(&cluster.data(0), "retry * --yes");
    assert_eq!(buried.stdout, "jobs retried: 4\n");
    assert!(buried.stderr.contains("unknown origin are skipped"), "{buried:?}");
    let unknown = tube(&cluster.data(0), "retry * --unknown-to early --yes");
    assert_eq!(unknown.stdout, "jobs retried: 2\n");
}

#[test]
fn a_server_upgraded_from_format_3_keeps_its_features_while_it_can_be_downgraded() {
    let left = Left::of_format(3, "operated");
    let (mut server, data) = (left.single(), left.data(1));
    let run = |line: &str| {
        let ended = run_to_end(&mut left.command(&format!("{line} --json"))).expect("it ends");
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        serde_json::from_str::<Value>(&ended.stdout).expect("it is JSON")
    };
    let expect = |client: &mut Client, command: &str, reply: &str| {
        assert_eq!(client.ask(command).expect("a reply"), reply, "{command}");
    };

    run("tube set x max_failures=2 dead_letter=y backoff=1h");
    let token = run("token new w --allow work=x")["token"].clone();
    let auth = format!("auth w {}", token.as_str().expect("a token"));
    let id = run("tube put x body")["id"].clone();
    let job = || run(&format!("tube job {id}"))["job"].clone();
    for (key, value) in [("state", "delayed"), ("tube", "y")] {
        let mut worker = server.connect();
        expect(&mut worker, &auth, "AUTHORIZED");
        expect(&mut worker, &format!("reserve-job {id}"), &format!("RESERVED {id} 4\r\nbody"));
        drop(worker);
        wait_until(&format!("the job's {key} is {value}"), PATIENCE, || job()[key] == value);
    }
    let failure = &job()["failure"];
    let found = json!([failure["origin"], failure["attempts"], failure["worker_name"]]);
    assert_eq!(found, json!(["x", 2, "w"]), "{failure}");
    assert_eq!(run("tube retry x --yes")["jobs"], 1);
    run("token revoke w");
    expect(&mut server.connect(), &auth, "DENIED");

    run("tube pause x");
    let mut client = server.connect();
    expect(&mut client, "pause-tube x 0", "PAUSED");
    expect(&mut client, "watch x", "WATCHING 2");
    expect(&mut client, "reserve-with-timeout 0", "TIMED_OUT");
    run("tube set z schedule=@yearly schedule_zone=UTC");
    // It writes a checkpoint.
    run("backup --to backup");

    server.restart();
    let status = status(&data);
    assert_eq!(status["level"], 3, "{status}");
    let seconds = status["level_rises_in_seconds"].as_u64();
    assert!(seconds.is_some_and(|seconds| (3000..=3600).contains(&seconds)), "{status}");
    assert_eq!(format_of(&data), 3);
}

#[test]
fn a_server_upgraded_from_format_4_keeps_its_features_while_it_can_be_downgraded() {
    let left = Left::of_format(4, "pools");
    let (mut server, data) = (left.single(), left.data(1));
    let run = |line: &str| {
        let ended = run_to_end(&mut left.command(line)).expect("it ends");
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    };
    run("tube set x.* pool=x weight=2 rate=1/h burst=1 coalesce=true");
    let mut client = server.connect();
    client.expect("use x.a", "USING x.a");
    client.expect("watch x", "WATCHING 2");
    let inserted = client.ask("put 0 0 60 1\r\na").expect("a reply");
    client.expect("put 0 0 60 1\r\nb", &inserted);
    client.expect_prefix("reserve-with-timeout 0", "RESERVED ");
    client.expect_prefix("put 0 0 60 1\r\nc", "INSERTED ");
    client.expect("reserve-with-timeout 0", "TIMED_OUT");
    // It writes a checkpoint.
    run("backup --to backup");

    server.restart();
    assert_eq!(status(&data)["level"], 4);
    assert_eq!(format_of(&data), 4);
}

#[test]
fn a_server_upgraded_from_format_5_keeps_its_features_while_it_can_be_downgraded() {
    let left = Left::of_format(5, "staged");
    let (mut server, data) = (left.single(), left.data(1));
    let run = |line: &str| {
        let ended = run_to_end(&mut left.command(line)).expect("it ends");
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    };
    let transfers = || status(&data)["transfers"].as_array().expect("a list").clone();
    let before = transfers();
    run(&format!("move --resume {}", before[0]["name"].as_str().expect("a name")));
    run("token new nightly --allow backup");
    run("tube clear own --yes");
    // It writes a checkpoint.
    run("backup --to backup");

    server.restart();
    assert_eq!(transfers().len(), before.len() - 1);
    assert_eq!(status(&data)["level"], 5);
    assert_eq!(format_of(&data), 5);
}

#[test]
fn new_server_is_at_the_newest_level_from_its_beginning() {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let options = ServerOptions { data: Some(data.path().to_owned()), ..Default::default() };
    let _server = Server::start(Target::Beanpole, options);
    assert_eq!(status(data.path())["level"], NEWEST);
    assert_eq!(format_of(data.path()), NEWEST);
}

#[test]
fn level_rises_when_all_members_know_it_and_no_older_version_can_start_then() {
    let mut cluster = Cluster::waiting(ClusterOptions { members: 2, ..cluster_options() })
        .expect("nothing special is asked for");
    cluster.kill(0);
    fs::remove_dir_all(cluster.data(0)).expect("a process was there");
    let left = Left::of_format(1, "killed");
    fs::rename(left.data(1), cluster.data(0)).expect("both are temporary");
    cluster.restart(0);
    assert_eq!(format_of(&cluster.data(0)), 1);
    cluster.add(0, 1).unwrap_or_else(|why| panic!("{why}\n{}", cluster.logs()));
    let finished =
        run_to_end(&mut cluster_command(&cluster.data(1), &["finish-upgrade"])).expect("it ends");
    assert_eq!(finished.code, Some(0), "{finished:?}");
    for member in [0, 1] {
        cluster.wait_for("the level to rise", PATIENCE, |it| {
            status(&it.data(member))["level"] == NEWEST
        });
        assert_eq!(format_of(&cluster.data(member)), NEWEST, "member {member}");
    }
    wait_for_log(|| cluster.log(0), "can no longer use this data directory");
    let tubes = cluster.client(1).ask("list-tubes").expect("the member serves");
    assert!(tubes.contains("tube-1"), "{tubes}");
}

/// A host whose member has the queue of a single server of this format.
fn upgraded_host(format: u32) -> Machine {
    let (left, host) = (Left::of_format(format, "pools"), Machine::new());
    let moved =
        fs::create_dir_all(host.data()).and_then(|()| fs::rename(left.data(1), host.data()));
    moved.expect("both are temporary");
    host
}

/// Moves the start of a stopped member's day. With `was_downgraded`, another release has run there since.
fn rewrite_day(host: &Machine, seconds_earlier: u64, was_downgraded: bool) {
    let path = host.data().join("upgrade");
    let line = fs::read_to_string(&path).expect("the day has begun");
    let words: Vec<u64> = line.split_whitespace().flat_map(str::parse).collect();
    let line = format!(
        "{} {} {}\n",
        words[0],
        words[1] - u64::from(was_downgraded),
        words[2] - seconds_earlier
    );
    fs::write(path, line).expect("it is ours");
}

#[test]
fn the_level_rises_a_day_after_the_last_member_supports_it() {
    const DAY: u64 = 86_400;
    let hosts = [upgraded_host(RELEASED), Machine::new()];
    let mut servers = [hosts[0].create(""), hosts[1].join(&hosts[0], "")];
    assert!(hosts[1].output("cluster status").contains("ADVICE (upgrade)"));
    for (member, earlier, was_downgraded, hours) in [
        (1, 0, false, 24),
        (0, DAY, false, 24),
        (1, DAY / 2, false, 12),
        (1, DAY, true, 24),
        (1, DAY, false, 0),
    ] {
        assert_eq!(hosts.each_ref().map(|it| format_of(&it.data())), [RELEASED; 2]);
        servers[member].kill();
        if earlier > 0 {
            rewrite_day(&hosts[member], earlier, was_downgraded);
        }
        servers[member] =
            hosts[member].serve("--config beanpole/member/config.toml", "ready, listening");
        wait_until(&format!("{hours} hours are left"), PATIENCE, || {
            let status = status(&hosts[0].data());
            let left = status["level_rises_in_seconds"].as_u64().map(|it| it.div_ceil(3600));
            if hours == 0 { status["level"] == NEWEST } else { left == Some(hours) }
        });
    }
    assert!(!hosts[1].output("cluster status").contains("ADVICE (upgrade)"));
}

#[test]
fn a_backup_host_is_refused_at_level_4_with_the_command_that_ends_the_upgrade() {
    let host = upgraded_host(4);
    let _server = host.create("");
    let refused = host.run("cluster invite --backup nightly");
    assert!(refused.stderr.contains("cluster finish-upgrade"), "{refused:?}");
    let printed = refused.stderr.split('`').nth(1).unwrap();
    assert!(host.output("cluster status").contains(&format!("`{printed}`")));
    host.output(printed.strip_prefix("beanpole ").unwrap());
    host.output("cluster invite --backup nightly");
    assert!(!host.output("cluster status").contains("ADVICE (upgrade)"));
}

/// Three members that have all been upgraded, and can still be downgraded. The first one leads.
fn cluster_in_its_day() -> ([Process; 3], [Machine; 3]) {
    let hosts = [upgraded_host(RELEASED), Machine::new(), Machine::new()];
    let servers = [hosts[0].create(""), hosts[1].join(&hosts[0], ""), hosts[2].join(&hosts[0], "")];
    wait_until("the day has begun", PATIENCE, || {
        status(&hosts[0].data())["level_rises_in_seconds"].is_u64()
    });
    (servers, hosts)
}

#[test]
fn a_refused_end_of_the_upgrade_leaves_the_downgrade_possible() {
    let (servers, hosts) = cluster_in_its_day();
    servers[2].signal(Signal::STOP).unwrap();
    let refused = hosts[0].run("cluster finish-upgrade");
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert_eq!(hosts.each_ref().map(|it| format_of(&it.data())), [RELEASED; 3]);
}

/// The leader asks the second member, and then waits up to a second for the frozen third. With any other timing, the
/// command is refused earlier.
#[test]
fn a_member_that_stops_for_a_downgrade_during_the_end_of_the_upgrade_keeps_it_possible() {
    let (mut servers, hosts) = cluster_in_its_day();
    servers[2].signal(Signal::STOP).unwrap();
    let refused = thread::scope(|scope| {
        let command = scope.spawn(|| hosts[0].run("cluster finish-upgrade"));
        thread::sleep(Duration::from_millis(150));
        servers[1].kill();
        thread::sleep(Duration::from_millis(400));
        servers[2].signal(Signal::CONT).unwrap();
        command.join().unwrap()
    });
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert_eq!(hosts.each_ref().map(|it| format_of(&it.data())), [RELEASED; 3]);
}

#[test]
fn a_single_server_waits_for_a_day_or_for_the_command() {
    for format in 4..NEWEST {
        let left = Left::of_format(format, "pools");
        let (_server, data) = (left.single(), left.data(1));
        assert!(status(&data)["level_rises_in_seconds"].as_u64().unwrap() > 86_000);
        for _ in 0..2 {
            let finished = run_to_end(&mut left.command("cluster finish-upgrade")).unwrap();
            assert_eq!(finished.code, Some(0));
            assert_eq!((status(&data)["level"].clone(), format_of(&data)), (NEWEST.into(), NEWEST));
        }
    }
}
