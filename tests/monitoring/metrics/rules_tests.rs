//! The rules for Prometheus and the dashboard for Grafana in `packaging`.

pub(super) mod intervals;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::support::left_out;

#[test]
fn the_rules_find_each_trouble_and_nothing_else() {
    if Command::new("promtool").arg("--version").output().is_err() {
        return left_out("the test of the alert rules: prometheus is not installed");
    }
    for (kind, file) in [("check", "beanpole.rules.yml"), ("test", "beanpole.test.yml")] {
        let file = path("packaging/prometheus").join(file);
        intervals::run_promtool(kind, &file).unwrap_or_else(|said| panic!("{said}"));
    }
}

#[test]
fn rules_and_dashboard_name_only_metrics_that_exist() {
    let docs = text("docs/reference/metrics.md");
    for file in ["packaging/prometheus/beanpole.rules.yml", "packaging/grafana/beanpole.json"] {
        let text = text(file);
        let names = metrics_in(&text);
        assert!(names.len() > 10, "{file}: {names:?}");
        for name in names {
            let histogram = name.strip_suffix("_sum").or(name.strip_suffix("_count"));
            let is_row = |row: &str| {
                row.starts_with(&format!("| `{}", histogram.unwrap_or(name)))
                    && (histogram.is_none() || row.contains("Histogram"))
            };
            assert!(docs.lines().any(is_row), "{file}: {name} is not in the docs");
        }
    }
}

#[test]
fn each_alert_is_explained() {
    let (rules, messages) =
        (text("packaging/prometheus/beanpole.rules.yml"), text("docs/operate/runbook.md"));
    let alerts: Vec<_> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() > 10, "{alerts:?}");
    for alert in alerts {
        let mut first_cells =
            messages.lines().filter_map(|row| row.strip_prefix('|')?.split('|').next());
        assert!(first_cells.any(|cell| cell.contains(&format!("`{alert}`"))), "{alert}");
    }
}

/// Names behind `beanpole_`. A name with a colon before it or behind it is that of a recording rule.
fn metrics_in(text: &str) -> BTreeSet<&str> {
    let behind = text.split("beanpole_").zip(text.split("beanpole_").skip(1));
    let own = behind.filter(|(before, _)| !before.ends_with(':')).map(|(_, rest)| {
        let is_name = |char: char| char.is_ascii_alphanumeric() || char == '_';
        &rest[..rest.find(|char| !is_name(char)).unwrap_or(rest.len())]
    });
    own.collect()
}

fn path(file: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(file)
}

fn text(file: &str) -> String {
    fs::read_to_string(path(file)).expect("the file is there")
}
