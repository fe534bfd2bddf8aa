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
mod progress;
mod record;
mod remaining;
mod scan;
mod sorted;
#[cfg(test)]
mod tests;
mod window;

pub(crate) use error::LogError;
pub(crate) use jobs::Job;
pub(crate) use layout::{Facts, State};
pub(crate) use log::Log;
pub(crate) use remaining::Survey;
pub(crate) use scan::Span;
pub(crate) use sorted::SORTED_MAX;
