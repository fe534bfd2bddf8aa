//! Pools that share their workers' time, with simulated workers. All times are in milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use beanpole_testing::random::Random;

use super::{fill, play, work};
use crate::tests::script::Player;

const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;

const SLOW: Range<u64> = SECOND..3 * SECOND;
const QUICK: Range<u64> = 50..51;

/// Connections from here on are producers.
const PRODUCERS: u64 = 1000;

/// A customer with a tube.
#[derive(Default)]
struct Shop {
    lengths: Range<u64>,
    /// The time between its puts. Without one, it always has a backlog.
    interval: Option<u64>,
    /// It has no backlog, but puts a job when the last one is deleted, and its tube has disappeared.
    is_serial: bool,
    /// When each of its ready jobs was put.
    ready: BTreeMap<u64, u64>,
    waits: Vec<u64>,
    /// The length of all jobs that were delivered.
    worked: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Finish { worker: u64, job: u64, shop: usize },
    Put { shop: usize },
}

struct Site {
    player: Player,
    random: Random,
    now: u64,
    workers: u64,
    shops: Vec<Shop>,
    /// The shop and the length of each job that is not delivered yet.
    jobs: BTreeMap<u64, (usize, u64)>,
    events: BTreeSet<(u64, Event)>,
}

impl Site {
    fn new(level: u32, workers: u64) -> Self {
        let mut player = play(&format!("! level {level}\n! rules s.* pool=default"));
        (0..workers).for_each(|worker| drop(player.line(&format!("{worker} reserve"))));
        let (shops, jobs, events) = Default::default();
        Self { player, random: Random(workers), now: 0, workers, shops, jobs, events }
    }

    /// So many workers, which as many loud shops as given have kept busy for a minute.
    fn loaded(workers: u64, loud: u64, lengths: Range<u64>) -> Self {
        let mut site = Self::new(7, workers);
        (0..loud).for_each(|_| _ = site.add_loud(lengths.clone()));
        // Each of them is as new as a quiet shop until it has had a turn.
        site.run(MINUTE.max(lengths.end * loud / workers));
        site
    }

    fn add_loud(&mut self, lengths: Range<u64>) -> usize {
        self.shops.push(Shop { lengths, ..Shop::default() });
        let shop = self.shops.len() - 1;
        (0..2).for_each(|_| self.put_usual(shop));
        shop
    }

    /// Adds a shop that needs so many percent of an equal share.
    fn add_quiet(&mut self, lengths: Range<u64>, percent: u64) -> usize {
        let (shop, mean) = (self.shops.len(), lengths.start.midpoint(lengths.end));
        let interval = mean * (shop as u64 + 1) * 100 / (self.workers * percent);
        self.shops.push(Shop { lengths, interval: Some(interval), ..Shop::default() });
        self.events.insert((self.now, Event::Put { shop }));
        shop
    }

    /// A producer's connection keeps the shop's tube, and with it the account, while it is empty.
    fn keep_tube(&mut self, shop: usize) {
        self.player.line(&format!("{} use s.{shop}", PRODUCERS + shop as u64));
    }

    fn put_usual(&mut self, shop: usize) {
        let Range { start, end } = self.shops[shop].lengths;
        let length = start + self.random.below(end - start);
        self.put(shop, length);
    }

    fn put(&mut self, shop: usize, length: u64) {
        let id = self.player.queue.next.job;
        self.jobs.insert(id, (shop, length));
        self.shops[shop].ready.insert(id, self.now);
        self.send(&format!("! operator put s.{shop} 0 0 100000 x"));
    }

    fn send(&mut self, line: &str) {
        for outcome in self.player.line(line).split(", ") {
            let [worker, "RESERVED", job, _] = outcome.split(' ').collect::<Vec<_>>()[..] else {
                continue;
            };
            let [worker, job] = [worker, job].map(|it| it.parse().expect("a number"));
            let (index, length) = self.jobs.remove(&job).expect("it is delivered once");
            let shop = &mut self.shops[index];
            shop.waits.push(self.now - shop.ready.remove(&job).expect("it was ready"));
            shop.worked += length;
            self.events.insert((self.now + length, Event::Finish { worker, job, shop: index }));
            if shop.interval.is_none() && !shop.is_serial && !shop.lengths.is_empty() {
                self.put_usual(index);
            }
        }
    }

    /// Lets time pass, and measures only that.
    fn run(&mut self, span: u64) {
        self.shops.iter_mut().for_each(|shop| (shop.waits, shop.worked) = (Vec::new(), 0));
        let end = self.now + span;
        while let Some((at, event)) = self.events.first().copied().filter(|(at, _)| *at < end) {
            self.events.pop_first();
            self.advance_to(at);
            match event {
                Event::Finish { worker, job, shop } => {
                    self.send(&format!("{worker} delete {job}"));
                    if self.shops[shop].is_serial {
                        self.put_usual(shop);
                    }
                    self.send(&format!("{worker} reserve"));
                }
                Event::Put { shop } => {
                    let interval = self.shops[shop].interval.expect("it is quiet");
                    self.events.insert((at + interval, event));
                    self.put_usual(shop);
                }
            }
        }
        self.advance_to(end);
        self.player.queue.check_invariants();
        self.player.restore();
    }

    fn advance_to(&mut self, at: u64) {
        self.player.now.0 += (at - std::mem::replace(&mut self.now, at)) * 1_000_000;
    }

    /// The median and the longest wait of a shop, with the jobs that still wait.
    fn waits(&self, shop: usize) -> (u64, u64) {
        let Shop { ready, waits, .. } = &self.shops[shop];
        let waiting = ready.values().map(|since| self.now - since);
        let mut waits: Vec<_> = waiting.chain(waits.iter().copied()).collect();
        waits.sort_unstable();
        (waits[waits.len() / 2], waits[waits.len() - 1])
    }

    /// The percentage of an equal share of `span` that a shop has had.
    fn percent_of_share(&self, shop: usize, span: u64) -> u64 {
        self.shops[shop].worked * self.shops.len() as u64 * 100 / (self.workers * span)
    }
}

#[test]
fn a_quiet_shop_has_no_growing_backlog_beside_any_number_of_loud_ones() {
    let usual = [4, 8].into_iter().flat_map(|workers| [4, 8, 50].map(|loud| (workers, loud, SLOW)));
    let others = [
        (1, 3, SLOW),
        (2, 1, SLOW),
        (3, 200, SLOW),
        (13, 5, 100..9 * SECOND),
        (40, 3, SLOW),
        (5, 17, 200..400),
        (6, 30, 10 * SECOND..20 * SECOND),
    ];
    for (workers, loud, lengths) in usual.chain(others) {
        for is_kept in [false, true] {
            let mut site = Site::loaded(workers, loud, lengths.clone());
            let quiet = site.add_quiet(50 * workers.div_ceil(8)..60 * workers.div_ceil(8), 49);
            is_kept.then(|| site.keep_tube(quiet));
            site.run(5 * MINUTE);
            let (median, longest) = site.waits(quiet);
            println!("{workers} workers, {loud} of {lengths:?}, {is_kept}: {median}, {longest}");
            assert!(median <= lengths.end && longest <= 3 * lengths.end);
        }
    }
}

#[test]
fn a_quiet_shop_keeps_up_beside_shops_that_put_one_slow_job_after_another() {
    for (workers, loud, seconds) in [(4, 8, 2), (4, 8, 30), (4, 50, 20), (8, 12, 120)] {
        let (mut site, lengths) = (Site::new(7, workers), seconds * 700..seconds * 1300);
        for shop in 0..loud {
            site.shops.push(Shop { lengths: lengths.clone(), is_serial: true, ..Shop::default() });
            site.put_usual(shop);
        }
        let quiet = site.add_quiet(200..300, 49);
        site.run(20 * MINUTE);
        site.run(20 * MINUTE);
        let (median, longest) = site.waits(quiet);
        println!("{workers} workers, {loud} of {seconds} s: {median}, {longest}");
        assert!(longest <= 2 * lengths.end * loud as u64 / workers);
    }
}

#[test]
fn at_level_6_a_quiet_shop_falls_behind_and_after_the_rise_it_catches_up() {
    let mut site = Site::new(6, 4);
    (0..4).for_each(|_| _ = site.add_loud(SLOW));
    let quiet = site.add_quiet(QUICK, 49);
    site.run(MINUTE);
    assert!(site.waits(quiet).1 > 50 * SECOND);
    site.send("! level 7");
    site.run(2 * MINUTE);
    site.run(MINUTE);
    assert!(site.waits(quiet).1 < 5 * SECOND, "{:?}", site.waits(quiet));
}

#[test]
fn shops_with_backlogs_get_time_by_their_weights_however_long_their_jobs_are() {
    for workers in [1, 4, 16] {
        let mut site = Site::new(7, workers);
        let shops = [(1, SLOW), (3, SLOW), (1, 100..300), (5, 100..300), (2, 4000..8000)];
        for (shop, (weight, lengths)) in shops.iter().enumerate() {
            site.send(&format!("! rules s.{shop} pool=default weight={weight}"));
            site.add_loud(lengths.clone());
        }
        site.run(MINUTE);
        let span = 30 * MINUTE / workers;
        site.run(span);
        for (shop, (weight, _)) in site.shops.iter().zip(shops) {
            let percent = shop.worked * 12 * 100 / (weight * workers * span);
            assert!((90..=110).contains(&percent), "{workers}, {weight}: {percent} %");
        }
    }
}

#[test]
fn a_hung_job_costs_its_shop_little_while_it_runs_and_when_it_ends() {
    for (workers, loud) in [(4, 3), (4, 8), (4, 50), (8, 4)] {
        let mut site = Site::loaded(workers, loud, SLOW);
        let quiet = site.add_quiet(QUICK, 30);
        site.keep_tube(quiet);
        site.put(quiet, if loud == 50 { HOUR } else { 10 * MINUTE });
        site.run(if loud == 50 { 55 * MINUTE } else { 5 * MINUTE });
        let (_, at_first) = site.waits(quiet);
        site.run(4 * MINUTE);
        let (median, meanwhile) = site.waits(quiet);
        site.run(8 * MINUTE);
        let (_, at_the_end) = site.waits(quiet);
        site.run(MINUTE);
        let (_, later) = site.waits(quiet);
        println!("{workers}, {loud}: {at_first}, {median} {meanwhile}, {at_the_end}, {later}");
        // The others catch up on the deposit, and later on the debt.
        assert!(at_first < 5 * SECOND * loud / (workers - 1) + 8 * SECOND);
        assert!(meanwhile.max(later) < 8 * SECOND);
        assert!(at_the_end < if loud == 50 { 150 * SECOND } else { 70 * SECOND });
    }
}

#[test]
fn a_shop_with_a_backlog_and_a_hung_job_gets_its_share_of_the_other_workers() {
    let mut site = Site::loaded(4, 3, SLOW);
    site.shops.push(Shop { lengths: SLOW, ..Shop::default() });
    site.put(3, HOUR);
    site.run(MINUTE);
    site.run(10 * MINUTE);
    assert!((70..=80).contains(&site.percent_of_share(3, 10 * MINUTE)));
}

#[test]
fn neither_an_idle_nor_a_paused_shop_saves_up_time() {
    for is_paused in [false, true] {
        let mut site = Site::loaded(4, 3, SLOW);
        site.keep_tube(3);
        if is_paused {
            site.send("! operator pause 600 s.3");
            site.add_loud(SLOW);
        }
        site.run(10 * MINUTE);
        (!is_paused).then(|| site.add_loud(SLOW));
        site.run(MINUTE);
        let percent = site.percent_of_share(3, MINUTE);
        assert!((85..=120).contains(&percent), "{percent} %");
    }
}

#[test]
fn a_flood_of_tubes_with_one_job_each_starves_no_other() {
    let mut site = Site::loaded(4, 1, SLOW);
    let mut worked = 0;
    for second in 0..60 {
        while site.jobs.len() < 30 {
            site.shops.push(Shop::default());
            site.put(site.shops.len() - 1, SECOND);
        }
        site.run(5 * SECOND);
        worked += if second >= 20 { site.shops[0].worked } else { 0 };
    }
    assert!(worked >= 200 * SECOND * 4 / 30, "{worked}");
}

#[test]
fn an_outage_is_not_charged_and_a_jump_of_the_clock_starves_nobody() {
    for (jump, wait_max) in [("! away 3600000", 8 * SECOND), ("+3600000", 75 * SECOND)] {
        let mut site = Site::loaded(4, 8, SLOW);
        site.send(jump);
        site.send("! heard");
        site.run(2 * MINUTE);
        // Each shop has two jobs ready, and its turn every 4 s.
        let longest = (0..8).map(|shop| site.waits(shop).1).max();
        assert!(longest < Some(wait_max + 12 * SECOND), "{jump}: {longest:?}");
    }
}

#[test]
fn workers_that_are_served_together_are_spread_by_weight() {
    let mut player = play("! level 7\n! rules * pool=default\n! rules a pool=default weight=2");
    ["a", "b", "c"].into_iter().for_each(|tube| fill(&mut player, tube, 9));
    player.line("! operator pause 1 default");
    (1..=8).for_each(|worker| drop(player.line(&format!("{worker} reserve"))));
    let said = player.line("+1000");
    assert_eq!([" a", " b", " c"].map(|tube| said.matches(tube).count()), [4, 2, 2]);
}

#[test]
fn jobs_that_take_no_time_follow_the_weights() {
    let mut player = play("! level 7\n! rules * pool=default\n! rules a pool=default weight=4");
    ["a", "b"].into_iter().for_each(|tube| fill(&mut player, tube, 50));
    assert_eq!(work(&mut player, "reserve", 50, 1).concat().matches('a').count(), 40);
}

#[test]
fn only_workers_of_the_pool_are_charged() {
    let watchers = ["2 watch a\n2 ignore default", "2 watch beanpole-move\n2 ignore default", ""];
    for (watch, order) in watchers.into_iter().zip(["abab", "abab", "bbbb"]) {
        let mut player = play("! level 7\n! rules * pool=default");
        ["a", "b"].into_iter().for_each(|tube| fill(&mut player, tube, 9));
        watch.lines().for_each(|line| drop(player.line(line)));
        player.play("2 reserve-job 1 = 2 RESERVED 1 a\n+9000\n2 delete 1 = 2 DELETED");
        assert_eq!(work(&mut player, "reserve", 4, 1).concat(), order, "{watch}");
    }
}

#[test]
fn a_reservation_is_charged_however_it_ends() {
    let ends = [
        "2 delete 1",
        "2 release 1 0 0",
        "2 release 1 0 9",
        "2 bury 1 0",
        "2 close",
        "2 leave",
        "+60000",
        "! operator release 1",
    ];
    for end in ends {
        let mut player = play(
            "! level 7\n! rules * pool=default\n! rules a pool=default max_failures=1 dead_letter=x",
        );
        player.line("! rules x pool=other");
        ["a", "b"].into_iter().for_each(|tube| fill(&mut player, tube, 300));
        player.play("2 reserve = 2 RESERVED 1 a\n+500\n2 touch 1 = 2 TOUCHED\n+500");
        player.restore();
        player.line(end);
        player.queue.check_invariants();
        let first = work(&mut player, "reserve", 299, 1).concat().find('a');
        assert_eq!(first, (end != "+60000").then_some(200), "{end}");
    }
}

#[test]
fn debt_ends_when_nobody_waits_and_when_a_tube_changes_its_pool() {
    let moved = "! rules a pool=other\n! rules a pool=default";
    for (change, turns) in [("", 0), ("! operator delete 2", 2), (moved, 2)] {
        let mut player = play("! level 7\n! rules * pool=default\n3 use a = 3 USING a");
        ["a", "a", "b"].into_iter().for_each(|tube| fill(&mut player, tube, 1));
        player.play("2 reserve = 2 RESERVED 1 a\n+9000\n2 delete 1 = 2 DELETED");
        change.lines().for_each(|line| drop(player.line(line)));
        work(&mut player, "reserve", 1, 1);
        ["a", "b"].into_iter().for_each(|tube| fill(&mut player, tube, 9));
        let order = work(&mut player, "reserve", 4, 1).concat();
        assert_eq!(order.matches('a').count(), turns, "{change}");
    }
}

#[test]
fn share_deliveries_still_counts_jobs_and_can_change_while_they_run() {
    let mut player = play("! level 7\n! rules * pool=default");
    ["a", "b"].into_iter().for_each(|tube| fill(&mut player, tube, 20));
    player.play(
        "2 reserve = 2 RESERVED 1 a
         ! rules default share=deliveries
         +9000
         2 delete 1 = 2 DELETED",
    );
    assert_eq!(work(&mut player, "reserve", 4, 1).concat(), "baba");
    player.play("! rules default share=workers");
    assert_eq!(work(&mut player, "reserve", 4, 1).concat(), "bbbb");
}
