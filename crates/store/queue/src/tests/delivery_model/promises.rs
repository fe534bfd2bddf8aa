//! What pools, rates and coalescing promise. It judges the queue's deliveries instead of predicting them, because the
//! order within a round is not promised.

use std::collections::{BTreeMap, BTreeSet};

pub(super) const SECOND: u64 = 1_000_000_000;

/// The unit of shares. All weights of the test divide it.
const ROUND: u64 = 30;

/// Only `p` and `q` become pools. There are enough tubes for a scope to exclude a long row of them.
pub(super) const TUBES: [Name; 14] = [
    "p.a", "p.b", "p.c", "p", "q", "failed", "p.1", "p.2", "p.3", "p.4", "p.5", "p.6", "p.7", "p.8",
];

pub(super) type Name = &'static str;

/// As typed, so that the model does not share the product's arithmetic.
pub(super) type Rules = BTreeMap<Name, Name>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum State {
    /// Ready from this time on.
    Due(u64),
    Reserved,
    Buried,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) was_received: bool,
    pub(super) priority: u32,
    /// Seconds.
    pub(super) ttr: u64,
    pub(super) failures: u64,
    pub(super) state: State,
}

#[derive(Default)]
pub(super) struct Tube {
    pub(super) jobs: BTreeMap<u64, Job>,
    pub(super) rules: Rules,
    pub(super) paused_until: u64,
    pub(super) pool: Option<Name>,
    /// The times of all deliveries under its current rate.
    deliveries: Vec<u64>,
    throttled_until: u64,
    /// Its ready jobs have missed a turn because of a limit or a permission.
    was_held: bool,
    /// The deliveries since its last turn, while it had ready jobs.
    passed_over: u64,
    /// The most that it has got ahead of each other tube, over any span up to now in which both could deliver.
    leads: BTreeMap<Name, u64>,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) level: u64,
    pub(super) now: u64,
    pub(super) tubes: BTreeMap<Name, Tube>,
    patterns: BTreeMap<Name, Rules>,
}

impl Tube {
    pub(super) fn number(&self, key: &str) -> Option<u64> {
        self.rules.get(key).map(|value| value.trim_end_matches(['%', '/', 's']).parse().unwrap())
    }

    pub(super) fn counts_failures(&self) -> bool {
        self.number("max_failures").or(self.number("backoff")).is_some()
    }

    /// Its reserved jobs for its weight.
    fn load(&self) -> u64 {
        let reserved = self.jobs.values().filter(|job| job.state == State::Reserved).count();
        reserved as u64 * ROUND / self.number("weight").unwrap_or(1)
    }

    pub(super) fn due_by(&self, time: u64) -> impl Iterator<Item = (u32, u64)> {
        let due = self
            .jobs
            .iter()
            .filter(move |(_, job)| matches!(job.state, State::Due(at) if at <= time));
        due.map(|(id, job)| (job.priority, *id))
    }

    /// The next delivery must keep the span since each earlier one within `burst + rate * span`.
    fn count_delivery(&mut self, now: u64) {
        let Some(rate) = self.number("rate") else { return };
        let burst = self.number("burst").unwrap_or(rate.div_ceil(10));
        self.deliveries.push(now);
        let spans = self.deliveries.iter().rev().zip(2u64..);
        let ends = spans.map(|(start, count)| start + count.saturating_sub(burst) * SECOND / rate);
        self.throttled_until = ends.max().unwrap();
    }

    fn forget_deliveries(&mut self) {
        (self.deliveries, self.throttled_until) = (Vec::new(), 0);
    }
}

impl Model {
    pub(super) fn new(level: u64, now: u64) -> Self {
        let tubes = TUBES.map(|name| (name, Tube::default())).into();
        Self { level, now, tubes, ..Self::default() }
    }

    pub(super) fn tube(&mut self, name: Name) -> &mut Tube {
        self.tubes.get_mut(name).unwrap()
    }

    pub(super) fn tube_of(&self, id: u64) -> Name {
        self.tubes.iter().find(|(_, tube)| tube.jobs.contains_key(&id)).expect("the job exists").0
    }

    pub(super) fn tube_with(&self, id: u64) -> &Tube {
        &self.tubes[self.tube_of(id)]
    }

    pub(super) fn job(&mut self, id: u64) -> &mut Job {
        self.tube(self.tube_of(id)).jobs.get_mut(&id).unwrap()
    }

    pub(super) fn set_rules(&mut self, pattern: Name, rules: Rules) {
        self.patterns.insert(pattern, rules);
        self.patterns.retain(|_, rules| !rules.is_empty());
        let pools: BTreeSet<_> = self.patterns.values().filter_map(|it| it.get("pool")).collect();
        for (name, tube) in &mut self.tubes {
            let general = self.patterns.get("p.*").filter(|_| name.starts_with("p."));
            let mut rules = self.patterns.get(name).or(general).cloned().unwrap_or_default();
            if self.level >= 7 {
                inherit(&mut rules, general);
            }
            if ["rate", "burst"].iter().any(|key| rules.get(key) != tube.rules.get(key)) {
                tube.forget_deliveries();
            }
            tube.pool = pools.get(name).copied().or(rules.get("pool")).copied();
            tube.rules = rules;
            tube.leads.clear();
        }
        if self.level >= 7 {
            TUBES.into_iter().for_each(|name| self.imply_overrun_of_pool(name));
        }
    }

    /// The `max_reserved` of a pool gives the pool's `overrun` to its tubes that have none.
    fn imply_overrun_of_pool(&mut self, name: Name) {
        let pool = self.tubes[name].rules.get("pool").map(|pool| &self.tubes[pool].rules);
        if let Some(overrun) =
            pool.filter(|it| it.contains_key("max_reserved")).map(|it| it["overrun"])
        {
            self.tube(name).rules.entry("overrun").or_insert(overrun);
        }
    }

    pub(super) fn restore_backup(&mut self) {
        for tube in self.tubes.values_mut() {
            tube.forget_deliveries();
            tube.leads.clear();
        }
    }

    /// The tube itself, and all tubes of the pool if it is one.
    fn covered_by(&self, name: Name) -> impl Iterator<Item = (&Name, &Tube)> {
        self.tubes.iter().filter(move |(other, tube)| **other == name || tube.pool == Some(name))
    }

    /// The ready, delayed, reserved and buried jobs that `stats-tube` must show.
    pub(super) fn counts(&self, name: Name) -> [u64; 4] {
        let mut counts = [0; 4];
        for job in self.covered_by(name).flat_map(|(_, tube)| tube.jobs.values()) {
            counts[match job.state {
                State::Due(at) => usize::from(at > self.now),
                State::Reserved => 2,
                State::Buried => 3,
            }] += 1;
        }
        counts
    }

    /// The tubes whose limits bind this one.
    fn binding(&self, name: Name) -> impl Iterator<Item = Name> + use<> {
        std::iter::once(name).chain(self.tubes[name].pool.filter(|pool| *pool != name))
    }

    /// The rule that forbids a delivery from this tube now.
    pub(super) fn limit(&self, name: Name) -> Option<Name> {
        self.binding(name).find_map(|by| {
            let tube = &self.tubes[by];
            if tube.throttled_until > self.now {
                return Some(if by == name { "rate" } else { "rate of a pool" });
            }
            let is_full = tube.number("max_reserved").is_some_and(|max| self.counts(by)[2] >= max);
            is_full.then_some(if by == name { "max_reserved" } else { "max_reserved of a pool" })
        })
    }

    /// The tubes that can deliver to a worker now. Members check the permission for the watched tube itself.
    pub(super) fn offers(&self, watched: Name, scope: Option<Name>) -> Vec<Name> {
        let permits =
            |name: Name| scope.is_none_or(|it| it.split(',').any(|it| it == "*" || it == name));
        self.covered_by(watched)
            .filter(|(_, tube)| tube.due_by(self.now).next().is_some())
            .map(|(name, _)| *name)
            .filter(|name| *name == watched || permits(name))
            .filter(|name| self.binding(name).all(|by| self.tubes[by].paused_until <= self.now))
            .filter(|name| self.limit(name).is_none())
            .collect()
    }

    pub(super) fn reserve(&mut self, id: u64) {
        let now = self.now;
        self.job(id).state = State::Reserved;
        self.job(id).was_received = true;
        self.tubes.values_mut().for_each(|tube| tube.passed_over += 1);
        self.binding(self.tube_of(id)).for_each(|by| self.tube(by).count_delivery(now));
        self.forget_idle_tubes();
    }

    pub(super) fn shares_time(&self, pool: Name) -> bool {
        self.level >= 7 && self.tubes[pool].rules.get("share") != Some(&"deliveries")
    }

    /// The offers with which the chosen tube must take turns. With `share=workers`, none may have less load, unless
    /// other timers of this moment have yet to fire, or the chosen one has waited as many rounds as the difference costs.
    pub(super) fn rivals(
        &self,
        pool: Name,
        chosen: Name,
        offers: &[Name],
        settled: u64,
    ) -> Vec<Name> {
        if self.tubes[pool].rules.get("share") != Some(&"workers") {
            return offers.to_vec();
        }
        let load = |name: Name| self.tubes[name].load();
        // It may have been a round behind at its last turn.
        let waited_max = (self.tubes[chosen].passed_over + 2) * ROUND;
        let cost = |load: u64| 4096 * load * (ROUND + load) / ROUND;
        let lighter = offers.iter().find(|it| cost(load(it)) + waited_max < cost(load(chosen)));
        assert!(lighter.is_none() || settled < self.now, "{chosen} holds more than {lighter:?}");
        offers.iter().copied().filter(|it| load(it) == load(chosen)).collect()
    }

    /// A tube may take a turn unless it is more than a round ahead of a rival. One that was held back may catch up on
    /// one more round.
    pub(super) fn take_turn(&mut self, pool: Name, chosen: Name, offers: &[Name], settled: u64) {
        let cost = ROUND / self.tubes[chosen].number("weight").unwrap_or(1);
        for (name, tube) in self.tubes.iter_mut().filter(|(_, tube)| tube.pool == Some(pool)) {
            let competes = offers.contains(name);
            tube.was_held |= !competes;
            tube.leads.retain(|rival, _| competes && offers.contains(rival));
            tube.leads.entry(chosen).and_modify(|lead| *lead = lead.saturating_sub(cost));
        }
        // Another timer of this moment may have yet to make a rival's job ready.
        let is_rival = |it: &&Name| **it != chosen && self.tubes[*it].due_by(settled).count() > 0;
        let rivals: Vec<_> = offers.iter().filter(is_rival).collect();
        let tube = self.tube(chosen);
        tube.passed_over = 0;
        let lead_max = if tube.was_held { 2 * ROUND } else { ROUND };
        for rival in rivals {
            let lead = tube.leads.entry(rival).or_default();
            assert!(*lead <= lead_max, "{chosen} is {lead}/{ROUND} rounds ahead of {rival}");
            *lead += cost;
        }
    }

    /// A pool that shares time passes over tubes whose turn it would be under `share=deliveries`.
    pub(super) fn skip_turns(&mut self, pool: Name) {
        let tubes = self.tubes.values_mut().filter(|tube| tube.pool == Some(pool));
        tubes.for_each(|tube| tube.was_held = true);
    }

    /// A tube without ready jobs is owed nothing.
    fn forget_idle_tubes(&mut self) {
        let is_idle = |name: &Name| self.tubes[name].due_by(self.now).next().is_none();
        let idle: BTreeSet<_> = TUBES.into_iter().filter(is_idle).collect();
        for (name, tube) in &mut self.tubes {
            tube.was_held &= !idle.contains(name);
            if idle.contains(name) {
                tube.passed_over = 0;
            }
            tube.leads.retain(|rival, _| !idle.contains(name) && !idle.contains(rival));
        }
    }

    /// The next time at which a delay, a pause or a rate limit ends.
    pub(super) fn next_event(&self) -> Option<u64> {
        let jobs = self.tubes.values().flat_map(|tube| tube.jobs.values());
        let delays =
            jobs.filter_map(|job| if let State::Due(at) = job.state { Some(at) } else { None });
        let holds = self.tubes.values().flat_map(|tube| [tube.paused_until, tube.throttled_until]);
        delays.chain(holds).filter(|at| *at > self.now).min()
    }
}

/// From level 7, a tube also has the rules of a broader pattern, and `max_reserved` implies `overrun`.
fn inherit(rules: &mut Rules, general: Option<&Rules>) {
    let is_limit = |key: &Name| ["rate", "burst"].contains(key);
    let has_limit = rules.keys().any(is_limit);
    for (key, value) in general.into_iter().flatten() {
        if *key != "coalesce" && !(has_limit && is_limit(key)) {
            rules.entry(key).or_insert(value);
        }
    }
    if rules.contains_key("max_reserved") {
        rules.entry("overrun").or_insert("600s");
    }
}
