//! The monitoring host: `beanpole monitor`, and Prometheus with the configuration that it prints.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::history::Sighting;
use super::host::{Daemon, Host, list};
use crate::operations::retry;

const PROMETHEUS_ADDRESS: &str = "127.0.0.1:9090";
/// A metric that only a member has. A target that is merely up could be anything.
const MEMBER_METRIC: &str = "beanpole_raft_term";

pub(super) struct Monitor {
    prometheus: Daemon,
    proxy: Daemon,
    host: Host,
}

impl Monitor {
    pub(super) fn start(host: Host, token: &str) -> Result<Self> {
        let state = host.path("monitor");
        let mut proxy =
            host.start(&["monitor", "--join", token, "--state-dir", &state, "--foreground"])?;
        let configuration = proxy.wait_for(|stdout, log| {
            (stdout.contains("scrape_configs:") && log.contains("listening"))
                .then(|| stdout.to_owned())
        })?;
        fs::write(host.home.join("prometheus.yml"), configuration)?;
        let mut command = host.command("prometheus");
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=samples"]);
        command.arg(format!("--web.listen-address={PROMETHEUS_ADDRESS}"));
        let prometheus = host.spawn(&mut command, "prometheus")?;
        Ok(Self { prometheus, proxy, host })
    }

    /// Waits until Prometheus scrapes the members with these addresses, and no others.
    pub(super) fn inspect(&mut self, members: &[String]) -> Sighting {
        let problem = self.wait_for_samples(members).err().map(|error| format!("{error:#}"));
        Sighting { host: self.host.name.clone(), commands: self.host.commands() - 1, problem }
    }

    fn wait_for_samples(&mut self, members: &[String]) -> Result<()> {
        self.proxy.require_running()?;
        self.prometheus.require_running()?;
        let since = retry(|| self.query("time()"))?["result"][0].clone();
        retry(|| {
            let fresh = self.query(&format!("timestamp({MEMBER_METRIC}) > {since}"))?;
            let labels: Vec<_> =
                list(&fresh, "result")?.iter().map(|it| it["metric"].to_string()).collect();
            let is_scraped = |member: &String| labels.iter().any(|it| it.contains(member));
            let is_exact = labels.len() == members.len() && members.iter().all(is_scraped);
            ensure!(is_exact, "expected new samples of {members:?}, got those of {labels:?}");
            Ok(())
        })
    }

    fn query(&self, expression: &str) -> Result<Value> {
        let mut curl = self.host.command("curl");
        curl.args([
            "--silent",
            "--max-time",
            "10",
            "--data-urlencode",
            &format!("query={expression}"),
        ]);
        let output = curl.arg(format!("http://{PROMETHEUS_ADDRESS}/api/v1/query")).output()?;
        let mut reply: Value =
            serde_json::from_slice(&output.stdout).context("Prometheus does not answer")?;
        ensure!(reply["status"] == "success", "Prometheus answers {reply}");
        Ok(reply["data"].take())
    }
}
