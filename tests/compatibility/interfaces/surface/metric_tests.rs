//! The metrics of members and agents.

use std::fs;

use super::{Surface, compare, run, work};
use crate::monitoring::metrics::{get_until, member_port, port};
use crate::support::{Agent, Cluster, ClusterOptions, cluster_options, wait_for_log};

/// The labels whose values dashboards and alerts select by name.
const ENUMERATED_LABELS: [&str; 6] = ["cause", "command", "files", "name", "reason", "state"];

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
    let certificates = cluster.certificates();
    certificates.add(&["app"]).expect("the name is new");
    let flags = [&flags[..2], &certificates.flags("app")].concat();
    let _agent = Agent::with_flags(&program, &[cluster.tls_address(leader)], &flags, &log)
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
        let values = metrics.body.lines().flat_map(describe_values);
        surface.extend(lines.chain(values).map(|line| format!("{source}: {line}")));
    }
    compare("metrics", &surface);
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

/// The name of a sample with each of its enumerated labels and its value.
fn describe_values(line: &str) -> Vec<String> {
    let series = line.rsplit_once("} ").filter(|_| !line.starts_with('#'));
    let Some((name, labels)) = series.and_then(|it| it.0.split_once('{')) else {
        return Vec::new();
    };
    let is_enumerated =
        |label: &&str| label.split_once('=').is_some_and(|it| ENUMERATED_LABELS.contains(&it.0));
    labels.split(',').filter(is_enumerated).map(|label| format!("{name}{{{label}}}")).collect()
}
