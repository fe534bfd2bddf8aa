//! Tests clusters while members fail.
//!
//! Each test starts its own members, and installs faults: SIGKILL, SIGSTOP, SIGTERM, a partition, or a disk
//! that hangs. Clients of the other members may notice a pause, but no error, and the promises of
//! `beanpole_chaos::invariants` must be kept.
//!
//! - `BEANPOLE_CHANGES`: how many changes of leader (20; 500 by hand).
//! - Partitions need root, `ip` and network namespaces. A disk that hangs needs strace.

mod advice_tests;
mod away_tests;
mod backup_tests;
mod change_tests;
mod client_tests;
mod copy_tests;
mod cut_tests;
mod distance_tests;
mod dns_tests;
mod entry_tests;
mod fault_tests;
mod forgery;
mod frozen_tests;
mod full_tests;
mod half_way_tests;
mod history_tests;
mod init_tests;
mod majority_tests;
mod member_tests;
mod mixed_tests;
mod odd_tests;
mod overtaking_tests;
mod pipeline_tests;
mod restore_tests;
mod scene;
mod start_tests;
mod stop_tests;
mod user_tests;
mod waiter_tests;
