//! What a pool promises that shares its workers' time: once it has preferred one tube to another, it does not prefer the
//! other while that has been charged more since then. The promise ends wherever credit or debt may be forgiven.

use std::collections::BTreeMap;

use super::promises::{Model, Name, SECOND, State};

/// What a running job counts as, and the least that one counts as when it has ended.
const DEPOSIT: i64 = 5 * SECOND as i64;
const CHARGE_MIN: i64 = SECOND as i64 / 200;

/// The queue rounds each charge to microseconds.
const ROUNDING: i64 = SECOND as i64 / 5000;

#[derive(Default)]
pub(super) struct TimeShares {
    /// The tube and the start of each job that a worker of a pool holds.
    runs: BTreeMap<u64, (Name, u64)>,
    /// How much more the first tube has been charged than the second, since the second was preferred.
    leads: BTreeMap<(Name, Name), i64>,
    /// The lengths of the runs that each tube has ended since its last turn, if it has competed for all turns since.
    ended: BTreeMap<Name, Vec<i64>>,
}

impl TimeShares {
    pub(super) fn forget_turns(&mut self) {
        self.leads.clear();
        self.ended.clear();
    }

    /// Charges the runs that have ended.
    pub(super) fn settle(&mut self, model: &Model) {
        let is_held = |id: &u64, tube: Name| {
            model.tubes[tube].jobs.get(id).is_some_and(|job| job.state == State::Reserved)
        };
        let ended: Vec<_> = self.runs.extract_if(.., |id, (tube, _)| !is_held(id, tube)).collect();
        for (_, (tube, began)) in ended {
            let length = (model.now - began).cast_signed().max(CHARGE_MIN);
            self.charge(model, tube, length - DEPOSIT);
            self.ended.entry(tube).and_modify(|lengths| lengths.push(length));
            // The pool may move on when a tube is done.
            if model.tubes[tube].due_by(model.now - 1).next().is_none() {
                self.forget_turns();
            }
        }
        let has_ready = |tube: Name| model.tubes[tube].due_by(model.now).next().is_some();
        self.retain(has_ready);
    }

    /// Checks a delivery of job `id`, and returns true if an earlier turn has constrained it.
    pub(super) fn take_turn(&mut self, model: &Model, id: u64, offers: &[Name]) -> bool {
        let chosen = model.tube_of(id);
        self.retain(|tube| offers.contains(&tube));
        self.leads.retain(|(tube, _), _| !may_be_forgiven(&self.runs, &self.ended, model, tube));
        let mut is_constrained = false;
        for ((_, rival), lead) in self.leads.iter().filter(|((tube, _), _)| *tube == chosen) {
            assert!(*lead <= ROUNDING, "{chosen} has had {lead} ns more than {rival}");
            is_constrained = true;
        }
        // After several refunds, it may be so far behind that it loses credit.
        if self.ended.insert(chosen, Vec::new()).is_some_and(|lengths| lengths.len() <= 1) {
            for rival in offers.iter().filter(|rival| **rival != chosen) {
                if !may_be_forgiven(&self.runs, &self.ended, model, rival) {
                    let lead = self.leads.entry((rival, chosen)).or_default();
                    *lead = (*lead).max(0);
                }
            }
        } else {
            self.leads.retain(|(_, rival), _| *rival != chosen);
        }
        self.runs.insert(id, (chosen, model.now));
        self.charge(model, chosen, DEPOSIT);
        is_constrained
    }

    /// A tube that changes its pool starts anew.
    pub(super) fn forget_runs_of(&mut self, name: Name) {
        self.runs.retain(|_, (tube, _)| *tube != name);
    }

    fn charge(&mut self, model: &Model, name: Name, time: i64) {
        let cost = time / model.tubes[name].number("weight").unwrap_or(1).cast_signed();
        for ((tube, rival), lead) in &mut self.leads {
            *lead += cost * (i64::from(*tube == name) - i64::from(*rival == name));
        }
    }

    fn retain(&mut self, competes: impl Fn(Name) -> bool) {
        self.leads.retain(|(tube, rival), _| competes(tube) && competes(rival));
        self.ended.retain(|tube, _| competes(tube));
    }
}

/// Whether a tube may be near the limit of its debt, which is at least two deposits.
fn may_be_forgiven(
    runs: &BTreeMap<u64, (Name, u64)>,
    ended: &BTreeMap<Name, Vec<i64>>,
    model: &Model,
    name: Name,
) -> bool {
    let is_old = |began: u64| (model.now - began).cast_signed() >= DEPOSIT;
    ended.get(name).is_none_or(|lengths| lengths.iter().sum::<i64>() > DEPOSIT)
        || runs.values().any(|(tube, began)| *tube == name && is_old(*began))
}
