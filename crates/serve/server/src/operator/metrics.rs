//! Serves this member's metrics to monitors and remote consoles, from the board that the HTTP port reads too.

use std::sync::atomic::Ordering;

use super::state::Operator;
use super::visible::Visible;
use beanpole_metrics::{Format, Selection};
use beanpole_protocol::admin::{MetricsReply, MetricsRequest, Reply, Series, Span};
use beanpole_system::task;

/// The longest query, bytes: what fits into a request to the HTTP port.
const QUERY_BYTES_MAX: usize = 8 << 10;

impl Operator {
    pub(crate) fn series(&self, span: Span) -> Series {
        let mut series =
            self.server.recorder.history.lock().series(span, self.member.wall().as_millis() as u64);
        series.refused = self.recently_refused.load(Ordering::Relaxed);
        series
    }

    /// The totals of the queue are open to every operator, but the longest wait is that of one tube.
    pub(super) fn visible_series(&self, span: Span, visible: &Visible) -> Series {
        let mut series = self.series(span);
        series.hides_waits = *visible != Visible::All;
        if series.hides_waits {
            series.points.iter_mut().for_each(|point| point.wait = 0);
        }
        series
    }

    pub(super) fn console_link(&self, users: Vec<u32>) -> Reply {
        match self.board.console() {
            Some(console) => Reply::Done { text: console.link_for(users) },
            None => Reply::refused(
                "this server has no console: start it with --console, and --metrics PORT if it has no HTTP port",
            ),
        }
    }

    /// The error is for people.
    pub(super) async fn metrics(&self, request: MetricsRequest) -> Result<Reply, String> {
        let families = match request {
            MetricsRequest::Summary => {
                return Ok(Reply::Metrics(MetricsReply::Summary(self.board.summary())));
            }
            MetricsRequest::Server => self.board.families(),
            MetricsRequest::Tubes { query } if query.len() > QUERY_BYTES_MAX => {
                return Err(format!("the query exceeds {QUERY_BYTES_MAX} bytes"));
            }
            MetricsRequest::Tubes { query } => {
                let families = self.board.tube_families(&Selection::of(&query)?).await;
                families.ok_or_else(|| self.board.health().text)?
            }
        };
        // A page can have 15,000 lines, and this thread serves the clients.
        let text = task::blocking(move || Format::Prometheus.text(families)).await;
        let text = text.map_err(|_| "the server has stopped")?;
        Ok(Reply::Metrics(MetricsReply::Page { text }))
    }
}
