//! Keeps the allocator from using up a limit of the address space.
//!
//! glibc reserves 64 MiB of address space for each thread that allocates, up to eight times for each core. That takes no
//! memory, but `ulimit -v` counts it, so a few threads leave nothing for jobs.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Resource, getrlimit};

const VARIABLE: &str = "MALLOC_ARENA_MAX";

/// If the address space is limited, executes the program again so that all threads share one arena. Call it first in
/// `main`. It returns if that is not needed or not possible, or if the variable is already set.
///
/// glibc reads the variable only when a program is loaded, and `mallopt` would need unsafe code.
pub fn share_arena_if_limited() {
    let is_limited = getrlimit(Resource::As).current.is_some();
    if !cfg!(target_env = "gnu") || !is_limited || env::var_os(VARIABLE).is_some() {
        return;
    }
    let mut arguments = env::args_os();
    if let (Ok(program), Some(name)) = (env::current_exe(), arguments.next()) {
        drop(Command::new(program).arg0(name).args(arguments).env(VARIABLE, "1").exec());
    }
}
