//! Brings data of any earlier release to [`Level::FLOOR`], below which this version does not serve.
//!
//! A leader of this version puts the rise into its first entry. That needs only a quorum of members that know the floor, so
//! old data serves with a member missing. Each member marks its directory before it stores the entry, and an older one
//! refuses it. Without such a quorum the leader hands over, so that one member that was upgraded too early does not stop
//! an old cluster.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::cluster::refusal::{Refusal, until};
use beanpole_coordination::versions::{FLOOR_FIX, VERSION, known_by};
use beanpole_queue::Level;
use beanpole_system::chain::Chain;

/// How long a new leader waits for the versions of the others, and a follower for the rise.
const PATIENCE: Duration = Duration::from_secs(1);

/// How often a member repeats why it does not serve.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

impl Cluster {
    /// On a new leader, whether the floor is active, or may be proposed.
    pub(crate) async fn may_use_floor(&self) -> bool {
        if self.level() >= Level::FLOOR {
            return true;
        }
        if !until(PATIENCE, || self.quorum_knows_floor()).await {
            tracing::error!(target: "beanpole", "{}", self.below_floor());
            self.hand_over_to_older_voter().await;
            return false;
        }
        let Err(error) = self.mark_directory(Level::FLOOR).await else { return true };
        tracing::error!(target: "beanpole", "cannot upgrade the data directory: {}", Chain(&error));
        sleep(PATIENCE).await;
        false
    }

    /// Waits until the floor is active. Only a leader of an earlier release keeps it waiting.
    pub(crate) async fn floor_is_reached(&self) {
        let mut pause = PATIENCE;
        while timeout(pause, self.level_is(Level::FLOOR)).await.is_err() {
            tracing::error!(target: "beanpole", "{}", self.below_floor());
            pause = REMINDER_INTERVAL;
        }
    }

    /// Whether a leader has begun to raise the level to the floor. Unlike the applied level, this holds during a replay too.
    pub(super) fn is_marked_for_floor(&self) -> bool {
        self.store.level() >= Level::FLOOR
    }

    /// Refuses to forward a change to a leader that may be too old to understand it.
    pub(in crate::cluster) fn require_floor(&self) -> Result<(), Refusal> {
        match self.is_marked_for_floor() {
            true => Ok(()),
            false => Err(Refusal::Request(self.below_floor())),
        }
    }

    /// Why this member does not serve, if only the level keeps it from that.
    pub(in crate::cluster) fn floor_obstacle(&self) -> Option<String> {
        (self.replica.is_open() && self.level() < Level::FLOOR).then(|| self.level_too_low())
    }

    /// Another member of this version would only hand over again.
    async fn hand_over_to_older_voter(&self) {
        for voter in Vec::from_iter(self.raft.voter_ids()) {
            let is_older = self.version_of(voter).is_some_and(|it| known_by(&it) < Level::NEWEST);
            if is_older && self.hand_over(Some(voter)).await.is_ok() {
                return;
            }
        }
    }

    fn quorum_knows_floor(&self) -> bool {
        let knows = |member: &u64| {
            *member == self.member()
                || self.version_of(*member).is_some_and(|it| known_by(&it) >= Level::FLOOR)
        };
        let roster = self.roster();
        roster.is_quorum(&roster.all_voters().into_iter().filter(knows).collect())
    }

    fn level_too_low(&self) -> String {
        format!(
            "member {} cannot serve yet: the cluster is at level {}, but beanpole {VERSION} needs level {}",
            self.member(),
            self.level().0,
            Level::FLOOR.0
        )
    }

    fn below_floor(&self) -> String {
        format!("{}. To continue, {FLOOR_FIX}", self.level_too_low())
    }
}
