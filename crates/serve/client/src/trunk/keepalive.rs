//! Pings a member, to notice when it stops answering.
//!
//! Frequent pings make failover quick, but those of a large fleet would keep the member busy. So the larger the fleet,
//! the less often each trunk pings while there is no cause for concern: no command awaits a prompt reply, and the other
//! members can reach this one.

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

/// The time between two idle pings, for each client of the fleet. Up to 1,000 clients, a member then gets about 500 pings
/// per second.
const INTERVAL_PER_TRUNK: Duration = Duration::from_millis(2);

/// If no other member answers either, a silent one is given up after so many times the limit.
const LIMITS_WITHOUT_OTHERS: u32 = 10;

/// Followers drop pings during an election, which is usually over after so many times the limit.
const LIMITS_OF_A_FAILOVER: u32 = 2;

/// A silent trunk without sessions is kept for so many idle intervals. A short stall of its member would otherwise cost a
/// large fleet one TLS handshake for each client.
const IDLE_INTERVALS_WITHOUT_SESSIONS: u32 = 4;

impl Trunk {
    /// Pings the member until it does not answer.
    pub(super) async fn until_silent(&self, members: &Members) {
        let limit = members.options().ping_limit;
        let rounds = limit.as_secs().div_ceil(PING_INTERVAL_MAX.as_secs());
        let rounds = u32::try_from(rounds).unwrap_or(u32::MAX).max(ROUNDS_PER_LIMIT);
        let pause = (limit / rounds).max(Duration::from_millis(1));
        let (mut asked, mut answered, mut unanswered, mut seen) = (0, 0, 0_u32, 0);
        let (mut pinged_at, mut is_given_up) = (since_boot(), false);
        loop {
            let pieces = self.pieces.load(Ordering::Relaxed);
            if std::mem::replace(&mut seen, pieces) != pieces {
                unanswered = 0;
            }
            let last = self.last_pong.load(Ordering::Relaxed);
            if last != answered {
                (answered, unanswered, is_given_up) = (last, 0, false);
                if self.is_silent.swap(false, Ordering::Relaxed) {
                    members.note_service(Duration::ZERO);
                    members.settle();
                }
            } else if unanswered >= rounds {
                if !self.is_silent.swap(true, Ordering::Relaxed) {
                    members.note_service(limit + pause);
                }
                let is_hopeless = unanswered >= rounds.saturating_mul(LIMITS_WITHOUT_OTHERS);
                is_given_up |= is_hopeless || members.has_answering();
                if is_given_up && !self.is_worth_keeping(members, pause * unanswered) {
                    return;
                }
            }
            let is_due = match unanswered {
                0 => self.rest(members, pinged_at, pause).await,
                _ => self.must_repeat(members, pinged_at, pause * unanswered),
            };
            unanswered += u32::from(is_due || unanswered > 0);
            if is_due {
                (asked, pinged_at) = (asked + 1, since_boot());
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
        let left = (pinged_at + idle_interval(members)).saturating_sub(since_boot());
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

    /// Whether to repeat a ping that has been unanswered for `silence`, because a busy member drops pings. That is urgent only
    /// during a failover. If a large fleet always hurried, its pings would bury a member that returns from a stall.
    fn must_repeat(&self, members: &Members, pinged_at: Duration, silence: Duration) -> bool {
        since_boot() >= pinged_at + idle_interval(members) / 2
            || silence / LIMITS_OF_A_FAILOVER < members.options().ping_limit
                && (self.sessions() > 0 || members.awaits_reply())
    }

    /// Whether no session would gain from closing this trunk, whose member has not answered for `silence`.
    fn is_worth_keeping(&self, members: &Members, silence: Duration) -> bool {
        self.sessions() == 0
            && silence < idle_interval(members) * IDLE_INTERVALS_WITHOUT_SESSIONS
            && (members.has_answering() || !members.awaits_reply())
    }

    fn has_cause_for_concern(&self, members: &Members) -> bool {
        members.is_reported_down(self.id) || self.awaits_reply()
    }

    fn awaits_reply(&self) -> bool {
        self.some_sessions(usize::MAX).iter().any(|session| !session.is_quiet())
    }
}

impl Members {
    /// Whether any member owes a session a prompt reply.
    fn awaits_reply(&self) -> bool {
        // The roster must be unlocked when a session is locked.
        let trunks = self.roster.lock().trunks.clone();
        trunks.iter().any(|trunk| trunk.awaits_reply())
    }
}

/// The longest time between two pings. A failed member must be noticed well within the lease. The size of the fleet outlasts
/// an outage, so the first clients to return leave the member time for the handshakes of the others.
fn idle_interval(members: &Members) -> Duration {
    (INTERVAL_PER_TRUNK * members.fleet_size())
        .min(PING_INTERVAL_MAX)
        .min(members.options().lease / 4)
}
