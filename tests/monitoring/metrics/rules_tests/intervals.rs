//! The alerts and the dashboard are right at scrape intervals from 5 to 60 s, and in long outages.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::left_out;

/// Faults begin at this time, must fire three minutes later, and must keep firing. Seconds.
const FAULT_AT: usize = 60;
const END_AT: usize = 300;

/// A metric, its labels beside `job`, and its value when healthy and during the fault. For
/// counters, the values are increases per second.
type Series = (&'static str, &'static str, usize, usize);

const READY: Series = ("beanpole_jobs", "state='ready'", 5, 5);
const SERVING: Series = ("beanpole_serving", "", 1, 1);

/// Each alert with the series that raise it.
const FAULTS: [(&str, &[Series]); 12] = [
    ("Down", &[("up", "", 1, 0), ("beanpole_build_info", "", 1, 1)]),
    ("NotServing", &[("beanpole_serving", "", 1, 0)]),
    ("CommandsWait", &[SERVING, ("beanpole_keeps_up", "", 1, 0)]),
    ("MemberNotHeard", &[SERVING, ("beanpole_member_heard", "", 1, 0)]),
    ("MemberBehind", &[("beanpole_member_heard", "", 1, 1), ("beanpole_member_in_step", "", 1, 0)]),
    ("NoWorkers", &[READY, ("beanpole_connections_workers", "", 2, 0)]),
    (
        "TubeUnwatched",
        &[("beanpole_tube_jobs", "state='ready'", 5, 5), ("beanpole_tube_watching", "", 1, 0)],
    ),
    ("ReloadFailed", &[("beanpole_reload_failed", "", 0, 1)]),
    ("CertificateInvalid", &[("beanpole_certificate_valid", "", 1, 0)]),
    ("PutsRefused", &[("beanpole_puts_refused_total", "reason='disk'", 0, 1)]),
    (
        "JobsTimeOut",
        &[
            ("beanpole_job_timeouts_total", "", 0, 1),
            ("beanpole_commands_total", "command='delete'", 1, 1),
        ],
    ),
    (
        "StandsStill",
        &[
            READY,
            ("beanpole_jobs", "state='reserved'", 0, 0),
            ("beanpole_connections_workers", "", 2, 2),
            ("beanpole_commands_total", "command='delete'", 1, 0),
        ],
    ),
];

/// One sample is enough for these alerts: it covers a whole interval, or is never transient.
const ONE_SAMPLE: [&str; 4] = ["CertificateInvalid", "PutsRefused", "JobsTimeOut", "StandsStill"];

#[test]
#[ignore = "release: alerts"]
fn alerts_fire_for_faults_only_at_every_scrape_interval() {
    promtool("5s", &[5, 15, 30, 45, 60].map(scenario));
}

#[test]
fn a_dead_cluster_is_still_reported_after_days() {
    let text = include_str!("../../../../packaging/grafana/beanpole.json");
    let dashboard: Value = serde_json::from_str(text).expect("it is JSON");
    let panels = dashboard["panels"].as_array().expect("there are panels");
    let down = "count by (job) (ALERTS{alertname='BeanpoleDown', alertstate='firing'})";
    let mut checks = vec![json!({
        "expr": down, "eval_time": "49h", "exp_samples": [{"labels": "{job='q'}", "value": 1}],
    })];
    let tiles = panels.iter().filter(|panel| panel["type"] == "stat");
    let queries: Vec<_> = tiles.map(|tile| &tile["targets"][0]).collect();
    for query in &queries {
        let expr = query["expr"].as_str().expect("an expression").replace("$job", "q");
        let is_serving = expr.starts_with("sum(beanpole_serving");
        let samples = if is_serving { json!([{"labels": "{}", "value": 0}]) } else { json!([]) };
        checks.push(json!({"expr": expr, "eval_time": "3m", "exp_samples": samples}));
    }
    let dead = ["build_info", "serving", "puts_refused_total", "leader_changes_total"].map(
        |name| json!({"series": format!("beanpole_{name}{{job='q'}}"), "values": "1 1 stale"}),
    );
    let up = ["q", "other"]
        .map(|job| json!({"series": format!("up{{job='{job}'}}"), "values": "1 1 0x3000"}));
    let series = [&dead[..], &up[..]].concat();
    promtool(
        "1h",
        &[json!({"interval": "1m", "input_series": series, "promql_expr_test": checks})],
    );
    // With a range query, a tile would show the last value from before the outage.
    assert!(queries.iter().all(|query| query["instant"] == true), "{queries:?}");
}

/// The jobs that a tube finishes in a minute of the day, and the seconds for which each has run.
type Traffic = fn(usize) -> (u32, f64);

const DAY_MINUTES: usize = 24 * 60;

const ORDINARY_TUBES: [(&str, Traffic); 8] = [
    ("bursts", |minute| if minute % 400 > 370 { (5000, 2.0) } else { (20, 1.0) }),
    ("newsletter", |minute| if minute / 20 == 30 { (50_000, 0.01) } else { (20, 2.0) }),
    ("deployments", |minute| (20, if minute % 180 > 176 { 20.0 } else { 1.0 })),
    ("outlier", |minute| (1, if minute == 700 { 3000.0 } else { 1.0 })),
    ("rare", |minute| (u32::from(minute % 13 == 1), if minute > 700 { 90.0 } else { 1.0 })),
    ("nightly", |minute| (20, if minute % DAY_MINUTES < 20 { 2.0 } else { 0.3 })),
    ("quick", |minute| (600, if minute > 700 { 0.05 } else { 0.005 })),
    ("new", |minute| (20 * u32::from(minute > 700), if minute > 710 { 9.0 } else { 1.0 })),
];

/// Their database becomes slow when the day is over.
const SLOWED_TUBES: [(&str, Traffic); 3] = [
    ("busy", |minute| if minute > DAY_MINUTES { (60, 2.0) } else { (600, 0.1) }),
    ("serial", |minute| match minute > DAY_MINUTES {
        true => (u32::from(minute % 3 == 0), 180.0),
        false => (1, 10.0),
    }),
    ("minutely", |minute| (1, if minute > DAY_MINUTES { 40.0 } else { 10.0 })),
];

#[test]
#[ignore = "release: alerts"]
fn an_ordinary_day_raises_no_alert_but_a_slow_database_does() {
    let end = DAY_MINUTES + 27;
    let series = |name: String, value: &dyn Fn(usize) -> f64| {
        let values: Vec<_> = (0..=end).map(|minute| value(minute).to_string()).collect();
        json!({"series": format!("beanpole_{name}"), "values": values.join(" ")})
    };
    let is_overdue = |minute| minute % 97 == 50 || minute > DAY_MINUTES;
    // Each deployment merges two runs.
    let missed = |minute: usize| (minute / 180 * 2 + minute.saturating_sub(DAY_MINUTES)) as f64;
    let mut inputs = vec![
        series("jobs_overdue{job='q'}".into(), &|minute| is_overdue(minute).into()),
        series("tube_runs_missed_total{job='q',tube='minutely',reason='merged'}".into(), &missed),
    ];
    for (tube, traffic) in ORDINARY_TUBES.into_iter().chain(SLOWED_TUBES) {
        // The member restarts every 500 minutes.
        let since_start = |minute: usize| (minute - minute % 500..=minute).map(traffic);
        let count = |minute| since_start(minute).map(|(jobs, _)| f64::from(jobs)).sum();
        let sum = |minute| since_start(minute).map(|(jobs, each)| f64::from(jobs) * each).sum();
        inputs.push(series(format!("tube_run_seconds_count{{job='q',tube='{tube}'}}"), &count));
        inputs.push(series(format!("tube_run_seconds_sum{{job='q',tube='{tube}'}}"), &sum));
    }
    let alerts = "ALERTS{job='q', alertstate='firing'}";
    let fired = format!("group by (alertname, tube) (max_over_time({alerts}[2d]))");
    let expected = [
        "{alertname='BeanpoleJobsOverdue'}",
        "{alertname='BeanpoleJobsSlow', tube='busy'}",
        "{alertname='BeanpoleJobsSlow', tube='minutely'}",
        "{alertname='BeanpoleJobsSlow', tube='serial'}",
        "{alertname='BeanpoleScheduledRunMissed', tube='minutely'}",
    ]
    .map(|labels| json!({"labels": labels, "value": 1}));
    let checks = [(DAY_MINUTES, &[][..]), (end, &expected[..])].map(|(minute, samples)| {
        json!({"expr": fired, "eval_time": format!("{minute}m"), "exp_samples": samples})
    });
    promtool(
        "1m",
        &[json!({"interval": "1m", "input_series": inputs, "promql_expr_test": checks})],
    );
}

/// For each alert, one scrape job with the fault, and one that is healthy but for one sample.
fn scenario(interval: usize) -> Value {
    let (mut series, mut expected) = (Vec::new(), Vec::new());
    for (alert, inputs) in FAULTS {
        let blip = if ONE_SAMPLE.contains(&alert) { 0 } else { interval };
        for (job, lasts) in [(alert.to_owned(), END_AT), (format!("healthy{alert}"), blip)] {
            series.extend(inputs.iter().map(|input| sampled(input, &job, interval, lasts)));
        }
        let labels = format!("{{alertname='Beanpole{alert}', job='{alert}'}}");
        expected.push(json!({"labels": labels, "value": 1}));
    }
    let check = |alerts: &str, at: usize| {
        let expr = format!("group by (alertname, job) ({alerts})");
        json!({"expr": expr, "eval_time": format!("{at}s"), "exp_samples": expected})
    };
    let fires_at = FAULT_AT + if interval == 5 { 60 } else { 180 };
    let times = (fires_at..=END_AT).step_by(15);
    let mut checks: Vec<_> = times.map(|at| check("ALERTS{alertstate='firing'}", at)).collect();
    checks.push(check("max_over_time(ALERTS{alertstate='firing'}[1h])", END_AT));
    let interval = format!("{interval}s");
    json!({"name": interval, "interval": interval, "input_series": series, "promql_expr_test": checks})
}

fn sampled(
    &(name, labels, healthy, faulty): &Series,
    job: &str,
    interval: usize,
    lasts: usize,
) -> Value {
    let at = |time| if time > FAULT_AT && time <= FAULT_AT + lasts { faulty } else { healthy };
    let value = |time| if name.ends_with("_total") { (0..=time).map(at).sum() } else { at(time) };
    let values: Vec<_> =
        (0..=END_AT).step_by(interval).map(|time| value(time).to_string()).collect();
    json!({"series": format!("{name}{{job='{job}',{labels}}}"), "values": values.join(" ")})
}

pub(crate) fn promtool(evaluation_interval: &str, tests: &[Value]) {
    if Command::new("promtool").arg("--version").output().is_err() {
        return left_out("alerts at several scrape intervals: prometheus is not installed");
    }
    let rules = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/prometheus/beanpole.rules.yml");
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    for test in tests {
        // JSON is YAML.
        let text = json!({"rule_files": [rules], "evaluation_interval": evaluation_interval, "tests": [test]});
        fs::write(&file, text.to_string()).expect("the file is writable");
        let outcome = run_promtool("test", file.path());
        outcome.unwrap_or_else(|said| panic!("{}: {said}", test["interval"]));
    }
}

/// Checks or tests rules. The error is the output. On a busy machine, this takes longer than `run_to_end` waits.
pub(super) fn run_promtool(action: &str, file: &Path) -> Result<(), String> {
    let mut command = Command::new("timeout");
    command.args(["300", "promtool", action, "rules"]).arg(file);
    let ended = command.output().expect("it starts");
    let said = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
    if ended.status.success() { Ok(()) } else { Err(said) }
}
