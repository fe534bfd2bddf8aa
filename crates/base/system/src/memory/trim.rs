//! Gives memory that the process no longer uses back to the kernel.
//!
//! By itself, glibc returns only the end of its heap, where a single allocation keeps all the memory of a burst.

use std::time::Duration;

use super::machine::resident_bytes;
use crate::{offload, periodic};

/// How often the use is compared with the resident size.
const INTERVAL: Duration = Duration::from_secs(5);

/// Less unused memory than this is not worth returning, bytes.
const UNUSED_BYTES_MIN: u64 = 32 << 20;

/// Decides when to trim. All sizes are bytes.
#[derive(Debug, Default)]
struct Trimmer {
    last_used: u64,
    /// What stayed resident beyond the use after the last trim: code, stacks, and free parts of pages.
    kept: u64,
}

/// Trims the heap whenever most of it is unused. `used` returns the memory that the process accounts for, bytes. Never
/// completes.
pub async fn return_unused(used: impl Fn() -> u64) -> ! {
    if crate::simulated::world().is_some() {
        std::future::pending::<!>().await;
    }
    let mut trimmer = Trimmer::default();
    loop {
        periodic::next(INTERVAL).await;
        if resident_bytes().is_some_and(|resident| trimmer.is_due(resident, used())) {
            offload::blocking(trim).await;
            trimmer.kept = resident_bytes().unwrap_or_default().saturating_sub(used());
        }
    }
}

impl Trimmer {
    /// A trim delays the allocations of other threads, and memory that is needed again costs page faults. So at least
    /// half must be unused, twice in a row.
    fn is_due(&mut self, resident: u64, used: u64) -> bool {
        self.kept = self.kept.min(resident.saturating_sub(used));
        let used = used.max(std::mem::replace(&mut self.last_used, used));
        resident.saturating_sub(used + self.kept) >= used.max(UNUSED_BYTES_MIN)
    }
}

#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "no safe interface makes glibc return the middle of its heap")]
fn trim() {
    // SAFETY: this is the signature in malloc_trim(3). The function takes no pointer, and is thread-safe.
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0);
}

/// Other allocators have no such call.
#[cfg(not(target_env = "gnu"))]
fn trim() {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trim_is_due_when_half_of_the_memory_stays_unused() {
        let mut trimmer = Trimmer::default();
        for (case, resident, used, kept) in [
            ("an idle process", 25, 0, None),
            ("a burst", 425, 400, None),
            ("a moment without jobs", 425, 0, None),
            ("a part is worked off", 425, 250, None),
            ("most is worked off", 425, 150, None),
            ("it stays so", 425, 150, Some(275)),
            ("that trim has freed nothing", 425, 150, None),
            ("all is worked off", 425, 0, None),
            ("it stays so", 425, 0, Some(60)),
            ("the rest cannot be returned", 60, 0, None),
            ("a burst between two looks", 200, 0, Some(60)),
        ] {
            assert_eq!(trimmer.is_due(resident << 20, used << 20), kept.is_some(), "{case}");
            trimmer.kept = kept.map_or(trimmer.kept, |mib: u64| mib << 20);
        }
    }
}
