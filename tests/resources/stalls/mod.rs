//! One large job, one large file, one busy client or a large fleet must not stop or slow everything else.
//! `scale::stall_tests` measures the same with a release build.

pub(crate) mod crl_tests;
mod fleet_tests;
mod large_body_tests;
mod main_thread_tests;
mod slow_disk_tests;
