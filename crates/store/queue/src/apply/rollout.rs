//! Applies a rule change to the matching tubes over several entries, so that clients are served in
//! between.
//!
//! The rule book changes at once. The tubes are updated in name order, and keep their previous
//! rules until then. Outcomes depend on the rollout's position, so it is replicated state.

use std::collections::BTreeMap;
use std::sync::Arc;

use beanpole_protocol::admin::TRASH_PREFIX;
use beanpole_protocol::{INHERITANCE_LEVEL, TubeName, TubePattern, TubeRules};

use crate::ids::TubeId;
use crate::level::Level;
use crate::state::digest;
use crate::state::work::Work;
use crate::state::{Order, Queue, Rollout};

/// The cost of updating one tube, in moves. `expire` may have to read its next job from disk.
const MOVES_PER_TUBE: u32 = 4;

/// The cost of a tube with [`BACKLOG_JOBS`] ready jobs, if any rule has `expire`. Its first expiry may have to read from
/// every run file.
const MOVES_PER_BACKLOG: u32 = 128;
const BACKLOG_JOBS: u64 = 1000;

/// That cost before [`Level::BACKLOGS_COST_MORE`].
const MOVES_PER_BACKLOG_BEFORE: u32 = 32;

const _: () = assert!(Level::INHERITED_RULES.0 == INHERITANCE_LEVEL);

impl Queue {
    /// Whether some tubes do not have the latest rules yet.
    pub fn is_rolling_out_rules(&self) -> bool {
        self.rollout.is_some()
    }

    /// Lets tubes inherit rules. Each but the trash keeps those that it has, and can only gain an implied `overrun`.
    pub(super) fn begin_inheriting_rules(&mut self, work: &mut Work) {
        self.continue_rollout(u32::MAX, work);
        self.rule_book.begin_inheriting();
        let trash = TubePattern::new(&format!("{TRASH_PREFIX}*")).expect("it is a pattern");
        for id in Vec::from_iter(self.tubes_named(&trash, None).map(|(_, id)| id)) {
            self.take_rules(id);
            self.drop_if_unused(id);
        }
        if self.has_rule(|rules| rules.max_reserved().is_some() || rules.schedule().is_some()) {
            self.update_overruns(|rules| rules.overrun().is_none());
        }
    }

    /// Updates the implied `overrun` of the selected tubes. That is rare and changes no index, so all get it in this entry.
    fn update_overruns(&mut self, is_selected: impl Fn(&TubeRules) -> bool) {
        let selected =
            self.tubes.iter().filter(|(_, it)| it.rules.as_deref().is_some_and(&is_selected));
        for id in selected.map(|(id, _)| *id).collect::<Vec<_>>() {
            let (overrun, rules) = (self.tube(id).overrun(), self.current_rules(id));
            if rules != self.tube(id).rules {
                self.tube_mut(id).rules = rules;
                self.places(id).watch_overdue();
                self.note_overrun_cut(id, overrun);
            }
        }
    }

    /// The `overrun` that a pool's `max_reserved` implies for its tubes.
    fn overrun_of_pool(&self, pool: &TubeName) -> Option<u32> {
        let rules = self.rule_book.rules_of(pool);
        rules.max_reserved().and(rules.overrun()).copied().filter(|_| self.rule_book.inherits())
    }

    /// Changes the rules of a pattern.
    pub(super) fn set_rules(
        &mut self,
        pattern: &TubePattern,
        rules: &TubeRules,
        minute: u64,
        work: &mut Work,
    ) {
        let previous = self.rule_book.get(pattern).map(|persisted| Arc::clone(&persisted.rules));
        let is_repeat = previous.as_deref().map_or(rules.is_empty(), |previous| previous == rules);
        if is_repeat && self.level >= Level::SLICED_ROLLOUT {
            return;
        }
        // Rarely needed: the leader waits for the end of one rollout before it proposes the next.
        self.continue_rollout(u32::MAX, work);
        let pools = self.rules_in_use().filter_map(TubeRules::pool);
        let pools = pools.filter(|pool| pattern.matches(pool.as_str()));
        let mut pools: BTreeMap<_, _> =
            pools.map(|pool| (pool.clone(), self.overrun_of_pool(pool))).collect();
        if !self.rule_book.change(pattern, rules, minute) {
            return;
        }
        let text: String = rules.iter().map(|rule| format!("{rule}\n")).collect();
        self.running_digest.add_rules(digest::of_text(pattern.as_str()), digest::of_text(&text));
        self.rollout = Some(Rollout { pattern: pattern.clone(), previous, reached: None });
        self.open_pools(&BTreeMap::new());
        // The rollout reaches only the tubes that match, but a pool's limit concerns all of its tubes.
        pools.retain(|pool, before| self.overrun_of_pool(pool) != *before);
        if !pools.is_empty() {
            self.update_overruns(|rules| rules.pool().is_some_and(|it| pools.contains_key(it)));
        }
        let moves = if self.level >= Level::SLICED_ROLLOUT { work.moves_left } else { u32::MAX };
        self.continue_rollout(moves, work);
    }

    /// Updates as many further tubes as `moves` pays for, and at least one.
    pub(super) fn continue_rollout(&mut self, moves: u32, work: &mut Work) {
        let Some(rollout) = self.rollout.take() else { return };
        let count = self.tubes_within(&rollout, moves).max(1);
        let mut rest = self.tubes_named(&rollout.pattern, rollout.reached.as_ref());
        let slice: Vec<_> = rest.by_ref().take(count).collect();
        let reached = rest.next().and(slice.last()).map(|(name, _)| (*name).clone());
        drop(rest);
        let matching = slice.into_iter().filter(|(name, _)| rollout.pattern.matches(name.as_str()));
        for id in matching.map(|(_, id)| id).collect::<Vec<_>>() {
            let overrun = self.tube(id).overrun();
            self.take_rules(id);
            self.note_overrun_cut(id, overrun);
            // Only its rate limit may have kept it.
            self.drop_if_unused(id);
        }
        self.rollout = reached.is_some().then_some(Rollout { reached, ..rollout });
        if self.rollout.is_none() {
            self.close_pools();
        }
        // Workers may be waiting for a tube whose `max_reserved` is higher now.
        if !self.serving && !self.continue_serving(work) {
            self.begin_serving();
        }
    }

    /// How many of a rollout's next tubes `moves` pays for.
    fn tubes_within(&self, rollout: &Rollout, moves: u32) -> usize {
        let do_backlogs_count = self.level >= Level::BACKLOGS_SLOW_ROLLOUT
            && self.rule_book.iter().any(|(_, it)| it.rules.expire().is_some());
        let backlog_moves = match self.level >= Level::BACKLOGS_COST_MORE {
            true => MOVES_PER_BACKLOG,
            false => MOVES_PER_BACKLOG_BEFORE,
        };
        let pay = |left: &mut u32, (_, id)| {
            let is_backlog = do_backlogs_count && self.tube(id).count(Order::Ready) >= BACKLOG_JOBS;
            *left = left.checked_sub(if is_backlog { backlog_moves } else { MOVES_PER_TUBE })?;
            Some(())
        };
        self.tubes_named(&rollout.pattern, rollout.reached.as_ref()).scan(moves, pay).count()
    }

    /// Points a tube at the rules that currently apply to it.
    pub(crate) fn take_rules(&mut self, id: TubeId) {
        let rules = self.current_rules(id);
        let tube = self.tube_mut(id);
        let limit = |rules: &Arc<TubeRules>| Some((*rules.rate()?, rules.burst().copied()));
        let new_limit = rules.as_ref().and_then(limit);
        let before = std::mem::replace(&mut tube.rules, rules);
        if tube.expires_at.is_some() {
            self.heads_changed.insert(id);
        }
        // A new limit applies at once. A restored tube had no rules yet, and keeps its pace.
        if new_limit.is_none() || before.is_some_and(|before| limit(&before) != new_limit) {
            self.set_pace(id, None);
        }
        self.places(id).watch_overdue();
        self.reshape(id);
        self.follow_share(id);
        self.look_at_tube(id);
    }

    fn current_rules(&mut self, id: TubeId) -> Option<Arc<TubeRules>> {
        let tube = self.tubes.get(&id).expect("a tube that is referred to exists");
        self.rule_book.shared_rules(&tube.persisted.name, self.rollout.as_ref())
    }
}
