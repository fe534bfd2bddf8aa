//! What is around each page: its title, the way to others, and who looks at it.

use std::sync::atomic::Ordering;

use crate::state::Visit;
use crate::words::{self, Number};

/// The pages that can be reached from everywhere, with their addresses.
pub(super) const TABS: [(&str, &str); 10] = [
    ("Overview", "/"),
    ("Tubes", "/tubes"),
    ("Failed", "/failed"),
    ("Finished", "/finished"),
    ("Schedules", "/schedules"),
    ("Search", "/search"),
    ("Workers", "/workers"),
    ("Clients", "/clients"),
    ("Members", "/members"),
    ("Log", "/log"),
];

pub(super) struct Frame {
    pub(super) title: String,
    /// The address of the tab that is open.
    pub(super) tab: &'static str,
    /// Who is logged in.
    pub(super) name: String,
    /// The visitor may change something.
    pub(super) may_act: bool,
    /// Unix time, seconds.
    pub(super) now: u64,
    /// Is in each form that changes something.
    pub(super) token: String,
    /// So is this, which lets it act only once.
    pub(super) ticket: String,
    pub(super) is_ready: bool,
    pub(super) is_stale: bool,
    /// What the server says of itself.
    pub(super) phase: String,
    /// The page that follows by itself, and after how many seconds.
    pub(super) next: Option<(String, u32)>,
    /// The page is loaded again and again, as long as nobody uses it.
    pub(super) is_live: bool,
}

impl Frame {
    pub(super) fn new(visit: &Visit, title: impl Into<String>, tab: &'static str) -> Self {
        let health = visit.console.source().health();
        Self {
            title: title.into(),
            tab,
            name: visit.session.name.clone(),
            may_act: visit.may_act(),
            token: visit.session.token.clone(),
            ticket: visit.console.submissions.ticket(),
            is_ready: health.is_ready,
            is_stale: visit.is_stale.load(Ordering::Relaxed),
            phase: health.text,
            now: visit.console.clock.wall_nanos() / 1_000_000_000,
            next: None,
            is_live: false,
        }
    }

    pub(super) fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    pub(super) fn followed_by(self, next: Option<String>, seconds: u32) -> Self {
        Self { next: next.map(|next| (next, seconds)), ..self }
    }

    /// The date and time so many seconds ago.
    pub(super) fn ago(&self, seconds: impl Number) -> String {
        words::date(self.now.saturating_sub(seconds.whole()))
    }

    /// The date and time in so many seconds.
    pub(super) fn ahead(&self, seconds: impl Number) -> String {
        words::date(self.now.saturating_add(seconds.whole()))
    }

    /// The phase of the server in a word.
    pub(super) fn word(&self) -> &str {
        self.phase.split(':').next().unwrap_or_default()
    }
}
