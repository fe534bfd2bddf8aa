//! Lets the log use what the format of the directory allows.

use beanpole_wal::wal::Wal;

/// The first format whose log has padding records, which overlapping writes need.
const OVERLAPPING_WRITES: u32 = 4;

/// The first format in which a long record of the log has a sum.
const SUMS: u32 = 7;

/// To be called when the directory durably has `format`.
pub(crate) fn follow_format(wal: &Wal, format: u32) {
    if format >= OVERLAPPING_WRITES {
        wal.allow_overlap();
    }
    if format >= SUMS {
        wal.allow_sums();
    }
}
