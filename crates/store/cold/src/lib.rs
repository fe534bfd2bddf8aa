//! Cold jobs on disk: immutable files of sorted records, and tombstones of the records that were
//! taken out.
//!
//! A *run* is one file: bodies, then records sorted by their [`Place`], then indexes of places and
//! ids. A [`RunSet`] is all runs of a member, with a tombstone for each taken record. A new run is
//! *sealed*: it is read from memory until the background writer has written its file.
//!
//! A checkpoint lists the files that belong to it ([`RunState`]). `retention` has the rule by which
//! files are removed.
//!
//! This crate knows the place, the id and the body of a record; the rest are bytes of the caller.
//! It has no log, does not decide which jobs become cold, and never writes on the caller's thread.
//!
//! Start reading at [`RunSet`]. The encoding is in `format`.

mod active;
mod check;
mod compaction;
mod compactor;
mod cursors;
mod damaged;
mod excerpts;
mod exchange;
mod files;
mod format;
mod full_disk;
mod hints;
mod id_sorter;
mod lookup;
mod lru;
mod mend;
mod pages;
mod plan;
mod read_ahead;
mod read_range;
mod reader;
mod record;
mod remains;
mod removal;
mod retention;
mod run;
mod scan;
mod sealed;
mod set;
mod spans;
mod state;
mod tombstones;
mod writer;

#[cfg(test)]
mod tests;

pub use self::active::Found;
pub use self::check::RunCheck;
pub use self::damaged::RunBodies;
pub use self::exchange::{Arriving, Exchange, RunId};
pub use self::files::{OPEN_FILES_MAX, OnChange, RunOptions};
pub use self::format::name;
pub use self::full_disk::{DiskUse, Unwritten};
pub use self::mend::mend;
pub use self::plan::{
    COMPACTION_RECORDS_MAX, COMPACTION_RUNS, CompactionPlan, MOVED_BYTES_MAX, OVERLAP_MAX,
};
pub use self::record::{
    BodyPointer, FACTS_BYTES_MAX, Group, Place, Record, RecordBody, RunUid, Stored,
};
pub use self::remains::RunRemains;
pub use self::retention::Resident;
pub use self::set::{DiskRoom, RunSet};
pub use self::state::{Frozen, Held, Live, RunState};
pub use self::tombstones::Tombstones;
