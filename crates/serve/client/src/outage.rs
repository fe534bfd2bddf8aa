//! Measures for how long no member has served, and makes a proxy fail fast once that is too long.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use beanpole_system::clock::since_boot;
use tokio::time::timeout;

use super::state::{Members, Outage, Service};

/// A failover is over after this long. A put that is sent to a silent member later would only be in doubt.
const FAILOVER_MAX: Duration = Duration::from_millis(1500);

/// A proxy that found the cluster later than the others would lose a floating address, and its workers their jobs.
const SHARED_REDIAL_MAX: Duration = Duration::from_millis(250);

impl Default for Service {
    /// A client begins without service.
    fn default() -> Self {
        Self::LostAt(since_boot())
    }
}

impl Outage {
    pub(super) fn is_failing(&self) -> bool {
        self.fail_after.is_some() && *self.service.borrow() == Service::Failing
    }

    pub(super) fn is_dismissing(&self) -> bool {
        self.is_shared.load(Ordering::Relaxed) && self.is_failing()
    }

    /// The pause before the next attempt to connect, which is `backoff` unless that would prolong an outage.
    pub(super) fn redial_pause(&self, backoff: Duration) -> Duration {
        let is_urgent =
            self.is_shared.load(Ordering::Relaxed) && *self.service.borrow() != Service::Served;
        if is_urgent { backoff.min(SHARED_REDIAL_MAX) } else { backoff }
    }

    /// Whether sessions stay away from the connections that are left, which are all silent.
    pub(super) fn avoids_silent_members(&self) -> bool {
        self.fail_after.is_some()
            && match *self.service.borrow() {
                Service::Served => false,
                Service::LostAt(at) => since_boot() >= at + FAILOVER_MAX,
                Service::Failing => true,
            }
    }

    pub(super) async fn until_failing(&self) {
        drop(self.service.subscribe().wait_for(|it| *it == Service::Failing).await);
    }
}

impl Members {
    /// Follows a change of the connections that happened `ago`.
    pub(super) fn note_service(&self, ago: Duration) {
        self.outage.service.send_if_modified(|service| {
            let next = match (self.has_answering(), *service) {
                (true, _) => Service::Served,
                (false, Service::Served) => Service::LostAt(since_boot().saturating_sub(ago)),
                (false, unchanged) => unchanged,
            };
            std::mem::replace(service, next) != next
        });
    }

    /// Begins to fail fast whenever an outage reaches the limit. Never completes if there is a limit.
    pub(super) async fn time_outages(&self) {
        let Some(limit) = self.outage.fail_after else { return };
        let mut changes = self.outage.service.subscribe();
        loop {
            let seen = *changes.borrow_and_update();
            let Service::LostAt(at) = seen else {
                drop(changes.changed().await);
                if seen == Service::Failing {
                    tracing::info!("a member serves again, so puts are accepted");
                }
                continue;
            };
            let left = (at + limit).saturating_sub(since_boot());
            let begin =
                |it: &mut Service| *it == seen && std::mem::replace(it, Service::Failing) == seen;
            if timeout(left, changes.changed()).await.is_err()
                && self.outage.service.send_if_modified(begin)
            {
                tracing::warn!(
                    "no member has served for {limit:?}, so puts are refused until one does"
                );
                // The roster must be unlocked when a session is locked.
                let waiting = Vec::from_iter(
                    self.roster.lock().detached.iter().map(|it| Arc::clone(&it.session)),
                );
                waiting.iter().for_each(|session| session.follow_outage());
            }
        }
    }
}
