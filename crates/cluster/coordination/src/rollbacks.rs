//! Detects members that were started from an older copy of their data directory.
//!
//! Such a member has forgotten entries that it acknowledged, and perhaps votes. If it voted, a leader
//! without those entries could be elected. It cannot tell from its own disk, so the others remember
//! how far its log was committed and synced: that part of a log never shrinks.
//!
//! They remember this in memory only, so that a whole cluster can be restored from copies.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// What a member knows about the logs of all members, including its own.
#[derive(Debug, Default)]
pub struct Rollbacks(Mutex<BTreeMap<u64, Known>>);

#[derive(Debug, Default)]
struct Known {
    index: Option<u64>,
    /// The leader's term, and the last entry that the member has acknowledged to it.
    acknowledged: (u64, u64),
    is_rolled_back: bool,
}

impl Rollbacks {
    /// Records that the log of `member` has reached `index`. Returns the highest index so far.
    pub fn reached(&self, member: u64, index: u64) -> u64 {
        let mut members = self.0.lock();
        let highest = members.entry(member).or_default().index.get_or_insert(index);
        *highest = index.max(*highest);
        *highest
    }

    /// The highest index recorded by [`Self::reached`], if any.
    pub fn highest(&self, member: u64) -> Option<u64> {
        self.0.lock().get(&member)?.index
    }

    /// Records that `member` has acknowledged the entry `index` to this leader of `term`.
    pub fn acknowledged(&self, member: u64, term: u64, index: u64) {
        let mut members = self.0.lock();
        let known = members.entry(member).or_default();
        known.acknowledged = known.acknowledged.max((term, index));
    }

    /// True if `member` has acknowledged the entry `index` in `term`. Earlier terms do not count,
    /// because another leader may have replaced their entries.
    pub fn has_acknowledged(&self, member: u64, term: u64, index: u64) -> bool {
        let acknowledged = self.0.lock().get(&member).map(|known| known.acknowledged);
        acknowledged.is_some_and(|(in_term, last)| in_term == term && index <= last)
    }

    /// Sets whether `member` was rolled back, and logs it once.
    pub fn set(&self, member: u64, is_rolled_back: bool) {
        let mut members = self.0.lock();
        let known = members.entry(member).or_default();
        if !std::mem::replace(&mut known.is_rolled_back, is_rolled_back) && is_rolled_back {
            tracing::error!(target: "beanpole", "{}", explanation(member));
        }
    }

    /// True if `member` is known to have been rolled back.
    pub fn contains(&self, member: u64) -> bool {
        self.0.lock().get(&member).is_some_and(|known| known.is_rolled_back)
    }
}

/// The cause, for operators. The remedy depends on the setup.
pub fn explanation(member: u64) -> String {
    format!(
        "member {member} must not vote: its data directory was rolled back and lacks log entries that \
         it had acknowledged. It has to be replaced"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acknowledgement_binds_a_member_only_within_its_term() {
        let rollbacks = Rollbacks::default();
        rollbacks.acknowledged(2, 4, 90);
        rollbacks.acknowledged(2, 4, 80);
        assert!(rollbacks.has_acknowledged(2, 4, 90));
        assert!(!rollbacks.has_acknowledged(2, 4, 91) && !rollbacks.has_acknowledged(2, 6, 90));
        rollbacks.acknowledged(2, 6, 70);
        assert!(rollbacks.has_acknowledged(2, 6, 70) && !rollbacks.has_acknowledged(2, 6, 71));
    }
}
