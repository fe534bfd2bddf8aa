//! What the ledger knows of changes by operators.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Ledger;
use crate::*;

impl Ledger {
    /// Checks what an operator has done with jobs: all that nobody can hold have changed, and none that is held.
    pub(super) fn learn_of_operator(
        &mut self,
        action: &OperatorAction,
        is_conditional: bool,
        outcome: OperatorOutcome,
    ) {
        let looked_at = usize::try_from(outcome.looked_at).expect("there are few");
        let (mut free, mut held, mut late) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for id in action.jobs().iter().take(looked_at) {
            let known = self.jobs.get(id).filter(|known| !known.may_be_gone);
            match known.map(|known| known.holder.as_ref()) {
                Some(None) if !is_conditional => drop(free.insert(*id)),
                Some(Some(holder)) if holder.holds_at(self.now) => drop(held.insert(*id)),
                Some(_) | None => drop(late.insert(*id)),
            }
        }
        match action {
            OperatorAction::Delete { .. } => {
                assert!(outcome.changed >= free.len() as u64, "{outcome:?} of {free:?}");
                self.jobs.retain(|id, _| !free.contains(id));
                for id in late {
                    self.jobs.entry(id).and_modify(|known| known.may_be_gone = true);
                }
            }
            OperatorAction::Release { .. } => {
                let least = if is_conditional { 0 } else { held.len() };
                let range = least as u64..=(held.len() + late.len()) as u64;
                assert!(range.contains(&outcome.changed), "{outcome:?} of {held:?}");
                let now = self.now;
                let taken = self.jobs.iter_mut().filter(|(id, _)| held.contains(id));
                let holders = taken.filter_map(|(_, known)| known.holder.as_mut());
                return holders.take(outcome.changed as usize).for_each(|it| it.until = now);
            }
            OperatorAction::Kick { jobs } => {
                for id in jobs {
                    self.jobs.entry(*id).and_modify(|known| known.not_before = LogicalTime(0));
                }
            }
            OperatorAction::Copy { .. } => {
                for _ in 0..outcome.changed {
                    self.add_job(Duration::ZERO, LogicalTime(0));
                }
            }
            OperatorAction::Put { delay, ttr, replaces, .. } if outcome.changed == 1 => {
                assert!(held.is_empty(), "{held:?} is replaced, and somebody holds it");
                self.jobs.retain(|id, _| Some(*id) != *replaces);
                let job = outcome.inserted.expect("a put names its job");
                assert!(replaces.is_none() || job.0 > self.last_job, "an edit is lost to {job:?}");
                self.put(job, *delay, *ttr);
            }
            _ => {}
        }
        let tubes = if let OperatorAction::Pause { tubes, .. } = action { tubes.len() } else { 0 };
        let changed_max = looked_at.saturating_sub(held.len()).max(tubes).max(1) as u64;
        assert!(outcome.changed <= changed_max, "{outcome:?} of {action:?}");
    }
}
