//! Tests that beanpole behaves like beanstalkd, with transcripts and with random streams of commands.
//!
//! A transcript (`transcripts/README.md`) contains the expected replies, which both servers must give. A
//! random stream contains none: both servers get the same commands, and must give the same replies.

mod bytes;
mod end_tests;
mod flow_tests;
mod pattern;
mod runner;
mod streams;
mod transcript;
mod transcript_tests;

pub(crate) use runner::converse;
