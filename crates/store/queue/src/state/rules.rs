//! The rules of tubes, by patterns.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use beanpole_protocol::{
    TubeName, TubePattern, TubeRules, effective_rules, exemptions, has_rules, rules_in_force,
};
use serde::{Deserialize, Serialize};

/// The most patterns that can have rules: each new tube is compared with those that have a wildcard.
pub const RULE_PATTERNS_MAX: usize = 256;

/// The most combinations of patterns whose rules are kept for further tubes to share.
const COMBINATIONS_MAX: usize = 1024;

/// What a checkpoint keeps for a pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedPattern {
    /// Its own rules, without those that it inherits.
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
    /// Whether the level is [`INHERITED_RULES`](crate::Level::INHERITED_RULES) or higher.
    inherits: bool,
    /// The rules of tubes, by the places of the patterns that match them, and by whether a rollout has yet to reach
    /// them. A cache, on which no outcome depends.
    combinations: BTreeMap<(Vec<usize>, bool), Option<Arc<TubeRules>>>,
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
        self.derive();
        true
    }

    /// Lets tubes inherit rules, and exempts each pattern from those that it has hidden.
    pub(crate) fn begin_inheriting(&mut self) {
        let added = exemptions(&self.rules().collect::<Vec<_>>());
        for ((_, persisted), added) in self.patterns.iter_mut().zip(added) {
            persisted.rules = Arc::new(persisted.rules.iter().cloned().chain(added).collect());
        }
        self.resume_inheriting();
    }

    /// Lets tubes inherit rules, from patterns that were stored when they did so already.
    pub(crate) fn resume_inheriting(&mut self) {
        self.inherits = true;
        self.derive();
    }

    pub(crate) fn inherits(&self) -> bool {
        self.inherits
    }

    fn derive(&mut self) {
        self.combinations.clear();
        self.dead_letter_tubes =
            self.rules().filter_map(|(_, rules)| rules.failed_to()).cloned().collect();
        self.cyclic = self.find_cyclic();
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
        let targets = self.dead_letter_tubes.iter();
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
        let rules = self.rules_of(tube);
        let limits = [rules.expire(), rules.max_failures(), rules.max_deliveries()];
        let to = rules.failed_to().filter(|to| limits.iter().any(Option::is_some) && *to != tube);
        self.dead_letter_tubes.get(to?)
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
        self.set(pattern, (!rules.is_empty()).then_some(persisted))
    }

    /// What is known for exactly this pattern.
    pub(crate) fn get(&self, pattern: &TubePattern) -> Option<&PersistedPattern> {
        self.patterns.iter().find(|(known, _)| known == pattern).map(|(_, persisted)| persisted)
    }

    /// What is known for the pattern that is the name of a tube.
    pub(crate) fn of_name(&self, tube: &TubeName) -> Option<&PersistedPattern> {
        self.place_of_name(tube).map(|at| &self.patterns[at].1)
    }

    /// The places of the patterns that match a tube, in order.
    fn places(&self, tube: &TubeName) -> impl Iterator<Item = usize> {
        let wildcards = self.names().len()..self.patterns.len();
        let matching = wildcards.filter(|at| self.patterns[*at].0.matches(tube.as_str()));
        let has_rules = has_rules(tube.as_str(), self.inherits);
        self.place_of_name(tube).into_iter().chain(matching).filter(move |_| has_rules)
    }

    /// The most specific pattern that matches a tube.
    pub(crate) fn pattern_of(&self, tube: &TubeName) -> Option<&TubePattern> {
        self.places(tube).next().map(|at| &self.patterns[at].0)
    }

    /// The rules that a tube has once a rollout is complete.
    pub(crate) fn rules_of(&self, tube: &TubeName) -> TubeRules {
        self.combine(self.places(tube), None)
    }

    /// The rules that a tube has now, if any. Tubes that match the same patterns share them.
    pub(crate) fn shared_rules(
        &mut self,
        tube: &TubeName,
        rollout: Option<&Rollout>,
    ) -> Option<Arc<TubeRules>> {
        let pending = rollout
            .filter(|it| it.reached.as_ref() < Some(tube) && it.pattern.matches(tube.as_str()))
            .filter(|_| has_rules(tube.as_str(), self.inherits));
        let key = (self.places(tube).collect::<Vec<_>>(), pending.is_some());
        if let Some(known) = self.combinations.get(&key) {
            return known.clone();
        }
        let rules = self.combine(key.0.iter().copied(), pending);
        let shared = (!rules.is_empty()).then(|| Arc::new(rules));
        if self.combinations.len() == COMBINATIONS_MAX {
            self.combinations.clear();
        }
        self.combinations.insert(key, shared.clone());
        shared
    }

    /// The rules that the patterns at these places give a tube, before a `pending` change of one that matches it.
    fn combine(&self, places: impl Iterator<Item = usize>, pending: Option<&Rollout>) -> TubeRules {
        let mut matching: Vec<_> =
            places.map(|at| (&self.patterns[at].0, &*self.patterns[at].1.rules)).collect();
        if let Some(Rollout { pattern: changed, previous, .. }) = pending {
            matching.retain(|(pattern, _)| *pattern != changed);
            matching.extend(previous.as_deref().map(|rules| (changed, rules)));
            matching.sort_by_cached_key(|(pattern, _)| pattern.precedence());
        }
        rules_in_force(&effective_rules(matching.into_iter(), self.rules(), self.inherits))
    }

    /// The patterns with their own rules.
    pub(crate) fn rules(&self) -> impl Iterator<Item = (&TubePattern, &TubeRules)> {
        self.iter().map(|(pattern, persisted)| (pattern, &*persisted.rules))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(TubePattern, PersistedPattern)> {
        self.patterns.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }
}
