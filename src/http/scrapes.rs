//! What `beanpole monitor` serves to Prometheus: the members as HTTP service discovery, and the metrics of each.
//!
//! Every target has the monitor's address, and names its member in the parameter `member`. Each scrape opens a new
//! connection to that member, so it always uses the profile's latest certificate and CA.

use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response, StatusCode};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::port::{plain, refuse_method, reply};
use beanpole_admin::{AtMember, Client, Remote, Route};
use beanpole_metrics::{Format, Selection};
use beanpole_protocol::admin::MetricsRequest;
use beanpole_system::throttle::Throttle;

const MEMBER_PARAMETER: &str = "member=";

pub(crate) struct Scrapes {
    own: SocketAddr,
    cluster: watch::Receiver<Arc<Remote>>,
    failures: Throttle,
}

impl Scrapes {
    /// `own` is the address at which this is served.
    pub(crate) fn new(own: SocketAddr, cluster: watch::Receiver<Arc<Remote>>) -> Self {
        Self { own, cluster, failures: Throttle::default() }
    }

    /// The part of `prometheus.yml` for a monitor at `own`. The rules and the dashboard expect the suffix `-tubes`.
    pub(crate) fn configuration(job: &str, own: SocketAddr) -> String {
        let entry = |suffix: &str, path: &str, interval: &str| {
            format!(
                "  - job_name: \"{job}{suffix}\"\n    scrape_interval: {interval}\n    \
                 metrics_path: {path}\n    http_sd_configs:\n      \
                 - url: \"http://{own}/targets\"\n        refresh_interval: 5s\n"
            )
        };
        let (server, tubes) =
            (entry("", "/metrics", "5s"), entry("-tubes", "/metrics/tubes", "15s"));
        format!("scrape_configs:\n{server}{tubes}")
    }

    /// Members that are down stay in the list, so that their `up` is 0.
    fn targets(&self) -> Response<Full<Bytes>> {
        let target = |member: &String| json!({"targets": [self.own], "labels": {"instance": member, "__param_member": member}});
        let targets: Value = self.cluster.borrow().addresses().iter().map(target).collect();
        reply(StatusCode::OK, "application/json", targets.to_string())
    }

    async fn scrape(&self, is_of_tubes: bool, query: &str) -> Response<Full<Bytes>> {
        let (named, others): (Vec<_>, Vec<_>) =
            query.split('&').partition(|pair| pair.starts_with(MEMBER_PARAMETER));
        let [named] = named[..] else {
            return plain(StatusCode::BAD_REQUEST, "expected one member=HOST:PORT: see /targets");
        };
        let member: String = form_urlencoded::parse(named.as_bytes()).map(|(_, it)| it).collect();
        // The token goes only to addresses from the profile.
        let Some(remote) = self.cluster.borrow().only(&member) else {
            return plain(StatusCode::NOT_FOUND, "there is no such member: see /targets");
        };
        let query = others.join("&");
        let request = match is_of_tubes.then(|| Selection::of(&query)) {
            None => MetricsRequest::Server,
            Some(Ok(_)) => MetricsRequest::Tubes { query },
            Some(Err(why)) => return plain(StatusCode::BAD_REQUEST, &why),
        };
        let client = Client(AtMember { route: Route::Remote(Box::new(remote)), limit: None });
        match client.metrics(request).await {
            Ok(text) => reply(StatusCode::OK, Format::Prometheus.content_type(), text),
            Err(error) => {
                // Prometheus shows only the status.
                if let Some(suppressed) = self.failures.due() {
                    tracing::warn!(target: "beanpole", member, suppressed, "cannot scrape: {error}");
                }
                plain(StatusCode::BAD_GATEWAY, &error.to_string())
            }
        }
    }

    pub(crate) async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Response<Full<Bytes>> {
        if let Some(refusal) = refuse_method(request.method()) {
            return refusal;
        }
        let uri = request.uri().clone();
        let query = uri.query().unwrap_or_default();
        match uri.path() {
            "/targets" => self.targets(),
            "/metrics" => self.scrape(false, query).await,
            "/metrics/tubes" => self.scrape(true, query).await,
            _ => plain(
                StatusCode::NOT_FOUND,
                "not found: try /targets, /metrics?member=HOST:PORT or /metrics/tubes?member=HOST:PORT",
            ),
        }
    }
}
