//! Remembers which jobs an action has moved, so that exactly those can be moved back.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;

use beanpole_protocol::admin::{JobChange, JobChangeRequest, JobSelection, JobsChanged, PAGE_MAX};

/// The most jobs of an action that can be undone. The audit log keeps their ids in memory.
pub(super) const UNDONE_JOBS_MAX: u64 = 100_000;

/// The jobs that an action has moved.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// Their ids, by the tubes from which and to which they went.
    ids: BTreeMap<(String, String), RoaringTreemap>,
    /// The cursor from the last step.
    as_of: String,
}

impl Moves {
    /// Adds the result of a step. `None` if the action can no longer be undone.
    pub(super) fn with(mut self, step: &JobChangeRequest, changed: &JobsChanged) -> Option<Self> {
        let (JobChange::MoveTo(to), Some(moved)) = (&step.change, &changed.moved) else {
            return None;
        };
        self.ids.entry((step.selection.tubes.clone(), to.clone())).or_default().extend(&moved.ids);
        self.as_of.clone_from(&moved.as_of);
        // Workers may give back some more jobs than the question has counted.
        (self.count() <= 2 * UNDONE_JOBS_MAX).then_some(self)
    }

    pub(super) fn count(&self) -> u64 {
        self.ids.values().map(RoaringTreemap::len).sum()
    }

    /// The tubes from which the jobs came, for people.
    pub(super) fn origins(&self) -> String {
        Vec::from_iter(self.ids.keys().map(|(from, _)| from.as_str())).join(", ")
    }

    /// The steps that move back those jobs which are still where the action has put them.
    pub(super) fn steps_back(&self) -> Vec<JobChangeRequest> {
        let mut steps = Vec::new();
        for ((from, to), ids) in &self.ids {
            for ids in Vec::from_iter(ids).chunks(PAGE_MAX) {
                let selection = JobSelection {
                    tubes: to.clone(),
                    ids: ids.to_vec(),
                    ..JobSelection::default()
                };
                let step = JobChangeRequest::new(selection, JobChange::MoveTo(from.clone()));
                steps.push(JobChangeRequest {
                    is_first: steps.is_empty(),
                    ..step.as_of(self.as_of.clone())
                });
            }
        }
        steps
    }
}
