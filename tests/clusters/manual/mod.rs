//! Tests clusters of real processes: their commands and messages, and faults that need a real kernel, such as
//! signals, full disks and the system's resolver. The timing of failovers belongs in `sim/src/scenarios`.
//!
//! Clients of the other members may notice a pause, but no error, and the promises of
//! `beanpole_chaos::invariants` must be kept. A disk that hangs needs strace.

mod advice_tests;
mod client_tests;
mod copy_tests;
mod dns_tests;
mod entry_tests;
mod fault_tests;
mod forgery;
mod full_tests;
mod history_tests;
mod init_tests;
mod majority_tests;
mod member_tests;
mod mixed_tests;
mod odd_tests;
mod scene;
mod stop_tests;
mod user_tests;
