//! `tube failed`, `tube retry` and `tube set` on real servers. The rules are tested in `crates/store/queue`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use super::put_all;
use crate::monitoring::metrics::{get_until, member_port};
use crate::support::{
    Client, Cluster, ClusterOptions, PATIENCE, Process, Server, ServerOptions, Target,
    agent_before_one, cluster_of, cluster_options, now, run_to_end, tube_command, wait_for_log,
};

/// The output of a `beanpole tube` command that must succeed.
fn tube(data: &Path, line: &str) -> String {
    let arguments: Vec<_> = line.split(' ').collect();
    let ended = run_to_end(&mut tube_command(data, &arguments)).expect("it ends");
    assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    ended.stdout
}

fn json(data: &Path, line: &str) -> Value {
    serde_json::from_str(&tube(data, &format!("{line} --json"))).expect("it is JSON")
}

fn wait_for_failed(data: &Path, jobs: usize) {
    wait_for_log(|| tube(data, "failed --summary --json"), &format!("\"jobs\":{jobs},\"unknown"));
}

/// Reserves jobs of a tube. They fail when the client is dropped.
fn hold(mut client: Client, tube: &str, jobs: usize) -> Client {
    client.ask(&format!("watch {tube}")).expect("a reply");
    for _ in 0..jobs {
        assert!(client.ask("reserve").expect("a reply").starts_with("RESERVED"));
    }
    client
}

/// A tokens file under which clients without a token are restricted workers.
fn tokens_flag(dir: &Path) -> String {
    let file = dir.join("tokens");
    fs::write(&file, "anonymous: put=* work=default,m*,video look=*\n").expect("it is writable");
    format!("--tokens={}", file.display())
}

#[test]
fn every_member_knows_workers_and_failures_and_can_retry() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let flags = vec![tokens_flag(scratch.path()), "--metrics=0".to_owned()];
    let mut cluster =
        Cluster::start_with(ClusterOptions { flags, ..cluster_options() }).expect("it starts");
    let leader = cluster.leader();
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let data = cluster.data(other);
    tube(&data, "set * max_failures=1 dead_letter=failed");
    tube(&data, "put default first");
    tube(&data, "put video second");
    // Its first command opens its session, and waits for a permission check.
    let mut direct = cluster.client(follower);
    assert_eq!(direct.ask("reserve").expect("a reply"), "RESERVED 1 5\r\nfirst");
    let agent = agent_before_one(&cluster, leader);
    let workers = [direct, hold(agent.client(), "video", 1)];
    let listed = json(&data, "workers");
    for worker in [&listed["workers"][0], &listed["workers"][1]] {
        assert!(
            worker["name"].as_str().is_some_and(|name| name.contains(" from 127.")),
            "{listed}"
        );
        assert_eq!(worker["token"], "anonymous");
    }

    drop(workers);
    wait_for_failed(&data, 2);
    let failed = json(&data, "failed");
    for (at, origin) in ["default", "video"].into_iter().enumerate() {
        let failure = &failed["jobs"][at]["failure"];
        let facts = ["origin", "reason", "attempts", "worker_name"].map(|key| &failure[key]);
        assert_eq!(json!(facts), json!([origin, "worker-disconnected", 1, "anonymous"]));
        assert!(failure["worker_address"].as_str().is_some_and(|it| it.starts_with("127.")));
    }
    wait_for_log(|| cluster.log(other), "job failed and was moved: worker disconnected");
    get_until(member_port(&cluster, other), "/metrics", |answer| {
        ["job_failures", "jobs_failed"].iter().all(|name| {
            let prefix = format!("beanpole_{name}_total{{");
            answer
                .body
                .lines()
                .any(|it| it.starts_with(&prefix) && it.ends_with("disconnected\"} 2"))
        })
    });

    assert_eq!(tube(&data, "retry * --reason ttr-expired --yes"), "jobs retried: 0\n");
    assert_eq!(tube(&data, "retry video --yes"), "jobs retried: 1\n");
    let job = &json(&data, "job 2")["job"];
    assert_eq!(json!([job["tube"], job["reserves"], job["failure"]]), json!(["video", 0, null]));
    let unconfirmed = run_to_end(&mut tube_command(&data, &["retry", "failed"])).expect("it ends");
    assert!(unconfirmed.stdout.contains("1 job of failed would be retried"), "{unconfirmed:?}");
}

#[test]
fn a_retry_keeps_to_its_rate() {
    let cluster = cluster_of(1);
    let data = cluster.data(0);
    put_all(&mut cluster.client(0), "mail", 30, 0, "job");
    tube(&data, "bury mail --yes");
    let began = now();
    assert_eq!(tube(&data, "retry mail --rate 20 --yes"), "jobs retried: 30\n");
    // The last of 15 steps is not followed by a pause.
    assert!(now() - began >= Duration::from_millis(1400), "{:?}", now() - began);
}

#[test]
fn records_survive_eviction_restart_backup_and_recovery() {
    const JOBS: usize = 600;
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let start = |name: &str| {
        // A salvage searches the unused end of the last segment for records.
        let limits = ["--memory=96M", "--segment-size-max=1M"].map(str::to_owned);
        let flags = [vec![tokens_flag(scratch.path())], limits.to_vec()].concat();
        let data = Some(scratch.path().join(name));
        Server::start(Target::Beanpole, ServerOptions { flags, data, ..Default::default() })
    };
    let run = |line: &str| {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command.args(line.split(' ')).current_dir(scratch.path()).stdout(Stdio::null());
        // An unoptimized salvage of this log needs seconds of CPU time, and may get only a tenth of a core.
        let ended = Process::start(&mut command).expect("it starts").wait_for_end(4 * PATIENCE);
        assert!(ended.is_some_and(|status| status.success()), "{line}: {ended:?}");
    };
    // With the longest name, a record needs the long form of facts in a run file.
    let (mut server, origin, data) = (start("data"), "m".repeat(200), scratch.path().join("data"));
    tube(&data, "set m* max_failures=1 dead_letter=failed");
    put_all(&mut server.connect(), &origin, JOBS, 0, "job");
    drop(hold(server.connect(), &origin, JOBS));
    wait_for_failed(&data, JOBS);
    put_all(&mut server.connect(), "backlog", 900, 0, &"x".repeat(60_000));
    let deadline = now() + PATIENCE;
    let has_record = |file: fs::DirEntry| {
        memchr::memmem::find(&fs::read(file.path()).unwrap_or_default(), origin.as_bytes())
            .is_some()
    };
    while !fs::read_dir(data.join("runs")).expect("it exists").flatten().any(has_record) {
        assert!(now() < deadline, "no failed job was evicted");
    }
    tube(&data, "clear backlog --yes");
    run("backup -b data --to backup");
    server.kill();
    run("restore --from backup -b restored");
    let identity = fs::read(data.join("identity")).expect("it exists");
    fs::remove_file(data.join("identity")).expect("it exists");
    run("recover --from data --to recovered");
    fs::write(data.join("identity"), identity).expect("it is writable");

    for name in ["data", "restored", "recovered"] {
        let (_server, data) = (start(name), scratch.path().join(name));
        let group = json!({"origin": origin, "reason": "worker-disconnected", "tube": "failed", "jobs": JOBS});
        assert_eq!(json(&data, "failed --summary")["groups"], json!([group]), "{name}");
        assert_eq!(tube(&data, "failed --limit 1000").matches("anonymous at 127.").count(), JOBS);
        assert_eq!(tube(&data, "retry m* --yes"), format!("jobs retried: {JOBS}\n"), "{name}");
        assert_eq!(json(&data, "list m*")["tubes"][0]["ready"], JOBS, "{name}");
    }
}

#[test]
fn set_names_the_rules_that_stop_applying_and_inherit_copies_them() {
    let cluster = cluster_of(1);
    let data = cluster.data(0);
    tube(&data, "set * max_failures=3 expire=1h");
    let shown = tube(&data, "set a max_jobs=1000");
    assert!(shown.contains("rules of * no longer apply to a: expire=1h."), "{shown}");
    assert_eq!(json(&data, "set b max_jobs=1")["dropped"][0]["values"], json!({"expire": "1h"}));
    for line in ["set a --inherit", "set c max_jobs=1000 --inherit"] {
        let set = json(&data, line);
        assert_eq!(
            set["rules"][0]["values"],
            json!({"expire": "1h", "max_failures": "3", "max_jobs": "1000"})
        );
        assert_eq!(set["dropped"], Value::Null);
    }
}

#[test]
fn set_and_show_print_the_next_runs_in_their_zone() {
    let cluster = cluster_of(1);
    let data = cluster.data(0);
    for line in ["set report schedule=@yearly schedule_zone=Asia/Kolkata", "show report", "show"] {
        let shown = tube(&data, line);
        assert!(shown.contains("next runs of report (Asia/Kolkata): "), "{shown}");
        assert_eq!(shown.matches("-01-01 00:00 +05:30").count(), 3, "{shown}");
    }
}
