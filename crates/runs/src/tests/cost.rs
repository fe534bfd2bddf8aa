//! The pages that lookups read when the id ranges of all runs overlap.

use super::*;

const RUNS: u64 = 40;
const RUN_RECORDS: u64 = 500;
const GROUP: Group = Group { tube: 0, kind: 0 };

/// The ids of a run are spread over the whole range, as those of one priority are.
fn ids_of(run: u64) -> impl Iterator<Item = u64> {
    (0..RUN_RECORDS).map(move |number| number * RUNS + run)
}

/// One run per priority, with a cache that is too small for a page of each run.
fn evicted_by_priority() -> Bench {
    let background = background();
    let (options, heard) = options(&SimDisk::new(), &background);
    let options = RunOptions { cache_bytes_max: 64 << 10, ..options };
    let mut set = RunSet::open(options, Vec::new()).unwrap();
    set.claim(&BTreeSet::new()).unwrap();
    let mut bench = Bench { set, heard, _background: background };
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
