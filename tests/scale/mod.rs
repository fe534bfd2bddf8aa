//! The cost of bulk commands, `restore` and `recover` grows in proportion to the number of jobs,
//! and their memory does not grow. The limits are meant for a release build, and for sizes of which
//! even a tenth exceeds the memory (about 30,000 jobs):
//!
//!     cargo test --release --test integration scale:: -- --ignored

mod failed_tests;
mod measure;
mod pool_tests;
mod scenario;
mod stall_tests;

use std::io::Write;
use std::time::Duration;

use crate::support::{alone, number_from_environment};
use scenario::BUDGET_MIB;

/// Ten times the jobs may take this many times the CPU time.
const RATIO_MAX: f64 = 15.0;

/// How long a client may wait for a read meanwhile.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// A shorter time counts as this one: the kernel reports CPU time in steps of 10 ms.
const CPU_MIN: Duration = Duration::from_millis(50);

#[test]
#[ignore = "long: .ci/run scale"]
fn bulk_work_scales_linearly_within_the_memory_budget() {
    let _alone = alone();
    let jobs: u64 = number_from_environment("BEANPOLE_JOBS").unwrap_or(1_000_000);
    // The smaller size runs before and after the larger one, because the machine's speed drifts.
    let [small, large, again] = [jobs / 10, jobs, jobs / 10].map(scenario::run);
    let mut table = format!(
        "| Step | CPU s, {} jobs | CPU s, {jobs} jobs | Ratio | Peak MiB of {BUDGET_MIB} | Longest wait, ms |\n\
         |---|---|---|---|---|---|\n",
        jobs / 10
    );
    let mut failed = Vec::new();
    for (((step, small), (_, large)), (_, again)) in small.iter().zip(&large).zip(&again) {
        let small_cpu = (small.cpu + again.cpu) / 2;
        let ratio = large.cpu.div_duration_f64(small_cpu.max(CPU_MIN));
        let peak = small.peak_bytes.max(large.peak_bytes).max(again.peak_bytes).div_ceil(1 << 20);
        let wait = small.longest_wait.max(large.longest_wait).max(again.longest_wait);
        let is_slow = wait > Some(WAIT_MAX);
        let wait = wait.map_or("-".to_owned(), |wait| wait.as_millis().to_string());
        let (small, large) = (small_cpu.as_secs_f64(), large.cpu.as_secs_f64());
        table += &format!(
            "| {step:28} | {small:6.2} | {large:6.2} | {ratio:5.1} | {peak:4} | {wait:>5} |\n"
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
