//! Finds out which jobs are left at the end of the log.
//!
//! Most jobs have one record, so two bits for each id are enough to read them in order later.

use roaring::RoaringTreemap;

use super::error::LogError;
use super::layout::State;
use super::log::Log;
use super::scan::{Item, Scan, Span};

/// So many damaged places are listed.
const DAMAGE_MAX: usize = 10_000;

/// What the whole log is like.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Survey {
    /// The number of records.
    pub(crate) records: u64,
    /// The greatest id in them.
    pub(crate) greatest_id: u64,
    /// The ends of files where a write was cut off, which is normal after a crash.
    pub(crate) torn: Vec<Span>,
    /// Where records are lost.
    pub(crate) damage: Vec<Span>,
    /// The ids of the jobs that are left.
    living: RoaringTreemap,
    /// The ids that have more than one record.
    changed: RoaringTreemap,
}

/// How many records a job has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It was deleted.
    Ended,
    /// It is left, and has one record.
    Unchanged,
    /// It is left, and has more.
    Changed,
}

impl Log {
    /// Reads the whole log once.
    ///
    /// # Errors
    ///
    /// [`LogError`]. Damage is none, unless there is too much.
    pub(crate) fn survey(&self) -> Result<Survey, LogError> {
        let mut survey = Survey::default();
        let mut scan = Scan::new(self);
        while let Some(item) = scan.next()? {
            match item {
                Item::Record(_, record) => {
                    survey.records += 1;
                    survey.greatest_id = survey.greatest_id.max(record.facts.id);
                    survey.see(record.facts.id, record.facts.state, record.is_full());
                }
                Item::Torn(span) => survey.torn.push(span),
                Item::Damage(span) if survey.damage.len() < DAMAGE_MAX => survey.damage.push(span),
                Item::Damage(Span { path, .. }) => {
                    return Err(LogError::TooDamaged { path, most: DAMAGE_MAX });
                }
            }
        }
        Ok(survey)
    }
}

impl Survey {
    /// The number of jobs that are left.
    pub(crate) fn jobs(&self) -> u64 {
        self.living.len()
    }

    pub(super) fn fate(&self, id: u64) -> Fate {
        match (self.living.contains(id), self.changed.contains(id)) {
            (false, _) => Fate::Ended,
            (true, false) => Fate::Unchanged,
            (true, true) => Fate::Changed,
        }
    }

    fn see(&mut self, id: u64, state: State, is_full: bool) {
        let is_known = self.living.contains(id);
        if state == State::Deleted {
            self.living.remove(id);
        } else if is_full {
            self.living.insert(id);
        }
        // An id may come again after its job was deleted: beanstalkd forgets ids at a restart. A short
        // record of an unknown job is left over: the file with the job was removed.
        if is_known {
            self.changed.insert(id);
        }
    }
}
