//! Checks the events of members, counts rare paths, and hashes the trace of the run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use beanpole_system::simulated::Event;
use parking_lot::Mutex;

use super::machine::Machine;
use super::time::now;

/// The most problems that are kept.
const PROBLEMS_MAX: usize = 5;

static TRACE: AtomicU64 = AtomicU64::new(0);
static COUNTS: Mutex<BTreeMap<&'static str, u64>> = Mutex::new(BTreeMap::new());
static PROBLEMS: Mutex<Vec<String>> = Mutex::new(Vec::new());
/// By index: the digest after the entry, and the machine that applied it first.
static DIGESTS: Mutex<BTreeMap<u64, (u64, usize)>> = Mutex::new(BTreeMap::new());

/// Adds to the hash by which two runs of one seed are compared.
pub fn trace(words: &[u64]) {
    let mix =
        |hash: u64, word: &u64| (hash.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    TRACE.store(words.iter().fold(TRACE.load(Relaxed), mix), Relaxed);
}

pub fn trace_hash() -> u64 {
    TRACE.load(Relaxed)
}

pub fn count(path: &'static str) {
    *COUNTS.lock().entry(path).or_default() += 1;
}

pub fn counts() -> BTreeMap<String, u64> {
    COUNTS.lock().iter().map(|(path, count)| ((*path).to_owned(), *count)).collect()
}

/// Fails the run, which goes on to its end.
pub fn report(problem: impl std::fmt::Display) {
    let mut problems = PROBLEMS.lock();
    if problems.len() < PROBLEMS_MAX {
        problems.push(format!("at {}: {problem}", now()));
    }
}

pub fn problems() -> Vec<String> {
    PROBLEMS.lock().clone()
}

/// A single voter applies some entries before their fsync, so a power loss may replace them.
pub fn forget_entries() {
    DIGESTS.lock().clear();
}

pub(super) fn observe(machine: &Machine, event: Event) {
    let member = machine.index;
    match event {
        _ if machine.state.lock().is_foreign => {}
        Event::Reached(path) => count(path),
        Event::Applied { index, digest } => {
            trace(&[index, digest]);
            let (known, first) = *DIGESTS.lock().entry(index).or_insert((digest, member));
            if known != digest {
                report(format!("members {first} and {member} differ after entry {index}"));
            }
        }
        Event::Voted(term, candidate) => machine.state.lock().vote = (term, candidate),
        Event::FoundVote(term, candidate) => {
            let vote = machine.state.lock().vote;
            if (term, candidate) < vote {
                report(format!("member {member} has lost its vote of term {}", vote.0));
            }
        }
    }
}
