//! The owners of folders and control groups. These outlive a process that is killed, so their names contain
//! its id, and other processes can see whether they are still needed.

use std::path::Path;
use std::process;

/// The owner's id for a process in a pid namespace, whose own id means nothing outside. The name does not
/// begin with BEANPOLE, because a server warns of unknown settings.
pub const VARIABLE: &str = "CHAOS_RUN_OWNER";

/// The id of this process outside of all namespaces, or of the one that has started it in a namespace.
pub fn id() -> u32 {
    named().unwrap_or_else(process::id)
}

/// Whether this process runs in a pid namespace, so that it cannot see processes outside.
pub fn is_elsewhere() -> bool {
    named().is_some()
}

/// Whether an owner has surely ended. Returns false in a pid namespace.
pub fn has_gone(id: &str) -> bool {
    !is_elsewhere() && !Path::new("/proc").join(id).exists()
}

fn named() -> Option<u32> {
    std::env::var(VARIABLE).ok()?.parse().ok()
}
