//! Rules that come from several patterns, and the rise to the level at which they do.

use std::sync::Arc;

use beanpole_protocol::{TubeName, TubeRule, TubeRules};
use beanpole_testing::random::Random;

use super::play;
use super::script::{Player, rules_of};
use crate::rebuild::remains::Remains;
use crate::{Backup, Batch, ColdInMemory, Level, LogicalTime, Part, Queue};

const RUNS: u64 = 300;

const PATTERNS: [&str; 12] =
    ["*", "a*", "*b", "a*b", "*a*", "ab*", "*c*b", "a**", "b*a", "ab", "acb", "c"];
const TUBES: [&str; 12] =
    ["a", "b", "c", "ab", "ba", "aa", "cb", "acb", "abc", "bca", "cab", "abcb"];
const RULES: [&str; 17] = [
    "max_failures=3",
    "failed_to=c",
    "retry_delays=2",
    "backoff=3",
    "jitter=5%",
    "expire=1h",
    "max_jobs=9",
    "max_reserved=1",
    "max_reserved=2",
    "overrun=1m",
    "overrun=10m",
    "pool=p",
    "weight=2",
    "rate=1/s",
    "burst=2",
    "coalesce=true",
    "share=workers",
];

fn shared(queue: &Queue, tube: &str) -> Option<Arc<TubeRules>> {
    queue.tube(queue.tube_ids[tube]).rules.clone()
}

fn text(rules: &TubeRules) -> String {
    rules.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn rules_for(queue: &Queue, tube: &str) -> String {
    text(&queue.rule_book.rules_of(&TubeName::new(tube.as_bytes()).expect(tube)))
}

#[test]
fn the_rise_changes_the_rules_of_no_tube_except_for_an_implied_overrun() {
    for seed in 0..RUNS {
        let mut random = Random(seed);
        let mut player = play(&format!("! level {}", 2 + seed % 5));
        for _ in 0..=random.below(8) {
            let rules: Vec<_> = (0..=random.below(3)).map(|_| random.pick(&RULES)).collect();
            player.apply(vec![rules_of(random.pick(&PATTERNS), &rules)]);
        }
        TUBES.iter().for_each(|tube| _ = player.line(&format!("1 watch {tube}")));
        let expected = TUBES.map(|tube| {
            let mut rules = shared(&player.queue, tube).as_deref().cloned().unwrap_or_default();
            let pool = rules.pool().map(|it| player.queue.rule_book.rules_of(it));
            let is_limited =
                rules.max_reserved().or(pool.as_ref().and_then(|it| it.max_reserved()));
            if is_limited.is_some() && rules.overrun().is_none() {
                rules.set(TubeRule::Overrun(600));
            }
            text(&rules)
        });
        let before: Vec<_> = player.queue.rules().map(|it| (it.0.clone(), text(it.1))).collect();
        player.play("! level 7");
        let found =
            TUBES.map(|it| shared(&player.queue, it).map(|it| text(&it)).unwrap_or_default());
        assert_eq!(found, expected, "seed {seed}: {before:?}");
        assert_eq!(
            TUBES.map(|it| rules_for(&player.queue, it)),
            expected,
            "seed {seed}: {before:?}"
        );
    }
}

#[test]
fn a_limit_keeps_a_slow_job_with_its_worker_from_the_rise_on() {
    play(
        "! level 6
         ! rules default max_reserved=1
         1 put 0 0 5 a = 1 INSERTED 1
         2 reserve = 2 RESERVED 1 a
         3 reserve = 3 waits
         +5000 = 3 RESERVED 1 a
         ! level 7
         2 reserve = 2 waits
         +5000
         ? overdue = 1
         +600000 = 2 RESERVED 1 a",
    );
}

/// 600 tubes, of which `t*` matches all but `default`.
fn many_tubes(level: u32) -> Player {
    let mut player = play(&format!("! level {level}\n! rules t* max_jobs=9"));
    (1..600).for_each(|number| _ = player.line(&format!("! operator put t{number:03} 0 0 60 a")));
    player
}

#[test]
fn an_inherited_change_reaches_its_tubes_in_slices_and_they_share_their_rules() {
    let mut player = many_tubes(7);
    player.play("! rules * max_reserved=1 expire=1h");
    for reached in ["t255", "t511", "t599"] {
        player.restore();
        let rules = |tube| shared(&player.queue, tube).unwrap();
        assert_eq!(text(&rules(reached)), "max_jobs=9 max_reserved=1 overrun=10m");
        assert!(Arc::ptr_eq(&rules("t001"), &rules(reached)));
        assert_eq!(text(&rules("t599")) == "max_jobs=9", reached != "t599");
        player.play("+0");
    }
}

#[test]
fn the_rise_completes_a_rollout_with_the_old_meaning() {
    let mut player = many_tubes(6);
    player.play("! rules * max_failures=1\n! rules t* max_reserved=1\n! level 7");
    assert_eq!(text(&shared(&player.queue, "t599").unwrap()), "max_reserved=1 overrun=10m");
}

#[test]
fn a_restored_backup_keeps_the_rules_of_its_tubes() {
    for (level, expected) in
        [(2, "max_jobs=1"), (6, "max_jobs=1"), (7, "max_failures=3 max_jobs=1")]
    {
        let player =
            play(&format!("! level {level}\n! rules * max_failures=3\n! rules a max_jobs=1"));
        let mut backup = Backup::default();
        player.queue.records().for_each(|record| backup.look(&record));
        assert_eq!(rules_after_start(backup.head().unwrap()), expected, "{level}");
    }
}

#[test]
fn a_salvaged_queue_keeps_the_rules_of_its_tubes() {
    let (broad, own) = (|| rules_of("*", &["max_failures=3"]), || rules_of("a", &["max_jobs=1"]));
    let rise = || Part::Level { level: Level::INHERITED_RULES };
    let (hides, inherits) = ("max_jobs=1", "max_failures=3 max_jobs=1");
    // The second part of each case is how many of the entries the checkpoint covers.
    for (parts, covered, expected) in [
        (vec![broad(), own()], 1, hides),
        (vec![broad(), own(), rise()], 0, hides),
        (vec![broad(), own(), rise()], 3, hides),
        (vec![rise(), broad(), own()], 0, inherits),
        (vec![rise(), broad(), own()], 3, inherits),
    ] {
        let (mut player, mut remains) = (Player::new(), Remains::default());
        player.apply(parts[..covered].to_vec());
        player.queue.records().for_each(|record| remains.look(&record));
        remains.puts(&Batch { now: player.now, parts: parts.clone() }, |_| Vec::new());
        let mut backup = Backup::default();
        remains.head().for_each(|record| backup.look(&record));
        assert_eq!(rules_after_start(backup.head().unwrap()), expected, "{parts:?}, {covered}");
    }
}

/// The rules of the tube `a`, once a new queue with these records has reached the newest level.
fn rules_after_start(records: Vec<crate::Record>) -> String {
    let restored = Queue::restore(records.into_iter(), Box::new(ColdInMemory::default()));
    let mut queue = restored.expect("the records are complete");
    let parts = vec![Part::Level { level: Level::NEWEST }];
    queue.apply(&Batch { now: LogicalTime(0), parts }, &mut crate::Nobody);
    rules_for(&queue, "a")
}

#[test]
fn the_limit_of_a_pool_keeps_the_slow_jobs_of_its_tubes_for_as_long_as_it_is_set() {
    let mut player = play(
        "! level 7
         ! rules p.* pool=p max_failures=1
         9 use p.a = 9 USING p.a
         9 put 0 0 5 a = 9 INSERTED 1
         1 watch p = 1 WATCHING 2
         1 reserve = 1 RESERVED 1 a
         ! rules p max_reserved=1
         +60000
         ? overdue = 1",
    );
    player.restore();
    player.play("+1000\n? overdue = 1\n! rules p\n+0\n? stats-job 1 state timeouts = ready 0");
}
