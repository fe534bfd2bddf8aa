//! What all commands share: help, usage errors, the order of options, `--json`, `--dry-run` and cursors.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::migration::import::scene::server;
use crate::support::{Ended, Target, cluster_command, cluster_of, run_to_end};

/// Runs a command in `dir`, which is also its state directory.
fn run(dir: &Path, line: &str) -> Ended {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    command.args(line.split(' ')).current_dir(dir).env("XDG_STATE_HOME", dir);
    run_to_end(&mut command).unwrap_or_else(|| panic!("{line} does not end"))
}

fn json_of(dir: &Path, line: &str) -> Value {
    let ended = run(dir, &format!("--json {line}"));
    assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{line}: {ended:?}"))
}

fn scratch() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory can be made")
}

#[test]
fn help_describes_any_command() {
    let dir = scratch();
    for (line, words) in [
        ("help", "beanpole cluster "),
        ("help tube", "Usage: beanpole tube "),
        ("help tube clear", "--dry-run"),
        ("help demo", "Usage: beanpole demo"),
        ("--json help recover", "--until"),
    ] {
        let ended = run(dir.path(), line);
        assert!(ended.code == Some(0) && ended.stdout.contains(words), "{line}: {ended:?}");
    }
}

#[test]
fn a_usage_error_has_at_most_three_lines() {
    let dir = scratch();
    for (line, words) in [
        ("-x", "unknown flag: -x"),
        ("help sing", "unknown argument: sing"),
        ("status", "Did you mean `beanpole cluster status`?"),
        ("clustr status", "Did you mean `beanpole cluster`?"),
        ("list", "`beanpole tube list` or `beanpole token list`"),
        ("cluster remove queue-3", "the column ID of `beanpole cluster status`"),
        ("tube job x", "invalid digit found in string"),
        ("cluster", "a command is required"),
        ("tube lost", "'list'"),
        ("tube move", "--to <TUBE>"),
        ("move", "--from"),
        ("top --json", "--once"),
        ("top a:1 --token-file t", "--tls-ca"),
        ("import --from a -b b --server c", "--server"),
        ("health --metrics 1 -b a", "cannot be combined"),
        ("--server a tube list -b a", "cannot be combined"),
    ] {
        let ended = run(dir.path(), line);
        let lines: Vec<_> = ended.stderr.lines().collect();
        assert!(
            ended.code == Some(5) && lines.len() <= 3 && lines[0].contains(words),
            "{line}: {ended:?}"
        );
    }
}

#[test]
fn a_listing_continues_exactly_where_it_was_cut() {
    let dir = scratch();
    let dir = dir.path();
    let mut server = server(Target::Beanpole, &dir.join("data"), &[]);
    let mut client = server.connect();
    for id in 1..=7 {
        client.ask(&format!("use t{id}")).expect("the server answers");
        client.put("0 0 60", b"text").expect("the server answers");
    }
    for (line, list, key) in [
        ("jobs t*", "jobs", "tube"),
        ("jobs t* --sort id", "jobs", "tube"),
        ("search text", "jobs", "tube"),
        ("list t*", "tubes", "name"),
    ] {
        let (mut after, mut pages) = (String::new(), Vec::new());
        for _ in 0..3 {
            let page = json_of(dir, &format!("-b data tube {line} --limit 3{after}"));
            let items = page[list].as_array().expect("a list").iter();
            pages.push(items.filter_map(|it| it[key].as_str()).collect::<String>());
            after =
                page["next"].as_str().map(|next| format!(" --after {next}")).unwrap_or_default();
        }
        assert_eq!((pages.join(" ").as_str(), after.as_str()), ("t1t2t3 t4t5t6 t7", ""), "{line}");
    }
    assert!(
        run(dir, "tube list --limit 1 -b data").stderr.contains("continue with --after 0:default")
    );
    assert_eq!(run(dir, "tube jobs t* --after nonsense -b data").code, Some(1));
}

#[test]
fn a_dry_run_counts_the_jobs_that_the_same_filters_list() {
    let dir = scratch();
    let dir = dir.path();
    let _server = server(Target::Beanpole, &dir.join("data"), &[]);
    let tube = |line: &str| json_of(dir, &format!("--data-dir=data tube {line}"));
    for body in ["red", "green", "red"] {
        tube(&format!("put mail {body} --delay 1h"));
    }
    let states = || tube("list mail")["tubes"][0].clone();
    let before = states();
    for (filters, jobs) in [("mail", 3), ("mail --contains red", 2), ("--id 1,2 --contains red", 1)]
    {
        assert_eq!(tube(&format!("jobs {filters}"))["jobs"].as_array().map(Vec::len), Some(jobs));
        for change in ["clear", "kick --state delayed", "bury -y", "move --to old", "copy --to old"]
        {
            let expected = json!({"reply": "dry-run", "jobs": jobs, "is_lower_bound": false});
            assert_eq!(tube(&format!("{change} {filters} --dry-run")), expected, "{change}");
        }
    }
    assert_eq!(states(), before);
    assert_eq!(tube("bury mail -y")["jobs"], 3);
    for line in ["search red --id 2,3", "failed --id 2,3 --contains red"] {
        assert_eq!(tube(line)["jobs"].as_array().map(Vec::len), Some(1), "{line}");
    }
    assert_eq!(
        run(dir, "-bdata tube retry mail --dry-run").stdout,
        "3 jobs of mail would be retried\n"
    );
    assert_eq!(states()["buried"], 3);
}

#[test]
fn top_and_health_find_a_local_server_by_its_files() {
    let dir = scratch();
    let dir = dir.path();
    let mut server = server(Target::Beanpole, &dir.join("data"), &[]);
    server.connect().put("0 0 60", b"text").expect("the server answers");
    let address = server.address();
    let (host, port) = address.rsplit_once(':').expect("it is TCP");
    std::fs::write(
        dir.join("file"),
        format!("listen = '{host}'\nport = {port}\ndata_dir = '/nowhere'\n"),
    )
    .expect("the directory is writable");
    std::fs::write(dir.join("bare"), format!("port = {port}\n"))
        .expect("the directory is writable");
    for place in ["-b data", "--config file", "--config bare"] {
        assert_eq!(
            json_of(dir, &format!("top --once {place}"))["tubes"][0]["current-jobs-ready"],
            1
        );
    }
    assert_eq!(run(dir, "health --ready -b data").stdout, "serving\n");
    assert_eq!(run(dir, "health --config file").code, Some(69));
}

#[test]
fn an_offline_token_is_printed_with_its_line() {
    let token = json_of(scratch().path(), "token new app --allow put=* --offline");
    assert!(token["token"].as_str().is_some_and(|it| it.len() >= 32), "{token}");
    assert!(token["line"].as_str().is_some_and(|it| it.starts_with("app: sha256:")), "{token}");
}

#[test]
fn recover_and_certificates_print_json() {
    let dir = scratch();
    let dir = dir.path();
    let mut server = server(Target::Beanpole, &dir.join("data"), &[]);
    server.connect().put("0 0 60", b"text").expect("the server answers");
    let last = json_of(dir, "cluster status -b data")["applied"]["index"].clone();
    drop(server);
    let recovered = json_of(dir, &format!("recover --from data --to new --until {last}"));
    let start = "beanpole --data-dir new";
    assert_eq!(recovered, json!({"jobs": 1, "credentials": [], "revoked": [], "start": start}));
    assert_eq!(json_of(dir, "cluster certificates --to ca one=127.0.0.1")["reply"], "done");
}

#[test]
fn remove_warns_when_one_more_failure_would_stop_the_cluster() {
    let mut cluster = cluster_of(4);
    cluster.wait_in_step();
    for (member, is_fragile) in [("4", false), ("3", true)] {
        let ended = run_to_end(&mut cluster_command(&cluster.data(0), &["remove", member]))
            .expect("it ends");
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert_eq!(ended.stderr.contains("can no longer survive"), is_fragile, "{ended:?}");
    }
}
