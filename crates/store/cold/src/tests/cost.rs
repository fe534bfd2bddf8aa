//! The pages that lookups read when the id ranges of all runs overlap, and when many groups take turns.

use super::*;

const RUNS: u64 = 40;
const RUN_RECORDS: u64 = 500;
const GROUP: Group = Group { tube: 0, kind: 0 };

/// The ids of a run are spread over the whole range, as those of one priority are.
fn ids_of(run: u64) -> impl Iterator<Item = u64> {
    (0..RUN_RECORDS).map(move |number| number * RUNS + run)
}

fn with_cache(cache_bytes_max: usize) -> Bench {
    let background = background();
    let (options, heard) = options(&SimDisk::new(), &background);
    let options = RunOptions { cache_bytes_max, ..options };
    let mut set = RunSet::open(options, Vec::new()).unwrap();
    set.claim(&BTreeSet::new()).unwrap();
    Bench { set, heard, _background: background }
}

/// One run per priority, with a cache that is too small for a page of each run.
fn evicted_by_priority() -> Bench {
    let mut bench = with_cache(64 << 10);
    for run in 0..RUNS {
        bench.set.seal(ids_of(run).map(|id| record(place(0, run, id))).collect());
        bench.settle();
    }
    bench
}

/// Takes records as a log entry does. Returns the number of pages read.
fn take_all(bench: &mut Bench, ids: &[u64]) -> u64 {
    let before = bench.set.page_reads();
    bench.set.expect(ids);
    ids.iter().for_each(|id| _ = bench.take(*id));
    bench.set.page_reads() - before
}

#[test]
fn runs_that_overlap_only_by_id_are_compacted() {
    let mut bench = evicted_by_priority();
    while let Some(plan) = bench.set.plan_compaction() {
        bench.set.compact(plan);
        bench.publish();
    }
    let searched = bench.set.spans.of(RUNS * RUN_RECORDS / 2).count();
    assert!(searched <= OVERLAP_MAX, "a lookup searches {searched} runs");
    assert_eq!(bench.set.records(), RUNS * RUN_RECORDS);
}

#[test]
fn listed_records_are_taken_without_a_search() {
    let mut bench = evicted_by_priority();
    let listed = bench.set.after(GROUP, None, 1000).unwrap();
    let ids: Vec<u64> = listed.iter().step_by(3).map(|found| found.place.id).collect();
    let reads = take_all(&mut bench, &ids);
    assert!(reads < 30, "{reads} pages for {} records", ids.len());
}

#[test]
fn a_follower_takes_records_in_sort_order_without_a_search() {
    let mut bench = evicted_by_priority();
    let ids: Vec<u64> = ids_of(0).collect();
    let (first_entry, second_entry) = ids.split_at(10);
    take_all(&mut bench, first_entry);
    let reads = take_all(&mut bench, second_entry);
    assert!(reads < 30, "{reads} pages for {} records", second_entry.len());
}

#[test]
fn groups_that_take_turns_do_not_read_a_block_for_each_record() {
    const GROUPS: u64 = 100;
    const ROUNDS: u64 = 200;
    const CACHE_BYTES: usize = 256 << 10;
    let mut bench = with_cache(CACHE_BYTES);
    let places = (0..GROUPS * ROUNDS).map(|id| place(id % GROUPS, 0, id));
    bench.set.seal(places.clone().map(record).collect());
    bench.settle();
    // Cursors must skip the records that were taken out of turn.
    let (skipped, places): (Vec<_>, Vec<_>) = places.partition(|place| place.id % 17 == 0);
    skipped.iter().for_each(|place| _ = bench.take(place.id));
    let before = bench.set.page_reads();
    for &place in &places {
        assert_eq!(bench.set.first(place.group).unwrap(), Some(place));
        let found = bench.set.find(place.id).unwrap().unwrap();
        assert_eq!((found.place, &found.facts), (place, &facts_of(place.id)));
        assert_eq!(bench.set.body(&found.body).unwrap(), body_of(place.id));
        bench.set.take(&found).unwrap();
        assert!(bench.set.files.cached_bytes() <= CACHE_BYTES);
    }
    let reads = bench.set.page_reads() - before;
    assert!(reads < GROUPS * ROUNDS / 10, "{reads} pages for {} records", places.len());
}

#[test]
fn cursors_outlast_the_compaction_of_other_runs() {
    const GROUPS: u64 = 100;
    let mut bench = with_cache(0);
    bench.set.seal((0..GROUPS * 100).map(|id| record(place(id % GROUPS, 0, id))).collect());
    for id in [1 << 20, 1 << 21] {
        bench.set.seal(vec![record(place(GROUPS, 0, id))]);
    }
    bench.settle();
    let firsts = |set: &RunSet| -> Vec<_> {
        (0..GROUPS).map(|tube| set.first(Group { tube, kind: 0 }).unwrap()).collect()
    };
    let expected = firsts(&bench.set);
    bench.compact(&[1, 2], &[]);
    bench.publish();
    let before = bench.set.page_reads();
    assert_eq!(firsts(&bench.set), expected);
    assert_eq!(bench.set.page_reads(), before);
}
