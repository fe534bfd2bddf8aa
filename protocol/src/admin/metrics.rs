//! Requests for a member's metrics. They are answered from its last snapshot, so they need no quorum.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The longest reply with metrics, bytes. The text for 1,000 tubes with the longest names has about 3 MiB.
pub const METRICS_BYTES_MAX: u64 = 8 << 20;

/// Which metrics are wanted.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum MetricsRequest {
    /// The page `/metrics`.
    Server,
    /// The page `/metrics/tubes`.
    Tubes {
        /// The query of its URL, percent-encoded.
        query: String,
    },
    /// What a console shows.
    Summary,
}

/// The answer to a [`MetricsRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum MetricsReply {
    /// A page.
    Page {
        /// In the text format of Prometheus.
        text: String,
    },
    /// The answer to [`MetricsRequest::Summary`].
    Summary(MetricsSummary),
}

/// A member's health, and those of its metrics that are whole numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct MetricsSummary {
    /// Whether it serves clients.
    pub is_ready: bool,
    /// Whether it has begun to shut down.
    #[serde(default)]
    pub is_ending: bool,
    /// Its phase, and what that means.
    pub health: String,
    /// When its process started, nanoseconds since 1970. Counters begin there.
    pub started_nanos: u64,
    /// By the metric's name without prefix and suffix, then by the value of its label, which is empty if it has none.
    pub numbers: BTreeMap<String, BTreeMap<String, u64>>,
    /// Whether the caller lacks the permission to change jobs and tubes.
    pub is_read_only: bool,
}
