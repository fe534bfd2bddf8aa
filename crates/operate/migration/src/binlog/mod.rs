//! Reads the log of beanstalkd (`beanstalkd -b DIR`), and finds the jobs that it would have after a
//! restart.
//!
//! `layout` has the bytes of a record, `record` finds out whether there is one at an offset, and `log`
//! finds the files. `scan` goes through all records and names what is damaged, `remaining` finds out
//! which jobs are left, and `jobs` or `sorted` reads them. Nothing is ever written to the directory.
//!
//! The rules are those of `file.c`, `walg.c` and `prot_replay` in beanstalkd. They differ in one
//! thing: beanstalkd drops the rest of a file after a damaged record, and this module goes on behind it.

mod error;
mod jobs;
mod layout;
mod log;
mod record;
mod remaining;
mod scan;
mod sorted;
#[cfg(test)]
mod tests;
mod window;

pub use error::LogError;
pub use jobs::{Job, Jobs};
pub use layout::{Facts, State};
pub use log::{Log, Progress};
pub use remaining::Survey;
pub use scan::Span;
