//! Lets the log use what the format of the directory allows.

use std::sync::atomic::{AtomicU32, Ordering};

use beanpole_wal::wal::Wal;

/// The first format whose log has padding records, which overlapping writes need.
const OVERLAPPING_WRITES: u32 = 4;

/// To be called when the directory durably has `format`.
pub(crate) fn follow_format(wal: &Wal, format: u32) {
    if format >= OVERLAPPING_WRITES {
        wal.allow_overlap();
    }
}

/// The first format in which the file of a checkpoint may be longer than its content.
const LONG_FILES: u32 = 7;

/// The length, up to `wanted`, that a spare may keep when it becomes a checkpoint in a directory of this `format`.
pub(crate) fn kept_bytes_max(format: &AtomicU32, wanted: u64) -> u64 {
    if format.load(Ordering::Relaxed) >= LONG_FILES { wanted } else { 0 }
}
