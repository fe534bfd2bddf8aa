//! Pings a member, to notice when it stops answering.
//!
//! Frequent pings make failover quick, but cost CPU time on both sides. So while there is no cause for concern, only the
//! trunks that sessions depend on ping often, and the larger the fleet, the less often. There is cause if a command awaits
//! a prompt reply, if the other members suspect this one, or if another trunk is about to fail.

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

/// The time between two idle pings, for each client of the fleet. Up to 1,000 clients, a member then gets at most 500 pings
/// per second.
const INTERVAL_PER_TRUNK: Duration = Duration::from_millis(2);

/// In a small fleet, a trunk that sessions depend on has so many idle pings within the limit.
const IDLE_PINGS_PER_LIMIT: u32 = 2;

/// If no other member answers either, a silent one is given up after so many times the limit.
const LIMITS_WITHOUT_OTHERS: u32 = 10;

/// Followers drop pings during an election, which is usually over after so many times the limit.
const LIMITS_OF_A_FAILOVER: u32 = 2;

/// A silent trunk without sessions is kept for so many of the fleet's intervals. A short stall of its member would otherwise cost a
/// large fleet one TLS handshake for each client.
const IDLE_INTERVALS_WITHOUT_SESSIONS: u32 = 4;

/// The pings of one trunk, and what has come of them.
#[derive(Default)]
struct Pings {
    /// The numbers of the last ping, and of the last one that was answered.
    asked: u64,
    answered: u64,
    /// The parts of large transfers that were seen.
    pieces: u64,
    /// For how many rounds a ping has been unanswered.
    unanswered: u32,
    /// The boot times of the last ping, and of the last sign of life.
    pinged_at: Duration,
    heard_at: Duration,
    is_given_up: bool,
}

impl Trunk {
    /// Pings the member until it does not answer.
    pub(super) async fn until_silent(&self, members: &Members) {
        let limit = members.options.ping_limit + self.record.round_trip;
        let rounds = limit.as_secs().div_ceil(PING_INTERVAL_MAX.as_secs());
        let rounds = u32::try_from(rounds).unwrap_or(u32::MAX).max(ROUNDS_PER_LIMIT);
        let round = (limit / rounds).max(Duration::from_millis(1));
        let mut pings =
            Pings { pinged_at: since_boot(), heard_at: since_boot(), ..Pings::default() };
        loop {
            self.look_for_answers(members, &mut pings);
            // If the others suspect the member, the time before the ping counts too.
            let is_confirmed = pings.unanswered > 0
                && since_boot() >= pings.heard_at + limit
                && members.suspects(self)
                && self.sessions() > 0;
            if pings.unanswered >= rounds || is_confirmed {
                if !self.is_silent.swap(true, Ordering::Relaxed) {
                    members.note_service(limit + round);
                }
                let is_hopeless = pings.unanswered >= rounds.saturating_mul(LIMITS_WITHOUT_OTHERS);
                pings.is_given_up |= is_hopeless || members.has_answering();
                if pings.is_given_up && !self.is_worth_keeping(members, round * pings.unanswered) {
                    return;
                }
            }
            // Before sessions need another member, find out whether one answers.
            let is_urgent = || fleet_interval(members) < limit || self.awaits_reply();
            let is_failing = pings.unanswered > 0 && is_urgent();
            if !self.is_failing.swap(is_failing, Ordering::Relaxed) && is_failing {
                members.wake_keepalives();
            }
            let is_due = match pings.unanswered {
                0 => self.rest(members, pings.pinged_at, round).await,
                _ => self.must_repeat(members, pings.pinged_at, round * pings.unanswered),
            };
            if is_due {
                pings.asked += 1;
                pings.pinged_at = since_boot();
                self.push(&ClientFrame::Ping(pings.asked));
                self.flush();
            }
            if is_due || pings.unanswered > 0 {
                pings.unanswered += 1;
                sleep(round).await;
            }
        }
    }

    fn look_for_answers(&self, members: &Members, pings: &mut Pings) {
        let pieces = self.pieces.load(Ordering::Relaxed);
        if std::mem::replace(&mut pings.pieces, pieces) != pieces {
            pings.unanswered = 0;
            pings.heard_at = since_boot();
        }
        let answered = self.last_pong.load(Ordering::Relaxed);
        if answered != pings.answered {
            *pings = Pings {
                answered,
                unanswered: 0,
                heard_at: pings.pinged_at,
                is_given_up: false,
                ..*pings
            };
            if self.is_silent.swap(false, Ordering::Relaxed) {
                members.note_service(Duration::ZERO);
                members.settle();
            }
        }
    }

    /// Waits until a ping may be needed, and returns whether it is. An idle client would otherwise wake up for each round
    /// of each trunk, which is most of its CPU time.
    async fn rest(&self, members: &Members, pinged_at: Duration, round: Duration) -> bool {
        let mut view = members.view.subscribe();
        let left = (pinged_at + self.idle_interval(members)).saturating_sub(since_boot());
        if left < round / 2 || self.has_cause_for_concern(members) {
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
        since_boot() >= pinged_at + fleet_interval(members) / 2
            || silence / LIMITS_OF_A_FAILOVER < members.options.ping_limit
                && (self.sessions() > 0 || members.awaits_reply())
    }

    /// Whether no session would gain from closing this trunk, whose member has not answered for `silence`.
    fn is_worth_keeping(&self, members: &Members, silence: Duration) -> bool {
        self.sessions() == 0
            && silence < fleet_interval(members) * IDLE_INTERVALS_WITHOUT_SESSIONS
            && (members.has_answering() || !members.awaits_reply())
    }

    /// The longest time between two pings. Without any session, the leader's trunk still has to show when an outage begins,
    /// and if there is none, the others do.
    fn idle_interval(&self, members: &Members) -> Duration {
        let must_show_outages = || {
            let trunks = &members.roster.lock().trunks;
            let has_leader = trunks.iter().any(|it| it.leading_term().is_some());
            trunks.iter().all(|it| it.sessions() == 0)
                && (!has_leader || self.leading_term().is_some())
        };
        let is_depended_on = self.sessions() > 0 || must_show_outages();
        let wanted = match is_depended_on {
            true => fleet_interval(members).max(members.options.ping_limit / IDLE_PINGS_PER_LIMIT),
            false => PING_INTERVAL_MAX,
        };
        wanted.min(interval_max(members))
    }

    fn has_cause_for_concern(&self, members: &Members) -> bool {
        members.suspects(self) || self.awaits_reply() || members.has_failing_trunk()
    }

    fn awaits_reply(&self) -> bool {
        self.some_sessions(usize::MAX).iter().any(|session| !session.is_quiet())
    }
}

impl Members {
    /// Whether the members say that the one of `trunk` is down, or that it no longer leads although it thinks so.
    fn suspects(&self, trunk: &Trunk) -> bool {
        let is_deposed =
            |term| self.roster.lock().trunks.iter().any(|it| it.leading_term() > Some(term));
        self.is_reported_down(trunk.id) || trunk.leading_term().is_some_and(is_deposed)
    }

    fn has_failing_trunk(&self) -> bool {
        self.roster.lock().trunks.iter().any(|trunk| trunk.is_failing.load(Ordering::Relaxed))
    }

    /// Makes each trunk look for a cause for concern.
    pub(crate) fn wake_keepalives(&self) {
        self.view.send_modify(|_| {});
    }

    /// Whether any member owes a session a prompt reply.
    fn awaits_reply(&self) -> bool {
        // The roster must be unlocked when a session is locked.
        let trunks = self.roster.lock().trunks.clone();
        trunks.iter().any(|trunk| trunk.awaits_reply())
    }
}

/// A failed member must be noticed well within the lease.
fn interval_max(members: &Members) -> Duration {
    PING_INTERVAL_MAX.min(members.options.lease / 4)
}

/// The time between two pings that a member can bear from each client of the fleet. The size of the fleet outlasts an
/// outage, so the first clients to return leave the member time for the handshakes of the others.
fn fleet_interval(members: &Members) -> Duration {
    (INTERVAL_PER_TRUNK * members.fleet_size()).min(interval_max(members))
}
