//! Decides whether a follower takes the next entries of its leader.
//!
//! It takes only what it can store, so that it stays within its memory and its files, and can always save a vote. But the
//! log is ordered, and one refused put blocks all deletes behind it. So it goes beyond its files if the leader cannot commit
//! without it.
//!
//! All times are boot times.

use std::time::Duration;

use super::timing::Pace;

/// The least time without a commit after which a member concludes that the leader needs it. One that is behind waits longer,
/// because a snapshot may let it skip the entries that do not fit.
const NEEDED_AFTER: Duration = Duration::from_millis(300);
const NEEDED_BEHIND_AFTER: Duration = Duration::from_secs(4);

/// A member counts as holding entries for this long after it last did, while the leader opens a new link.
const HOLD_LIFE: Duration = Duration::from_millis(500);

/// Whether there is a place for something, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Capacity {
    /// There is one now.
    Ready,
    /// The disk is at work to make one.
    Pending,
    /// There is none before the disk has free space.
    Lacking,
}

/// The next entries, and the state of the follower.
#[derive(Clone, Copy, Debug)]
pub struct Offer {
    /// The index of the last of these entries.
    pub last: u64,
    /// The last entry that the cluster is known to have committed.
    pub committed: u64,
    /// The last entry on this member's disk.
    pub synced: u64,
    /// A vote waits for the disk, or entries of an earlier link do, which the leader has sent again.
    pub is_disk_busy: bool,
    /// The place for their puts in the owned files, and in memory. It is ready if they have none.
    pub for_puts: Capacity,
    /// More jobs would get the process killed.
    pub is_memory_gone: bool,
    /// These entries would use up the log's last file, and no checkpoint could free another.
    pub is_cornered: bool,
    /// The leader has stopped renewing leases, as it does when it commits nothing.
    pub is_leader_silent: bool,
}

/// What a follower remembers between two offers.
#[derive(Debug, Default)]
pub struct Intake {
    hold: Option<Hold>,
    /// The commit index at which the leader was found to need this member.
    needed_at: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Hold {
    capacity: Capacity,
    checked_at: Duration,
    /// The commit index, and since when it has stood still.
    committed: (u64, Duration),
}

impl Intake {
    /// The entries may be taken only if this returns [`Capacity::Ready`].
    pub fn judge(&mut self, offer: Offer, pace: Pace, now: Duration) -> Capacity {
        let Offer { committed, .. } = offer;
        let unchanged =
            self.hold.map(|hold| hold.committed).filter(|(index, _)| *index == committed);
        let (_, since) = unchanged.unwrap_or((committed, now));
        let has_waited = |least: Duration| now >= since + pace.allow(least);
        if offer.last > committed && has_waited(NEEDED_AFTER)
            || offer.is_leader_silent && has_waited(NEEDED_BEHIND_AFTER)
        {
            self.needed_at = Some(committed);
        }
        // The others have committed an entry without this member.
        self.needed_at.take_if(|at| committed > offer.synced.max(*at));
        let capacity = capacity(offer, self.needed_at.is_some());
        let hold = Hold { capacity, checked_at: now, committed: (committed, since) };
        self.hold = (capacity != Capacity::Ready).then_some(hold);
        capacity
    }

    /// Whether the member is holding entries back, and why.
    pub fn state(&self, pace: Pace, now: Duration) -> Capacity {
        let hold = self.hold.filter(|hold| now < hold.checked_at + HOLD_LIFE + pace.round_trip * 6);
        hold.map_or(Capacity::Ready, |hold| hold.capacity)
    }
}

fn capacity(offer: Offer, is_needed: bool) -> Capacity {
    match () {
        () if offer.is_disk_busy => Capacity::Pending,
        // These are few, because the members admit only the puts for which a quorum has space.
        () if is_needed && offer.last > offer.committed => Capacity::Ready,
        () if offer.is_cornered => Capacity::Lacking,
        () if is_needed && !offer.is_memory_gone => Capacity::Ready,
        () => offer.for_puts,
    }
}

#[cfg(test)]
mod tests {
    use super::Capacity::{Lacking, Pending, Ready};
    use super::*;

    /// A put that does not fit, and that the others have committed.
    const BEHIND: Offer = Offer {
        last: 8,
        committed: 20,
        synced: 7,
        is_disk_busy: false,
        for_puts: Lacking,
        is_memory_gone: false,
        is_cornered: false,
        is_leader_silent: false,
    };

    fn judge(intake: &mut Intake, offer: Offer, millis: u64) -> Capacity {
        intake.judge(offer, Pace::default(), Duration::from_millis(millis))
    }

    #[test]
    fn in_all_cases_a_quorum_takes_what_awaits_a_commit_and_others_only_what_fits() {
        for (bits, for_puts) in
            (0..32).flat_map(|bits| [Ready, Pending, Lacking].map(|it| (bits, it)))
        {
            let [is_needed, is_new, is_disk_busy, is_memory_gone, is_cornered] =
                [1, 2, 4, 8, 16].map(|bit| bits & bit != 0);
            let last = if is_new { 21 } else { 8 };
            let offer =
                Offer { last, is_disk_busy, for_puts, is_memory_gone, is_cornered, ..BEHIND };
            let takes = capacity(offer, is_needed) == Ready;
            let fits = for_puts == Ready && !is_cornered;
            match (is_disk_busy, is_needed, is_new) {
                (true, _, _) => assert!(!takes, "{offer:?}"),
                (false, true, true) => assert!(takes, "{offer:?}"),
                (false, true, false) => {
                    assert_eq!(takes, fits || !is_cornered && !is_memory_gone, "{offer:?}")
                }
                (false, false, _) => assert_eq!(takes, fits, "{offer:?}"),
            }
        }
    }

    #[test]
    fn a_member_is_not_needed_while_the_others_commit_or_have_nothing_to_commit() {
        let mut intake = Intake::default();
        for second in 0..9 {
            let busy = Offer { committed: 20 + second, is_leader_silent: true, ..BEHIND };
            assert_eq!(judge(&mut intake, busy, second * 1_000), Lacking);
        }
        assert!((9..20).all(|second| judge(&mut intake, BEHIND, second * 1_000) == Lacking));
        assert_eq!(intake.state(Pace::default(), Duration::from_millis(19_499)), Lacking);
        assert_eq!(intake.state(Pace::default(), Duration::from_millis(19_500)), Ready);
    }

    #[test]
    fn a_member_is_needed_from_when_commits_stop_until_the_others_commit_without_it() {
        for (waiting, wait) in [
            (Offer { committed: 7, ..BEHIND }, 300),
            (Offer { is_leader_silent: true, ..BEHIND }, 4_000),
        ] {
            let mut intake = Intake::default();
            assert_eq!(
                [0, wait - 1, wait].map(|at| judge(&mut intake, waiting, at)),
                [Lacking, Lacking, Ready]
            );
            let next = Offer { last: 31, committed: 30, synced: 30, ..BEHIND };
            assert_eq!(judge(&mut intake, next, 60_000), Ready);
            assert_eq!(judge(&mut intake, Offer { committed: 31, ..next }, 60_001), Lacking);
        }
    }
}
