//! Which followers have recently told this leader that it neglects them.
//!
//! They could not elect another one, because its log keeps growing beyond theirs. So it hands over when they are a quorum. A
//! single member with a bad link changes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::roster::Members;

/// A complaint counts for this long, because lost packets do not hit all followers at the same moment.
const COMPLAINT_LIFE: Duration = Duration::from_secs(5);

/// The boot time of each member's last complaint.
#[derive(Debug, Default)]
pub struct Complaints(BTreeMap<u64, Duration>);

impl Complaints {
    /// Adds a complaint, and forgets those that have ended.
    pub fn note(&mut self, member: u64, now: Duration) {
        self.0.retain(|_, at| now < *at + COMPLAINT_LIFE);
        self.0.insert(member, now);
    }

    /// The members whose complaints count.
    pub fn members(&self, now: Duration) -> Members {
        self.0.iter().filter(|(_, at)| now < **at + COMPLAINT_LIFE).map(|(id, _)| *id).collect()
    }
}
