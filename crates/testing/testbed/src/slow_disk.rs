//! Slows down every fsync of a process, with a preloaded library. strace could delay the calls too, but it
//! costs much CPU, and the disk faults need to attach it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::run;

/// Builds a library for `LD_PRELOAD` in `dir`, with which each fsync takes at least `duration`.
///
/// # Errors
///
/// There is no C compiler, or `dir` is not writable.
pub fn slow_fsync(dir: &Path, duration: Duration) -> Result<PathBuf, String> {
    let (source, library) = (dir.join("slow_fsync.c"), dir.join("slow_fsync.so"));
    fs::write(&source, include_str!("slow_fsync.c")).map_err(|error| error.to_string())?;
    let define = format!("-DFSYNC_NS={}", duration.as_nanos());
    run(Command::new("cc").args(["-shared", "-fPIC", &define, "-o"]).arg(&library).arg(source))?;
    Ok(library)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::now;

    #[test]
    fn the_preloaded_library_makes_each_fsync_take_two_milliseconds() {
        let dir = tempfile::tempdir().unwrap();
        let library = slow_fsync(dir.path(), Duration::from_millis(2)).unwrap();
        let began = now();
        run(Command::new("sync").env("LD_PRELOAD", &library).args([&library; 100])).unwrap();
        assert!(now() - began >= Duration::from_millis(200));
    }
}
