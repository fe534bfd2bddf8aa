//! The rule for who holds a job, on real processes whose hosts crash, lose power, freeze or restart.
//!
//! Until its TTR ends, a job stays with its worker unless we know that the worker is gone. Beyond its TTR, it stays only
//! while we know that the worker is alive.

mod application;
mod key_tests;
mod overrun_tests;
mod power_tests;
mod scene;
mod table_tests;
