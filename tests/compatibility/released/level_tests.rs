//! Upgrades from a release: this build serves its data directory, and the operator can go back to
//! the last release until the level rises.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{Left, NEWEST, format_of, left, place_release};
use crate::support::{
    Cluster, ClusterOptions, Machine, PATIENCE, Process, Server, ServerOptions, Target,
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
fn data_of_every_format_serves_at_the_level_of_the_last_release_with_all_its_features() {
    for left in left("killed") {
        let (mut server, data) = (left.single(), left.data(1));
        assert_eq!(status(&data)["level"], RELEASED, "{}", left.name);
        for line in [
            "tube set x max_failures=2 overrun=1m backoff=1s",
            "tube set y.* pool=y",
            "tube set y share=workers",
            "tube put x body",
            "tube pause x",
            "tube bury x --yes",
            "tube copy x --to z --yes",
            "tube clear z --yes",
            // It writes a checkpoint.
            "backup --to backup",
        ] {
            let ended = run_to_end(&mut left.command(line)).expect("it ends");
            assert_eq!(ended.code, Some(0), "{}, {line}: {ended:?}", left.name);
        }
        server.restart();
        assert_eq!((status(&data)["level"].clone(), format_of(&data)), (RELEASED.into(), RELEASED));
    }
}

#[test]
fn dead_letters_of_format_2_have_an_unknown_origin_and_can_be_retried_after_the_upgrade() {
    let tube = |data: &Path, line: &str| {
        let arguments: Vec<_> = line.split(' ').collect();
        run_to_end(&mut tube_command(data, &arguments)).expect("it ends")
    };
    let left = Left::of_format(2, "rules");
    let (_server, data) = (left.server(), left.data(1));
    let failed: Value =
        serde_json::from_str(&tube(&data, "failed failed --json").stdout).expect("JSON");
    for (at, id) in [1, 11].into_iter().enumerate() {
        let job = &failed["jobs"][at];
        let found = json!([job["id"], job["failure"]["origin"], job["failure"]["reason"]]);
        assert_eq!(found, json!([id, null, "unknown"]), "{failed}");
    }
    let buried = tube(&data, "retry * --yes");
    assert_eq!(buried.stdout, "jobs retried: 4\n");
    assert!(buried.stderr.contains("unknown origin are skipped"), "{buried:?}");
    let unknown = tube(&data, "retry * --unknown-to early --yes");
    assert_eq!(unknown.stdout, "jobs retried: 2\n");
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
    assert_eq!(format_of(&cluster.data(0)), RELEASED);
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

/// A host whose member has the queue of a single server of the last release.
fn upgraded_host() -> Machine {
    let host = Machine::new();
    place_release(RELEASED, "pools", &host.data());
    host
}

/// Moves the start of a stopped member's day. With `was_downgraded`, another release has run there since.
pub(crate) fn rewrite_day(host: &Machine, seconds_earlier: u64, was_downgraded: bool) {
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
    let hosts = [upgraded_host(), Machine::new()];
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
fn the_advice_about_an_upgrade_names_the_command_that_ends_it() {
    let host = upgraded_host();
    let _server = host.create("");
    let status = host.output("cluster status");
    let printed = status
        .split('`')
        .find(|it| it.starts_with("beanpole cluster finish-upgrade"))
        .expect(&status);
    host.output(printed.strip_prefix("beanpole ").unwrap());
    assert!(!host.output("cluster status").contains("ADVICE (upgrade)"));
}

/// Three members that have all been upgraded, and can still be downgraded. The first one leads.
fn cluster_in_its_day() -> ([Process; 3], [Machine; 3]) {
    let hosts = [upgraded_host(), Machine::new(), Machine::new()];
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
    for left in left("killed") {
        let (_server, data) = (left.single(), left.data(1));
        assert!(status(&data)["level_rises_in_seconds"].as_u64().unwrap() > 86_000);
        for _ in 0..2 {
            let finished = run_to_end(&mut left.command("cluster finish-upgrade")).unwrap();
            assert_eq!(finished.code, Some(0));
            assert_eq!((status(&data)["level"].clone(), format_of(&data)), (NEWEST.into(), NEWEST));
        }
    }
}

#[test]
fn new_patterns_inherit_rules_after_the_rise_to_the_floor() {
    let left = Left::of_format(6, "hidden");
    let _server = left.single();
    let run = |line: &str| run_to_end(&mut left.command(line)).unwrap();
    assert_eq!(run("tube set new max_jobs=off").code, Some(0));
    let shown: Value = serde_json::from_str(&run("tube show new --json").stdout).unwrap();
    assert_eq!(shown["rules"][0]["values"], json!({"max_failures": "1"}));
}
