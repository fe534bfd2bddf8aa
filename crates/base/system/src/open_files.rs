//! The limit of open files. Each connection takes one.

use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The kernel's table is grown to this many descriptors at the start, which takes 32 KiB.
const TABLE_SIZE: u64 = 4096;

/// Raises the soft limit to the hard one. If that fails, logs it and keeps the soft limit.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
    grow_table();
}

/// Linux doubles the table of descriptors when it is full. Once the process has threads, that blocks the `open` or
/// `accept` for an RCU grace period of 10 ms or more.
fn grow_table() {
    if let Ok(highest) = i32::try_from(limit().min(TABLE_SIZE).saturating_sub(1)) {
        drop(fcntl_dupfd_cloexec(std::io::stderr(), highest));
    }
}

/// The soft limit.
pub fn limit() -> u64 {
    if crate::simulated::world().is_some() {
        return u64::MAX;
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
