//! The rules of tubes, by patterns.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use beanpole_protocol::{TubeName, TubePattern, TubeRules};
use serde::{Deserialize, Serialize};

/// The most patterns that can have rules: each new tube is compared with those that have a wildcard.
pub const RULE_PATTERNS_MAX: usize = 256;

/// What a checkpoint keeps for a pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedPattern {
    /// Tubes share them.
    pub(crate) rules: Arc<TubeRules>,
    /// The last time at which the schedule has put a job, or from which on it looks, in minutes since 1970.
    pub(crate) last_turn: u64,
}

/// A change of rules that has not reached all matching tubes yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    pub(crate) pattern: TubePattern,
    /// The rules of the pattern before the change.
    pub(crate) previous: Option<Arc<TubeRules>>,
    /// Tubes up to this name have the new rules.
    pub(crate) reached: Option<TubeName>,
}

/// The patterns that have rules, in the order in which they win.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleBook {
    patterns: Vec<(TubePattern, PersistedPattern)>,
    /// The tubes to which a job can return through `failed_to`. Derived from the patterns.
    pub(crate) cyclic: BTreeSet<TubeName>,
    /// The tubes that some `failed_to` names. Derived from the patterns.
    pub(crate) dead_letter_tubes: BTreeSet<TubeName>,
    /// When the schedule of a tube has last put a job, in minutes since 1970. Recorded from level 3 on.
    pub(crate) last_runs: BTreeMap<TubeName, u64>,
    /// The `last_turn` of a tube's schedule on the clock of its time zone. Recorded from level 4 on.
    pub(crate) last_local_turns: BTreeMap<TubeName, u64>,
}

impl RuleBook {
    /// Sets what is known for a pattern, or forgets it. Returns false if there is no room for another one.
    pub(crate) fn set(
        &mut self,
        pattern: &TubePattern,
        persisted: Option<PersistedPattern>,
    ) -> bool {
        let precedence = pattern.precedence();
        let place = self.patterns.binary_search_by(|(it, _)| it.precedence().cmp(&precedence));
        match (place, persisted) {
            (Ok(at), Some(persisted)) => self.patterns[at].1 = persisted,
            (Ok(at), None) => drop(self.patterns.remove(at)),
            (Err(_), None) => {}
            (Err(_), Some(_)) if self.patterns.len() >= RULE_PATTERNS_MAX => return false,
            (Err(at), Some(persisted)) => self.patterns.insert(at, (pattern.clone(), persisted)),
        }
        self.cyclic = self.find_cyclic();
        self.dead_letter_tubes =
            self.iter().filter_map(|(_, persisted)| persisted.rules.failed_to()).cloned().collect();
        true
    }

    /// Records a scheduled run of the pattern that is the name `tube`. Unlike [`Self::set`], it derives nothing anew:
    /// all schedules can be due in one entry.
    pub(crate) fn set_last_turn(&mut self, tube: &TubeName, minute: u64) {
        if let Some(at) = self.place_of_name(tube) {
            self.patterns[at].1.last_turn = minute;
        }
    }

    /// The patterns without a wildcard come first: the longest first, and then in the order of their bytes.
    fn names(&self) -> &[(TubePattern, PersistedPattern)] {
        &self.patterns[..self.patterns.partition_point(|(it, _)| !it.as_str().contains('*'))]
    }

    fn place_of_name(&self, tube: &TubeName) -> Option<usize> {
        let wanted = (Reverse(tube.as_str().len()), tube.as_str());
        let order = |name: &str| (Reverse(name.len()), name).cmp(&wanted);
        self.names().binary_search_by(|(it, _)| order(it.as_str())).ok()
    }

    fn find_cyclic(&self) -> BTreeSet<TubeName> {
        let targets = self.iter().filter_map(|(_, persisted)| persisted.rules.failed_to());
        let mut unvisited: BTreeMap<_, _> =
            targets.filter_map(|tube| Some((tube, self.dead_letter_tube(tube)?))).collect();
        let mut cyclic = BTreeSet::new();
        // Each tube has one successor, so a walk over unvisited tubes finds a cycle if it ends on its own path.
        while let Some((first, mut at)) = unvisited.pop_first() {
            let mut path = vec![first];
            while let Some(next) = unvisited.remove(at) {
                path.push(std::mem::replace(&mut at, next));
            }
            cyclic.extend(path.into_iter().skip_while(|tube| *tube != at).cloned());
        }
        cyclic
    }

    /// The other tube to which the rules can move jobs of `tube`.
    pub(crate) fn dead_letter_tube(&self, tube: &TubeName) -> Option<&TubeName> {
        let rules = &self.winner(tube)?.1.rules;
        let gives_up = rules.expire().is_some() || rules.max_failures().is_some();
        rules.failed_to().filter(|to| gives_up && *to != tube)
    }

    /// Gives a pattern other rules, or forgets it if there are none. Returns false if there is no room for another
    /// one.
    pub(crate) fn change(&mut self, pattern: &TubePattern, rules: &TubeRules, minute: u64) -> bool {
        if rules.schedule().is_none() {
            self.last_runs.remove(pattern.as_str());
        }
        let known = self.get(pattern);
        // A schedule that stays goes on where it was.
        let stays = known.filter(|known| {
            known.rules.schedule() == rules.schedule()
                && known.rules.schedule_zone() == rules.schedule_zone()
        });
        let last_turn = stays.map_or(minute, |known| known.last_turn);
        if stays.is_none() {
            self.last_local_turns.remove(pattern.as_str());
        }
        let persisted = PersistedPattern { rules: Arc::new(rules.clone()), last_turn };
        self.set(pattern, Some(persisted).filter(|_| !rules.is_empty()))
    }

    /// What is known for exactly this pattern.
    pub(crate) fn get(&self, pattern: &TubePattern) -> Option<&PersistedPattern> {
        self.patterns.iter().find(|(known, _)| known == pattern).map(|(_, persisted)| persisted)
    }

    /// The pattern whose rules are in force for a tube.
    pub(crate) fn winner(&self, tube: &TubeName) -> Option<&(TubePattern, PersistedPattern)> {
        if let Some(at) = self.place_of_name(tube) {
            return Some(&self.patterns[at]);
        }
        let wildcards = &self.patterns[self.names().len()..];
        wildcards.iter().find(|(pattern, _)| pattern.matches(tube.as_str()))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(TubePattern, PersistedPattern)> {
        self.patterns.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }
}
