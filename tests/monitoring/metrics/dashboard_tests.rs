//! The dashboard for Grafana, with the answers of Prometheus to it.

use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::prometheus::Prometheus;
use crate::support::{Cluster, ClusterOptions, PATIENCE, alone, cluster_options, left_out, now};

#[test]
#[ignore = "release: alerts"]
fn each_panel_of_the_dashboard_has_data() {
    let _alone = alone();
    let options = ClusterOptions { has_metrics: true, ..cluster_options() };
    let cluster = Cluster::start_with(options).expect("nothing special is asked for");
    let targets: Vec<_> = (0..3).map(|member| cluster.metrics_address(member)).collect();
    let jobs = ["queue", "queue-tubes"].map(|name| (name.to_owned(), targets.clone()));
    let Some(prometheus) = Prometheus::watching(jobs) else {
        return left_out("the queries of the dashboard: prometheus is not installed");
    };
    let text = include_str!("../../../packaging/grafana/beanpole.json");
    let dashboard: Value = serde_json::from_str(text).expect("it is JSON");
    let panels = dashboard["panels"].as_array().expect("there are panels");
    let queries = panels.iter().flat_map(|panel| panel["targets"].as_array().expect("queries"));
    let mut client = cluster.client(0);
    let deadline = now() + PATIENCE;
    for query in queries {
        let query = query["expr"].as_str().expect("it has an expression");
        // As Grafana does.
        let query = query.replace("$job", "queue").replace("$__rate_interval", "20s");
        while prometheus.query(&query).is_empty() {
            assert!(now() < deadline, "no data: {query}");
            client.put("0 0 60", b"x").expect("the member serves");
            thread::sleep(Duration::from_millis(100));
        }
    }
}
