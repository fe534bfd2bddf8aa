//! The limit of open files. Each connection takes one.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit to the hard one. If that fails, logs it and keeps the soft limit.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
}

/// The soft limit.
pub fn limit() -> u64 {
    if crate::simulated::world().is_some() {
        return u64::MAX;
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
