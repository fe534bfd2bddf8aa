//! Compares the flags, JSON, metrics and HTTP routes of this build with those recorded from each release.
//!
//! Each test describes one interface as a set of lines. A build may add lines, but must keep every line in
//! `released/VERSION/`. To record a release, run these tests with `BEANPOLE_PROGRAM` set to its binary and
//! `BEANPOLE_RECORD` to its version.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use serde_json::Value;

use crate::console::{Visitor, guarded};
use crate::metrics::{get, get_until, member_port, port};
use crate::support::{
    Agent, Client, Cluster, ClusterOptions, Ended, Target, cluster_of, cluster_options, run_to_end,
    wait_for_log,
};

type Surface = BTreeSet<String>;

const COMMANDS: &str =
    "agent backup cluster demo health import move recover restore token top tube";

/// In this order, each of them has a result.
const JSON_COMMANDS: [&str; 20] = [
    "tube set mail max_failures=3 failed_to=failed retry_delays=10s expire=7d max_jobs=9 max_reserved=9",
    "tube show mail",
    "tube put mail text --delay 1h",
    "tube pause mail --for 1h",
    "tube list",
    "tube resume mail",
    "tube jobs mail",
    "tube jobs mail --limit 1",
    "tube job 1",
    "tube job 99",
    "tube search text",
    "tube workers",
    "tube bury mail --yes",
    "tube kick mail --yes",
    "tube copy mail --to other --yes",
    "tube move other --to old --yes",
    "tube clear old --yes",
    "cluster status",
    "cluster limits",
    "cluster memory",
];

const PAGES: &str = "/metrics /metrics/tubes /metrics/tubes?tube=a&group=b /readyz /livez / /login /tubes \
    /tube?name=mail /job?id=1 /search /workers /members /log /pause?tubes=mail /put?tube=mail /missing";

const FORMS: [&str; 6] = ["/act", "/stop", "/pause", "/put", "/rules", "/logout"];

#[test]
fn released_commands_and_flags_exist() {
    let mut surface = Surface::new();
    COMMANDS.split(' ').for_each(|command| describe_command(command, &mut surface));
    compare("flags", &surface);
}

#[test]
fn released_json_keeps_its_keys_and_types() {
    let cluster = cluster_of(1);
    let _worker = work(cluster.client(0));
    let mut surface = Surface::new();
    for command in JSON_COMMANDS {
        let ended = run(&format!("{command} --json --data-dir {}", cluster.data(0).display()));
        let name = command.split(' ').take(3).collect::<Vec<_>>().join(" ");
        surface.insert(format!("{name}: exit {}", ended.code.expect("it exits")));
        let reply = serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended:?}"));
        describe_json(&format!("{name}: "), &reply, &mut surface);
    }
    compare("json", &surface);
}

#[test]
fn released_metrics_keep_their_names_types_and_labels() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let tokens = scratch.path().join("tokens");
    fs::write(&tokens, "anonymous: put=* work=* look=*\n").expect("the directory is writable");
    let flags = ["--metrics", "0", "--tokens", tokens.to_str().expect("UTF-8")].map(str::to_owned);
    let options =
        ClusterOptions { members: 2, flags: flags.to_vec(), has_tls: true, ..cluster_options() };
    let program = options.program.clone();
    let mut cluster = Cluster::start_with(options).expect("the cluster starts");
    let leader = cluster.leader();
    let mut worker = work(cluster.client(leader));
    assert_eq!(worker.ask("pause-tube mail 1").expect("a reply"), "UNKNOWN_COMMAND");
    let (data, backup) = (cluster.data(leader), scratch.path().join("backup"));
    let ended = run(&format!("backup --data-dir {} --to {}", data.display(), backup.display()));
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let log = scratch.path().join("agent.log");
    let _agent = Agent::with_flags(&program, &[cluster.address(leader)], &flags[..2], &log)
        .expect("the agent starts");
    let log = wait_for_log(|| fs::read_to_string(&log).unwrap_or_default(), "metrics are at");
    let (member, agent) = (member_port(&cluster, leader), port(&log).expect("a port"));

    let mut surface = Surface::new();
    for (source, port, path, latest) in [
        ("member", member, "/metrics", "\nbeanpole_last_backup_time_seconds "),
        ("tubes", member, "/metrics/tubes", "tube=\"mail\""),
        ("agent", agent, "/metrics", "\nbeanpole_member_sessions{"),
    ] {
        let metrics = get_until(port, path, |answer| answer.body.contains(latest));
        let lines = metrics.body.lines().filter_map(describe_metric);
        surface.extend(lines.map(|line| format!("{source}: {line}")));
    }
    compare("metrics", &surface);
}

#[test]
fn released_routes_answer_with_the_same_status() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (mut server, port) = guarded(scratch.path());
    let _worker = work(server.connect());
    get_until(port, "/readyz", |answer| answer.status == 200);
    let visitor = Visitor::new(port);
    let mut surface = Surface::new();
    for page in PAGES.split_whitespace() {
        surface.insert(format!("GET {page} anonymous: {}", get(port, page).status));
        surface.insert(format!("GET {page} logged in: {}", visitor.get(page).status));
    }
    for form in FORMS {
        surface.insert(format!("POST {form} empty: {}", visitor.post(form, "").status));
    }
    compare("routes", &surface);
}

/// Checks that `surface` has every line that a release recorded under `name`.
fn compare(name: &str, surface: &Surface) {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interfaces/released");
    let file = format!("{name}.txt");
    if let Some(version) = env::var_os("BEANPOLE_RECORD") {
        let text: String = surface.iter().map(|line| format!("{line}\n")).collect();
        fs::create_dir_all(releases.join(&version)).expect("the checkout is writable");
        fs::write(releases.join(version).join(&file), text).expect("the checkout is writable");
    }
    for release in fs::read_dir(releases).expect("releases are recorded") {
        let path = release.expect("the folder is readable").path().join(&file);
        let released = fs::read_to_string(&path).expect("each release has each file");
        let missing: Vec<_> = released.lines().filter(|line| !surface.contains(*line)).collect();
        assert!(missing.is_empty(), "this build lacks lines of {}: {missing:#?}", path.display());
    }
}

fn run(arguments: &str) -> Ended {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    run_to_end(command.args(arguments.split(' '))).expect("the command ends")
}

/// Puts two jobs into `mail`, and reserves the first.
fn work(mut client: Client) -> Client {
    let put = "put 0 0 600 4\r\ntext";
    for command in ["use mail", "watch mail", put, put] {
        client.ask(command).expect("a reply");
    }
    assert_eq!(client.ask("reserve").expect("a reply"), "RESERVED 1 4\r\ntext");
    client
}

/// Adds the flags and aliases that the help of a command lists, and those of its subcommands.
fn describe_command(command: &str, surface: &mut Surface) {
    let help = run(&format!("{command} -h")).stdout;
    for line in help.lines().map(str::trim_start) {
        let flags = line.split("  ").next().filter(|_| line.starts_with('-'));
        let aliases = line.split_once("[alias").map(|(_, aliases)| aliases);
        let words = flags.into_iter().chain(aliases).flat_map(|it| it.split([' ', ',', '.', ']']));
        let flags = words.filter(|word| word.starts_with('-'));
        surface.extend(flags.map(|flag| format!("{command} {flag}")));
    }
    let subcommands = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    for subcommand in subcommands.map_while(|line| line.split_whitespace().next()) {
        describe_command(&format!("{command} {subcommand}"), surface);
    }
}

/// Adds the path and type of each value.
fn describe_json(path: &str, value: &Value, surface: &mut Surface) {
    let kind = match value {
        Value::Object(keys) => {
            return keys
                .iter()
                .for_each(|(key, value)| describe_json(&format!("{path}.{key}"), value, surface));
        }
        Value::Array(items) => {
            items.iter().for_each(|item| describe_json(&format!("{path}[]"), item, surface));
            "array"
        }
        Value::String(tag) if path.ends_with(".reply") => tag,
        Value::String(_) => "string",
        Value::Number(_) => "number",
        Value::Bool(_) => "boolean",
        Value::Null => "null",
    };
    surface.insert(format!("{path} {kind}"));
}

/// The type of a metric, or the name of a sample with the names of its labels.
fn describe_metric(line: &str) -> Option<String> {
    if line.starts_with('#') {
        return line.strip_prefix("# TYPE ").map(str::to_owned);
    }
    let (series, _) = line.rsplit_once("} ")?;
    let without_values: String = series.split('"').step_by(2).collect();
    Some(format!("{}}}", without_values.replace('=', "")))
}
