//! Finds jobs by trying ids. The protocol shows only the first job of each tube and state, its *head*.

use std::ops::Range;

use super::error::MoveError;
use super::server::Server;
use crate::transfer::State;
use beanpole_admin::plain::Fields;
use beanpole_protocol::TubeName;

/// How many ids are asked for at once.
pub(super) const IDS_MAX: u64 = 256;

/// A thorough search ends after this many consecutive ids without any job.
pub(super) const GAP_MAX: u64 = 100_000;

/// A tube and a state.
pub(super) type Line = (TubeName, State);

/// The priority of a ready job, or 0, and its id. Workers get ready jobs in this order.
pub(super) type Key = (u64, u64);

/// The progress of a scan in one direction.
pub(super) struct Scan {
    pub(super) next: u64,
    is_upward: bool,
    /// How many more ids it may try.
    pub(super) credit: u64,
}

impl Scan {
    pub(super) fn around(id: u64, credit: u64) -> [Self; 2] {
        [true, false].map(|is_upward| Self { next: id, is_upward, credit })
    }

    /// Spends credit on the next ids.
    pub(super) fn next_ids(&mut self) -> Range<u64> {
        let count = self.credit.min(IDS_MAX);
        let ids = match self.is_upward {
            true => self.next..self.next.saturating_add(count),
            false => self.next.saturating_sub(count).max(1)..self.next,
        };
        self.credit = if ids.is_empty() { 0 } else { self.credit - count };
        self.next = if self.is_upward { ids.end } else { ids.start };
        ids
    }
}

/// The places of those jobs among `ids` that can be moved.
pub(super) fn places(from: &mut Server, ids: &[u64]) -> Result<Vec<(Line, Key)>, MoveError> {
    Ok(from.job_stats(ids)?.iter().filter_map(place_of).collect())
}

/// The line of a job and its key there. `None` if it is reserved or gone, or if beanstalkd is still receiving its body.
pub(super) fn place_of(stats: &Fields) -> Option<(Line, Key)> {
    let state = State::ALL.into_iter().find(|state| state.name() == stats.text("state"))?;
    let priority = if state == State::Ready { stats.number("pri") } else { 0 };
    Some((
        (TubeName::new(stats.text("tube").as_bytes()).ok()?, state),
        (priority, stats.number("id")),
    ))
}
