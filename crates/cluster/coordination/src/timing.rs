//! The times of a cluster: those that can be set, and those that follow from them.
//!
//! A lease and a refusal of votes are promises, so they last exactly as long as is set. Every other time is only patience.
//! What is set is its minimum, and it grows with the measured [`Pace`].

use std::time::Duration;

/// Another member's lease may seem to last longer than it says, by a quarter of it and at least by
/// this: a beat there may be 300 ms late before the member suspects its lease, both sides round to
/// ticks, and closing the clients takes a moment.
const LEASE_MARGIN_MIN: Duration = Duration::from_millis(500);

/// The longest time between two beats of a member. A gap of three times as much counts as a pause of its host.
const BEAT_MAX: Duration = Duration::from_millis(100);

/// The times that can be set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Time between two heartbeats of the leader, unless [`Self::beat`] is longer and all members answer.
    pub heartbeat: Duration,
    /// The least time between two elections that a member asks for.
    pub election_min: Duration,
    /// A follower elects no other leader for this time after it has heard one, unless that one's
    /// process is gone.
    pub election_max: Duration,
    /// The jobs that clients of a dead member had reserved are released after this time.
    pub dead_after: Duration,
    /// How long a member may answer clients after the leader has last heard it.
    pub lease: Duration,
    /// Clients that wait for jobs at a member get none once it has been silent for this time.
    pub silent_after: Duration,
    /// Takes a silent member for dead too, after [`Self::dead_after`]. The client that had reserved
    /// a job may still be working on it then.
    pub silent_release: bool,
}

/// How fast the cluster has recently worked, as one member has measured it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pace {
    /// The round trip to the furthest voter.
    pub round_trip: Duration,
    /// The longest recent wait for a commit.
    pub commit: Duration,
}

impl Pace {
    /// How long to wait for a step that needs a commit, if `least` suffices on a fast cluster. A commit that begins a new
    /// log segment takes several times as long as others.
    pub fn allow(self, least: Duration) -> Duration {
        least + self.commit * 3 + self.round_trip * 4
    }
}

impl Timing {
    /// The time between two wakeups of a member while all is well. One heartbeat may be late by most of that
    /// before any timeout is reached.
    pub fn beat(&self) -> Duration {
        BEAT_MAX.min(self.heartbeat * 5 / 3).min(self.election_max / 4).min(self.silent_after / 3)
    }

    /// The time after a heartbeat at which the next one is overdue, while all is well.
    pub fn beat_overdue(&self) -> Duration {
        self.beat() * 7 / 5
    }

    /// How long a silent member may still serve clients, by another member's ticks. Each counts its
    /// own, and loses some while it is overloaded.
    pub fn lease_seen_from_outside(&self) -> Duration {
        self.lease + (self.lease / 4).max(LEASE_MARGIN_MIN)
    }

    /// How long the leader may leave the pings of a member unanswered, or a quorum its heartbeats. A heartbeat waits for the
    /// answer to the one before it.
    pub fn silence_max(&self, pace: Pace) -> Duration {
        self.election_max + pace.round_trip * 2
    }

    /// How long a question may take, with the opening of the link.
    pub fn answer_limit(&self, pace: Pace) -> Duration {
        self.election_max * 3 / 2 + pace.round_trip * 5
    }

    /// How long a member may take to save a vote. It waits for all earlier writes, and needs two fsyncs of its own.
    pub fn vote_limit(&self) -> Duration {
        Duration::from_secs(10) + self.election_max * 4
    }

    /// What a raised `election_max` adds to the patience with disks and commits.
    pub fn extension(&self) -> Duration {
        self.election_max.saturating_sub(Self::default().election_max) * 3 / 4
    }

    /// How long a pooled link may be silent while an answer is due.
    pub fn link_silence_max(&self) -> Duration {
        self.election_max * 5 / 2
    }

    /// How long it may take to open a link: three round trips, with time to send lost packets
    /// again.
    pub fn dial_limit(&self) -> Duration {
        self.election_max * 4
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(60),
            election_min: Duration::from_millis(200),
            election_max: Duration::from_millis(400),
            dead_after: Duration::from_secs(2),
            lease: Duration::from_secs(2),
            silent_after: Duration::from_millis(300),
            silent_release: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_seen_from_outside_has_a_margin_for_late_ticks() {
        let seen = |millis| {
            let lease = Duration::from_millis(millis);
            Timing { lease, ..Timing::default() }.lease_seen_from_outside().as_millis()
        };
        assert_eq!([seen(900), seen(2000), seen(8000)], [1400, 2500, 10_000]);
    }
}
