//! Which other members are short of memory, so that the status of any member can say so without asking them.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

/// A member repeats its report at this interval, for as long as it is short of memory.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// A report that was not repeated expires after this time.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);

/// The uptime at the last report of each member.
#[derive(Default)]
pub(super) struct Shortages(Mutex<BTreeMap<u64, Duration>>);

impl Shortages {
    pub(super) fn report(&self, member: u64, now: Duration) {
        self.0.lock().insert(member, now);
    }

    pub(super) fn members(&self, now: Duration) -> Vec<u64> {
        let mut reports = self.0.lock();
        reports.retain(|_, at| now < *at + REPORT_LIFETIME);
        reports.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_expires_unless_it_is_repeated() {
        let shortages = Shortages::default();
        shortages.report(2, Duration::ZERO);
        shortages.report(3, Duration::ZERO);
        shortages.report(3, REPORT_INTERVAL);
        assert_eq!(shortages.members(REPORT_INTERVAL), [2, 3]);
        assert_eq!(shortages.members(REPORT_LIFETIME), [3]);
    }
}
