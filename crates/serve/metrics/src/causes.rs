//! Counts and logs why commands and connections of clients are refused. A reply such as `OUT_OF_MEMORY` has many
//! possible causes, and the protocol cannot name them.
//!
//! A full disk and full memory are conditions with a start and an end, so the server's admission control reports those.

use std::time::Duration;

use beanpole_protocol::admin::RecentRefusals;
use beanpole_protocol::{CommandName, Refusal, TubeName};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::throttle::Throttle;
use parking_lot::Mutex;

/// How long a cause is reported after its last refusal.
const RECENT: Duration = Duration::from_hours(1);

/// Refusals need an operator once they have gone on for this long. A failover, a burst at a limit and a host that can join
/// again by itself all end sooner.
pub const REFUSALS_LASTING: Duration = Duration::from_secs(60);

/// A streak of refusals ends after this long without one. It spans the pauses of a producer that runs every minute.
const STREAK_PAUSE: Duration = Duration::from_secs(75);

/// Why a client is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`CAUSES` explains each")]
pub enum Cause {
    Draining,
    MaxJobs,
    JobSize,
    KeyInUse,
    Malformed,
    Permission,
    SessionsLimit,
    TubesLimit,
    WatchesLimit,
    HeldLimit,
    MaxReserved,
    Connections,
    Unavailable,
    Authentication,
    Tls,
}

impl Cause {
    fn needs_attention(self, has_puts: bool) -> bool {
        match self {
            Self::MaxJobs
            | Self::JobSize
            | Self::Permission
            | Self::SessionsLimit
            | Self::TubesLimit
            | Self::WatchesLimit
            | Self::HeldLimit
            | Self::Connections => true,
            // Every restart refuses connections, but only an agent in an outage refuses puts.
            Self::Unavailable => has_puts,
            // A draining member is listed while it drains, and an agent drains at every restart.
            Self::Draining => false,
            // The client is expected to handle these.
            Self::KeyInUse | Self::MaxReserved => false,
            // Any port scan causes these.
            Self::Malformed | Self::Authentication | Self::Tls => false,
        }
    }
}

/// Each cause, with its metric label and its explanation.
const CAUSES: [(Cause, &str, &str); 15] = [
    (Cause::Draining, "draining", "the server is draining"),
    (Cause::MaxJobs, "max_jobs", "the tube has reached max_jobs"),
    (Cause::JobSize, "job size", "the body exceeds the maximum job size (-z)"),
    (Cause::KeyInUse, "key in use", "the idempotency key was used for another body or tube"),
    (Cause::Malformed, "malformed", "unknown or malformed command"),
    (Cause::Permission, "permission", "permission denied"),
    (Cause::SessionsLimit, "sessions limit", "the cluster's limit on sessions is reached"),
    (Cause::TubesLimit, "tubes limit", "the cluster's limit on tubes is reached"),
    (Cause::WatchesLimit, "watches limit", "the cluster's limit on watches is reached"),
    (Cause::HeldLimit, "held limit", "the cluster's limit on reserved jobs is reached"),
    (Cause::MaxReserved, "max_reserved", "the tube has reached max_reserved or its rate"),
    (Cause::Connections, "connections", "no memory for more connections (--memory)"),
    (
        Cause::Unavailable,
        "unavailable",
        "the member has no quorum or is catching up, or an agent reaches none",
    ),
    (Cause::Authentication, "authentication", "invalid token, or a token sent without TLS"),
    (Cause::Tls, "tls", "the TLS handshake failed"),
];

/// The refusals of one process, by cause.
#[derive(Debug)]
pub struct RefusalCounters {
    clock: SystemClock,
    /// In the order of [`CAUSES`].
    tallies: [Mutex<Tally>; CAUSES.len()],
    /// The refusals of invited hosts.
    lockout: Mutex<Streak>,
}

/// The boot times of the first and the last of some refusals, without a long pause between.
#[derive(Debug, Default)]
struct Streak(Option<(Duration, Duration)>);

impl Streak {
    fn add(&mut self, now: Duration) {
        self.0 = Some((self.ongoing(now).map_or(now, |(first, _)| first), now));
    }

    fn has_lasted(&self, now: Duration) -> bool {
        self.ongoing(now).is_some_and(|(first, last)| last >= first + REFUSALS_LASTING)
    }

    fn ongoing(&self, now: Duration) -> Option<(Duration, Duration)> {
        self.0.filter(|(_, last)| now < *last + STREAK_PAUSE)
    }
}

#[derive(Debug, Default)]
struct Tally {
    total: u64,
    puts: u64,
    put_streak: Streak,
    /// Boot time of the last refusal, in nanoseconds.
    last_at: u64,
    /// The same for the last one that needs an operator.
    last_serious_at: Option<u64>,
    last_tube: Option<TubeName>,
    log: Throttle,
}

impl Default for RefusalCounters {
    fn default() -> Self {
        Self {
            clock: SystemClock::new(None),
            tallies: Default::default(),
            lockout: Mutex::default(),
        }
    }
}

impl RefusalCounters {
    /// Counts a refusal that the caller logs, because it knows more. `command` is `None` for a connection.
    pub fn count(&self, cause: Cause, command: Option<CommandName>) {
        self.add(cause, 1, u32::from(command == Some(CommandName::Put)));
    }

    /// Notes that a failed authentication, which is counted separately, came with one of the cluster's certificates.
    pub fn note_locked_out_host(&self) {
        let now_nanos = self.clock.boot_nanos();
        let (now, mut lockout) = (Duration::from_nanos(now_nanos), self.lockout.lock());
        lockout.add(now);
        if lockout.has_lasted(now) {
            self.tallies[Cause::Authentication as usize].lock().last_serious_at = Some(now_nanos);
        }
    }

    /// Counts what an agent has refused by itself. A later release may have reasons that this one ignores.
    pub fn count_reported(&self, reason: &str, commands: u32, puts: u32) {
        if let Some((cause, ..)) =
            CAUSES.iter().find(|(_, label, _)| *label == reason && commands > 0)
        {
            self.add(*cause, commands, puts.min(commands));
        }
    }

    fn add(&self, cause: Cause, commands: u32, puts: u32) {
        let mut tally = self.tallies[cause as usize].lock();
        tally.total = tally.total.saturating_add(commands.into());
        tally.puts = tally.puts.saturating_add(puts.into());
        tally.last_tube = None;
        tally.last_at = self.clock.boot_nanos();
        // These say nothing about the next put.
        let is_about_one_put = matches!(cause, Cause::KeyInUse | Cause::JobSize | Cause::Malformed);
        if puts > 0 && !is_about_one_put {
            let now = Duration::from_nanos(tally.last_at);
            tally.put_streak.add(now);
        }
        if cause.needs_attention(puts > 0) {
            tally.last_serious_at = Some(tally.last_at);
        }
    }

    /// Counts a refusal, and logs it at most once a second for each cause.
    pub fn report(&self, cause: Cause, command: Option<CommandName>, tube: Option<TubeName>) {
        self.count(cause, command);
        let mut tally = self.tallies[cause as usize].lock();
        if let Some(suppressed) = tally.log.due() {
            let (_, reason, text) = CAUSES[cause as usize];
            let what = command.map_or("request", |name| name.as_str());
            let tube = tube.as_ref().map(TubeName::as_str);
            tracing::info!(reason, tube, suppressed, "{what} refused: {text}");
        }
        tally.last_tube = tube;
    }

    /// Reports input that the decoder has rejected.
    pub fn report_input(&self, refusal: Refusal) {
        let cause = match refusal {
            Refusal::JobTooBig => Cause::JobSize,
            Refusal::BadFormat { .. } | Refusal::UnknownCommand | Refusal::ExpectedCrlf => {
                Cause::Malformed
            }
            // Admission reports the lack of memory.
            Refusal::OutOfMemory => return,
        };
        self.report(cause, refusal.counts(), None);
    }

    /// All refusals, by label. Zeros are included, so that Prometheus sees the first increase.
    pub fn totals(&self) -> impl Iterator<Item = (&'static str, u64)> {
        CAUSES.iter().map(|(cause, label, _)| (*label, self.tallies[*cause as usize].lock().total))
    }

    /// Refused puts, by label.
    pub fn puts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let causes = [
            Cause::Draining,
            Cause::MaxJobs,
            Cause::JobSize,
            Cause::KeyInUse,
            Cause::Malformed,
            Cause::Permission,
            Cause::SessionsLimit,
            Cause::Unavailable,
        ];
        causes.into_iter().map(|it| (CAUSES[it as usize].1, self.tallies[it as usize].lock().puts))
    }

    /// The labels of the causes that need an operator, and have refused something `within` this time.
    pub fn needing_attention(&self, within: Duration) -> Vec<String> {
        let now = self.clock.boot_nanos();
        let is_recent = |at| Duration::from_nanos(now.saturating_sub(at)) < within;
        let causes = CAUSES
            .iter()
            .zip(&self.tallies)
            .filter(|(_, tally)| tally.lock().last_serious_at.is_some_and(is_recent));
        causes.map(|((_, label, _), _)| (*label).to_owned()).collect()
    }

    /// The labels of the causes that have been refusing puts for [`REFUSALS_LASTING`].
    pub fn lasting_for_puts(&self) -> impl Iterator<Item = &'static str> {
        let now = Duration::from_nanos(self.clock.boot_nanos());
        let causes = CAUSES.iter().zip(&self.tallies);
        causes.filter(move |(_, it)| it.lock().put_streak.has_lasted(now)).map(|(it, _)| it.1)
    }

    /// The causes of the last hour.
    pub fn recent(&self) -> Vec<RecentRefusals> {
        let now = self.clock.boot_nanos();
        let recent = CAUSES.iter().filter_map(|(cause, label, text)| {
            let tally = self.tallies[*cause as usize].lock();
            let ago = Duration::from_nanos(now.saturating_sub(tally.last_at));
            (tally.total > 0 && ago < RECENT).then(|| RecentRefusals {
                reason: (*label).to_owned(),
                text: (*text).to_owned(),
                tube: tally.last_tube.as_ref().map(ToString::to_string),
                total: tally.total,
                seconds_ago: ago.as_secs(),
            })
        });
        recent.collect()
    }
}

// The table is indexed by cause.
const _: () = {
    let mut at = 0;
    while at < CAUSES.len() {
        assert!(CAUSES[at].0 as usize == at, "CAUSES is in the order of the variants");
        at += 1;
    }
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refusals_that_go_on_for_a_minute_have_lasted() {
        for (refusals, now, expected) in [
            (&[][..], 100, false),
            (&[0], 70, false),
            (&[0, 30, 59], 70, false),
            (&[0, 30, 60], 60, true),
            (&[0, 61, 122], 196, true),
            (&[0, 61, 122], 197, false),
            (&[0, 60, 135, 140], 140, false),
        ] {
            let mut streak = Streak::default();
            refusals.iter().for_each(|at| streak.add(Duration::from_secs(*at)));
            assert_eq!(
                streak.has_lasted(Duration::from_secs(now)),
                expected,
                "{refusals:?}, {now}"
            );
        }
    }
}
