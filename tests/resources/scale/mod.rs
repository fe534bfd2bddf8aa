//! The cost of bulk commands, `restore` and `recover` grows in proportion to the number of jobs,
//! and their memory does not grow. The limits are meant for a release build, and for sizes of which
//! even a tenth exceeds the memory (about 30,000 jobs):
//!
//!     cargo test --workspace --release --test integration resources::scale:: -- --ignored

mod crowd_tests;
mod failed_tests;
mod finished_tests;
mod measure;
mod move_tests;
mod page_tests;
mod pool_tests;
mod scenario;
mod stall_tests;
mod volume_tests;

use std::io::Write;
use std::time::Duration;

use crate::support::{alone, number_from_environment};
use measure::Cost;
use scenario::BUDGET_MIB;

/// Ten times the jobs may take this many times the CPU time.
const RATIO_MAX: f64 = 15.0;

/// The median ratio of so many rounds counts, and the highest memory use and longest wait of all.
const ROUNDS: usize = 3;

/// How long a client may wait for a read meanwhile.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// A shorter time counts as this one: the kernel reports CPU time in steps of 10 ms.
const CPU_MIN: Duration = Duration::from_millis(50);

#[test]
#[ignore = "release: scale"]
fn bulk_work_scales_linearly_within_the_memory_budget() {
    let _alone = alone();
    let jobs: u64 = number_from_environment("BEANPOLE_JOBS").unwrap_or(1_000_000);
    // The smaller size runs before and after each run of the larger one, because the machine's speed drifts.
    let sizes = [jobs / 10, jobs].into_iter().cycle().take(2 * ROUNDS + 1);
    let runs: Vec<_> = sizes.map(scenario::run).collect();
    let mut table = format!(
        "| Step | CPU s, {} jobs | CPU s, {jobs} jobs | Ratio | Range | Peak MiB of {BUDGET_MIB} | Longest wait, ms |\n\
         |---|---|---|---|---|---|---|\n",
        jobs / 10
    );
    let mut failed = Vec::new();
    for (index, (step, _)) in runs[0].iter().enumerate() {
        let costs: Vec<_> = runs.iter().map(|run| run[index].1).collect();
        let round = |it: &[Cost]| {
            let (small, large) = ((it[0].cpu + it[2].cpu) / 2, it[1].cpu);
            (large.div_duration_f64(small.max(CPU_MIN)), small.as_secs_f64(), large.as_secs_f64())
        };
        let mut rounds: Vec<_> = costs.windows(3).step_by(2).map(round).collect();
        rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
        let (ratio, small, large) = rounds[ROUNDS / 2];
        let range = format!("{:4.1} to {:4.1}", rounds[0].0, rounds[ROUNDS - 1].0);
        let peak = costs.iter().map(|it| it.peak_bytes).fold(0, u64::max).div_ceil(1 << 20);
        let wait = costs.iter().filter_map(|it| it.longest_wait).max();
        let is_slow = wait > Some(WAIT_MAX);
        let wait = wait.map_or("-".to_owned(), |wait| wait.as_millis().to_string());
        table += &format!(
            "| {step:28} | {small:6.2} | {large:6.2} | {ratio:5.1} | {range} | {peak:4} | {wait:>5} |\n"
        );
        if ratio > RATIO_MAX || peak > BUDGET_MIB || is_slow {
            failed.push(step);
        }
    }
    // The output of `eprintln!` is hidden if the test passes.
    writeln!(std::io::stderr(), "\n{table}").expect("stderr is open");
    assert!(
        failed.is_empty(),
        "over {RATIO_MAX} times the CPU time, the budget, or {WAIT_MAX:?}: {failed:?}"
    );
}
