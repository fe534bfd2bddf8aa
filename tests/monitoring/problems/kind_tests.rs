//! Every kind of problem and advice is in every view. A mock member has them all, and a real cluster has some.

use std::fs;
use std::process::Command;
use std::sync::Arc;

use beanpole::MetricsPort;
use beanpole_admin::AdminSocket;
use beanpole_console::Console;
use beanpole_metrics::{Board, attention_families};
use beanpole_protocol::admin::{
    Administrator, AdviceKind, ClusterStatus, Problem, ProblemKind, Reply, Request,
};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_testbed::manual::repository_file;
use futures_util::future::BoxFuture;
use rustix::process::{Signal, geteuid};
use serde_json::json;

use super::scene::{Scene, listed, raised};
use crate::monitoring::console::Visitor;
use crate::monitoring::metrics::{get, promtool};
use crate::support::{MEMBER, Machine};

struct Mock(ClusterStatus);

impl Administrator for Mock {
    fn execute(&self, request: Request) -> BoxFuture<'_, Reply> {
        Box::pin(std::future::ready(match request {
            Request::Status => Reply::Status(self.0.clone()),
            Request::Problems => {
                Reply::Problems { problems: self.0.problems.clone().unwrap_or_default() }
            }
            Request::Confirm => Reply::Confirmation { is_current: true },
            Request::ClientAddress => Reply::ClientAddress { address: "unix:unused".to_owned() },
            Request::Stats { .. } => Reply::Stats { server: String::new(), tubes: Vec::new() },
            Request::Tubes(_) => Reply::Tubes(Default::default()),
            _ => Reply::refused("the mock has no jobs"),
        }))
    }
}

/// Its fix is longer than a terminal is wide.
fn entry(kind: &&str) -> Problem {
    Problem::new(
        kind,
        format!("the {kind} text"),
        &format!("the {kind} fix{}", " goes on".repeat(12)),
    )
}

fn expect_in_all_views(problems: &[&str], advice: &[&str]) {
    let status = ClusterStatus {
        phase: "serving".to_owned(),
        problems: Some(problems.iter().map(entry).collect()),
        advisories: advice.iter().map(entry).collect(),
        ..ClusterStatus::default()
    };
    let (host, clock): (_, Arc<dyn Clock>) = (Machine::new(), Arc::new(SystemClock::new(None)));
    let board = Arc::new(Board::new(Arc::clone(&clock)));
    board.post(status.phase.clone(), attention_families(&status).into());
    let (console, mock) =
        (Arc::new(Console::new(Arc::clone(&board), clock, None)), Arc::new(Mock(status)));
    let runtime = tokio::runtime::Runtime::new().expect("threads can start");
    runtime.block_on(async {
        console.connect(Arc::clone(&mock) as _);
        tokio::spawn(AdminSocket::bind(&host.path("")).expect("it is new").run(mock));
    });
    let port = host.port + 80;
    let http = MetricsPort::bind(&format!("127.0.0.1:{port}")).expect("the port is free");
    http.start(Arc::clone(&board), None, Some(console)).expect("a thread can start");

    let link = board.console().expect("it has started").link_for(vec![geteuid().as_raw()]);
    let (page, kinds) = (Visitor::by_link(&link).get("/").body, problems.iter().chain(advice));
    assert_eq!(page.contains("No problems detected"), problems.is_empty(), "{page}");
    for view in [page, host.output("cluster status -b ."), host.output("top --once --every 1 -b .")]
    {
        for Problem { kind, text, fix } in kinds.clone().map(entry) {
            assert!(view.contains(&text) && view.contains(&fix), "{kind}: {view}");
        }
    }
    let kinds = kinds.copied().collect();
    assert_eq!(raised(&get(port, "/metrics").body), kinds);
    assert_eq!(listed(&host.json("cluster status -b .")), kinds);
    assert_eq!(listed(&host.json("top --once -b .")["cluster"]), kinds);
    for (threshold, first) in
        [("problem", problems.first()), ("advice", problems.first().or(advice.first()))]
    {
        let ended = host.run(&format!("cluster status -b . --fail-on {threshold}"));
        let summary = first.map_or_else(|| "beanpole OK".to_owned(), |kind| entry(kind).text);
        assert_eq!(ended.code, Some(first.is_some().into()), "{ended:?}");
        assert!(ended.stdout.lines().next().is_some_and(|it| it.contains(&summary)), "{ended:?}");
    }
}

#[test]
fn every_kind_is_in_every_view_with_its_fix() {
    // This one hides the other problems.
    let (superseded, others): (Vec<&str>, Vec<&str>) =
        ProblemKind::NAMES.iter().partition(|it| **it == "superseded");
    expect_in_all_views(&others, AdviceKind::NAMES);
    expect_in_all_views(&superseded, &[]);
    expect_in_all_views(&[], AdviceKind::NAMES);
    let (problems, advice) = (ProblemKind::NAMES.len(), AdviceKind::NAMES.len());
    println!(
        "{problems} kinds of problems and {advice} of advice are in status, top, the console and the metrics"
    );
}

#[test]
fn every_kind_has_its_entry_in_the_runbook_and_its_decision() {
    let (runbook, decisions) =
        (repository_file("docs/operate/runbook.md"), include_str!("README.md"));
    for (heading, kinds) in [("Problems\n", ProblemKind::NAMES), ("Advice\n", AdviceKind::NAMES)] {
        let section = runbook.split("\n## ").find(|it| it.starts_with(heading)).unwrap();
        let rows = section.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next());
        assert_eq!(rows.collect::<Vec<_>>(), kinds);
        kinds.iter().for_each(|kind| assert!(decisions.contains(&format!("`{kind}`")), "{kind}"));
    }
}

#[test]
fn nothing_is_reported_without_a_listed_kind() {
    let mut grep = Command::new("grep");
    grep.args(["-rlzP", "--include=*.rs", "--exclude=tests.rs", r"\bProblem(::new\(| \{\s+kind:)"]);
    let found = grep
        .args(["crates", "src", "protocol"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&found.stdout), "protocol/src/admin/kinds.rs\n");
}

#[test]
fn every_problem_that_lasts_raises_an_alert_and_of_the_advice_only_an_expiring_invitation() {
    let mut series = Vec::new();
    for (name, kinds) in [("problem", ProblemKind::NAMES), ("advice", AdviceKind::NAMES)] {
        for (job, values) in [("lasting", "1x20"), ("brief", "0 1 0x18")] {
            let of_kind = |kind| json!({"series": format!("beanpole_{name}{{job='{job}',kind='{kind}'}}"), "values": values});
            series.extend(kinds.iter().map(of_kind));
        }
    }
    let alerting = ProblemKind::NAMES.iter().chain(&["fleet-invitation"]);
    let expected: Vec<_> = alerting
        .map(|kind| json!({"labels": format!("{{job='lasting',kind='{kind}'}}"), "value": 1}))
        .collect();
    let fired = "count by (job, kind) (max_over_time(ALERTS{alertstate='firing', kind!=''}[1h]))";
    let check = json!({"expr": fired, "eval_time": "16m", "exp_samples": expected});
    promtool(
        "30s",
        &[json!({"interval": "1m", "input_series": series, "promql_expr_test": [check]})],
    );
}

#[test]
fn the_troubles_of_one_member_are_in_all_views_of_another_until_they_end() {
    let mut scene =
        Scene::start(&[("BEANPOLE_JOB_SIZE_MAX", "1000"), ("BEANPOLE_DISK_FREE_MIN", "1000T")]);
    let [first, _, third] = &scene.members;
    let run = |line: &str| first.output(&format!("{line} {MEMBER}"));
    run("tube put mail x");
    run("tube bury mail --yes");
    fs::write(third.data().join("credentials/tokens"), "no token\n").unwrap();
    scene.servers[2].signal(Signal::HUP).unwrap();
    scene.servers[2].signal(Signal::USR1).unwrap();
    scene.expect(&["settings", "disk-full", "reload", "draining", "failed-jobs", "backup"]);

    run("tube clear mail --state buried --yes");
    run("backup --to copy");
    scene.servers[2].kill();
    scene.expect(&["unreachable"]);

    scene.members[2].variables.clear();
    let third = &scene.members[2];
    fs::write(third.data().join("credentials/tokens"), "").unwrap();
    scene.servers[2] = third.serve("--config beanpole/member/config.toml", "ready, listening");
    scene.expect(&[]);
}
