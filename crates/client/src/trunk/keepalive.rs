//! Pings a member, to notice when it stops answering.
//!
//! Frequent pings make failover quick, but those of a large fleet would keep the member busy. So the more trunks a
//! member has, the less often each pings while there is no cause for concern: no command awaits a prompt reply, the last
//! ping was answered, and the other members can reach this one.

use std::sync::atomic::Ordering;
use std::time::Duration;

use beanpole_protocol::trunk::ClientFrame;
use beanpole_system::clock::since_boot;
use tokio::time::sleep;

use crate::state::{Members, Trunk};

/// The least number of rounds within [`Options::ping_limit`](crate::Options::ping_limit).
const ROUNDS_PER_LIMIT: u32 = 4;

/// The longest time between two pings: after 5 s of silence a member closes the connection.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The time between two idle pings, for each trunk of the member. Up to 1,000 trunks, it then gets about 500 pings per
/// second.
const INTERVAL_PER_TRUNK: Duration = Duration::from_millis(2);

/// If no other member answers either, a silent one is given up after so many times the limit.
const LIMITS_WITHOUT_OTHERS: u32 = 10;

impl Trunk {
    /// Pings the member until it does not answer.
    pub(super) async fn until_silent(&self, members: &Members) {
        let limit = members.options().ping_limit;
        let rounds = limit.as_secs().div_ceil(PING_INTERVAL_MAX.as_secs());
        let rounds = u32::try_from(rounds).unwrap_or(u32::MAX).max(ROUNDS_PER_LIMIT);
        let pause = (limit / rounds).max(Duration::from_millis(1));
        let (mut asked, mut answered, mut unanswered, mut seen) = (0, 0, 0_u32, 0);
        let mut pinged_at = since_boot();
        loop {
            let pieces = self.pieces.load(Ordering::Relaxed);
            if std::mem::replace(&mut seen, pieces) != pieces {
                unanswered = 0;
            }
            let last = self.last_pong.load(Ordering::Relaxed);
            if last != answered {
                (answered, unanswered) = (last, 0);
                self.is_silent.store(false, Ordering::Relaxed);
            } else if unanswered >= rounds {
                self.is_silent.store(true, Ordering::Relaxed);
                let is_hopeless = unanswered >= rounds.saturating_mul(LIMITS_WITHOUT_OTHERS);
                if is_hopeless || members.has_answering() {
                    return;
                }
            }
            // Also when the last one was not answered: a busy member drops pings.
            if unanswered > 0 || self.rest(members, pinged_at, pause).await {
                (asked, unanswered, pinged_at) = (asked + 1, unanswered + 1, since_boot());
                self.push(&ClientFrame::Ping(asked));
                self.flush();
            }
            sleep(pause).await;
        }
    }

    /// Waits until a ping may be needed, and returns whether it is. An idle client would otherwise wake up for each round
    /// of each trunk, which is most of its CPU time.
    async fn rest(&self, members: &Members, pinged_at: Duration, round: Duration) -> bool {
        let mut view = members.view.subscribe();
        let left = (pinged_at + self.idle_interval(members)).saturating_sub(since_boot());
        if left < round || self.has_cause_for_concern(members) {
            return true;
        }
        tokio::select! {
            biased;
            () = sleep(left) => return true,
            // Most commands are answered by then, and need no ping.
            () = self.activity.notified() => sleep(round / 2).await,
            _ = view.changed() => {}
        }
        self.has_cause_for_concern(members)
    }

    /// The longest time between two pings. A failed member must be noticed well within the lease.
    fn idle_interval(&self, members: &Members) -> Duration {
        (INTERVAL_PER_TRUNK * self.crowd()).min(PING_INTERVAL_MAX).min(members.options().lease / 4)
    }

    fn has_cause_for_concern(&self, members: &Members) -> bool {
        members.is_reported_down(self.id)
            || self.some_sessions(usize::MAX).iter().any(|session| !session.is_quiet())
    }
}
