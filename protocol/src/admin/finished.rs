//! The records that members keep of deleted jobs.

use std::num::NonZeroUsize;

use serde::{Deserialize, Serialize};

use super::failed::FailureReason;
use super::tubes::JobState;

/// Selects records. All conditions must hold, and an empty text matches every record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct FinishedRequest {
    /// The id of the job.
    pub id: Option<u64>,
    /// A pattern for its tube.
    pub tubes: String,
    /// A part of its class, in any case.
    pub class: String,
    /// The name, the IP address, or the address with the port of the client or operator that deleted it.
    pub worker: String,
    /// It was deleted at this Unix time or later, seconds.
    pub since: Option<u64>,
    /// It was deleted at this Unix time or earlier, seconds.
    pub until: Option<u64>,
    /// It was reserved at least this often.
    pub attempts_min: u32,
    /// The order.
    pub sort: FinishedSort,
    /// `next` of the previous page.
    pub after: Option<String>,
    /// The most records, up to [`PAGE_MAX`](super::PAGE_MAX).
    pub limit: Option<NonZeroUsize>,
}

/// Which records come first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FinishedSort {
    /// The latest deletion.
    #[default]
    Newest,
    /// The longest run.
    Slowest,
    /// The longest wait.
    Waited,
}

/// Some records, and what is known about those that are absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct FinishedPage {
    /// The records.
    pub jobs: Vec<FinishedJob>,
    /// The cursor for the next page, if there is one.
    pub next: Option<String>,
    /// The periods for which no member that was asked has records, the oldest first.
    pub gaps: Vec<Period>,
    /// The members that could have filled a gap, but are unreachable.
    pub unanswered: Vec<u64>,
    /// False if recording is turned off at all members that were asked.
    pub is_recording: bool,
    /// Records were left out of a search by class, because their class is unknown.
    pub has_unknown_classes: bool,
    /// The caller may not see all tubes.
    pub has_hidden_tubes: bool,
    /// The highest id that was ever issued. `None` if no quorum has confirmed it.
    pub highest_id: Option<u64>,
    /// The member's Unix time, seconds.
    pub now: u64,
}

/// The record of a deleted job. It does not say whether the job succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct FinishedJob {
    /// Its id.
    pub id: u64,
    /// Its last tube.
    pub tube: String,
    /// Its class, if the body was in memory and has a known format.
    pub class: Option<String>,
    /// The body was only on disk, so its class is unknown.
    pub was_cold: bool,
    /// When it was deleted.
    pub deleted_at: Moment,
    /// How much of the delay of its put or last release had passed, seconds.
    pub delay: u32,
    /// The time from its arrival in the tube until its last attempt began or, if no worker held it, until its deletion.
    /// This includes earlier attempts, but not `delay`.
    pub waited_ms: u64,
    /// How long the worker that deleted it had held it, including any time after its TTR.
    pub ran_ms: Option<u64>,
    /// How often it was reserved.
    pub attempts: u32,
    /// How often its TTR expired, or a rule counted a worker's disconnect.
    pub timeouts: u32,
    /// Its last state, unless it was reserved.
    pub state: Option<JobState>,
    /// Why a tube rule had given up on it.
    pub failure: Option<FailureReason>,
    /// It was moved to the trash. It gets another record when it leaves the queue.
    pub to_trash: bool,
    /// True if an operator's command deleted it, and false if a client did.
    pub by_operator: bool,
    /// The name of that operator's or client's token.
    pub by_name: Option<String>,
    /// The address of that client, if it had ever sent a reserve.
    pub by_address: Option<String>,
    /// The job that took its place when an operator edited it.
    pub replaced_by: Option<u64>,
}

/// A point in time by two clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct Moment {
    /// The cluster's logical time, nanoseconds. All members agree on it, but it stops while there is no leader.
    pub logical: u64,
    /// The Unix time at one member, seconds.
    pub unix: u64,
}

/// The time between two moments, including both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Period {
    /// Its start. `None` means all earlier time.
    pub from: Option<Moment>,
    /// Its end.
    pub until: Moment,
}

impl Moment {
    /// `epoch_ms` is the Unix time less the logical time, milliseconds.
    #[must_use]
    pub fn new(logical: u64, epoch_ms: i64) -> Self {
        Self { logical, unix: (logical / 1_000_000).saturating_add_signed(epoch_ms) / 1000 }
    }
}
