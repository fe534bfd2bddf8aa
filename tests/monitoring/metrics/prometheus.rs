//! Debian's Prometheus, with the rules of `packaging`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Answer, send};
use crate::support::{PATIENCE, Process};

/// The end of the name of a scrape job for the metrics of tubes.
pub(super) const TUBES: &str = "-tubes";

/// A running Prometheus. Killed when dropped.
pub(crate) struct Prometheus {
    port: u16,
    pub(crate) process: Process,
    _home: TempDir,
}

/// An alert that fires.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Alert {
    /// The scrape job.
    pub(super) job: String,
    pub(super) name: String,
    /// The address or number of a member, if it is about one.
    pub(super) of: String,
}

impl Alert {
    /// The scrape job, without [`TUBES`]: the name of the fault that has raised the alert.
    pub(super) fn fault(&self) -> &str {
        self.job.trim_end_matches(TUBES)
    }
}

impl Prometheus {
    /// Starts it on a port that the kernel chooses. `jobs` are names of scrape jobs, with the addresses of
    /// their ports for metrics. Those that end in [`TUBES`] are for the metrics of tubes. Returns `None` if it is
    /// not installed.
    pub(crate) fn watching(
        jobs: impl IntoIterator<Item = (String, Vec<SocketAddr>)>,
    ) -> Option<Self> {
        // As in docs/deploy/manual-setup.md.
        let jobs = jobs.into_iter().map(|(name, targets)| {
            let targets = json!([{"targets": targets}]);
            let path = if name.ends_with(TUBES) { "/metrics/tubes" } else { "/metrics" };
            json!({
                "job_name": name,
                "scrape_interval": "5s",
                "metrics_path": path,
                "static_configs": targets,
            })
        });
        // JSON is YAML.
        Self::with(&format!("scrape_configs: {}\n", Value::from_iter(jobs)))
    }

    /// Like [`Self::watching`], with this `scrape_configs` block.
    pub(crate) fn with(scrape_configs: &str) -> Option<Self> {
        Self::with_rules(scrape_configs, "", &[])
    }

    /// Like [`Self::with`], with the text of another file of rules, and more flags.
    pub(crate) fn with_rules(
        scrape_configs: &str,
        own_rules: &str,
        flags: &[&str],
    ) -> Option<Self> {
        Command::new("prometheus").arg("--version").output().ok()?;
        let home = tempfile::tempdir().expect("a temporary directory can be made");
        let rules = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/prometheus/beanpole.rules.yml");
        let config = format!("rule_files: {}\n{scrape_configs}", json!([rules, "own.yml"]));
        fs::write(home.path().join("own.yml"), own_rules).expect("the directory is writable");
        let [config_file, log] = ["config", "log"].map(|name| home.path().join(name));
        fs::write(&config_file, config).expect("the directory is writable");
        let mut command = Command::new("prometheus");
        command.arg(format!("--config.file={}", config_file.display()));
        command.arg(format!("--storage.tsdb.path={}", home.path().join("data").display()));
        command.arg("--web.listen-address=127.0.0.1:0").args(flags);
        let output = File::create(&log).expect("the directory is writable");
        let mut process = Process::logging(&mut command, output).expect("it can be started");
        let read = || fs::read_to_string(&log).unwrap_or_default();
        let port = process
            .wait_for(PATIENCE, || {
                let log = read();
                log.contains("Server is ready").then_some(())?;
                let (_, rest) = log.split_once("\"Listening on\" address=127.0.0.1:")?;
                rest.split_once('\n')?.0.parse().ok()
            })
            .unwrap_or_else(|why| panic!("Prometheus: {why}\n{}", read()));
        Some(Self { port, process, _home: home })
    }

    /// The result of an expression: the labels and the value of each series.
    pub(crate) fn query(&self, expression: &str) -> Vec<Value> {
        let encode = |byte: u8| format!("%{byte:02x}");
        let expression: String = expression.bytes().map(encode).collect();
        let found = self.ask(&format!("/api/v1/query?query={expression}"));
        found["data"]["result"].as_array().expect("an expression has a result").clone()
    }

    /// The alerts that fire.
    pub(super) fn firing(&self) -> BTreeSet<Alert> {
        let found = self.ask("/api/v1/alerts");
        let alerts = found["data"]["alerts"].as_array().expect("a list of alerts").iter();
        let firing = alerts.filter(|alert| alert["state"] == "firing");
        let alert = |alert: &Value| {
            let label = |name| Some(alert["labels"][name].as_str()?.to_owned());
            Alert {
                job: label("job").unwrap_or_default(),
                name: label("alertname").unwrap_or_default(),
                of: label("instance").or_else(|| label("member")).unwrap_or_default(),
            }
        };
        firing.map(alert).collect()
    }

    fn ask(&self, path: &str) -> Value {
        // After an answer to HTTP/1.0 the connection is closed.
        let request = format!("GET {path} HTTP/1.0\r\n\r\n");
        let Answer { status, body, .. } = send(self.port, request.as_bytes());
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).expect("Prometheus answers with JSON")
    }
}
