//! Wall clocks that can be set for each member, with libfaketime, which reads the offset from a file.

use std::fs;
use std::path::{Path, PathBuf};

/// The paths of the library in different distributions. This is the version for programs with threads.
const LIBRARY_PLACES: [&str; 4] = [
    "/usr/lib/x86_64-linux-gnu/faketime",
    "/usr/lib/aarch64-linux-gnu/faketime",
    "/usr/lib64/faketime",
    "/usr/lib/faketime",
];
const LIBRARY: &str = "libfaketimeMT.so.1";

/// Whether members of this machine can have such clocks.
///
/// # Errors
///
/// What it lacks.
pub fn can_have_clocks() -> Result<(), String> {
    library().map(drop).ok_or_else(|| "libfaketime is not installed".to_owned())
}

/// The environment of a process whose clock follows the file. It reads the file once a second. Only the wall
/// clock changes: a monotonic clock never jumps.
pub(super) fn environment(file: &Path) -> Vec<(String, String)> {
    let Some(library) = library() else { return Vec::new() };
    let [library, file] = [library.as_path(), file].map(|path| path.display().to_string());
    [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME_TIMESTAMP_FILE", file.as_str()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ("FAKETIME_DONT_RESET", "1"),
        ("FAKETIME_CACHE_DURATION", "1"),
        ("NO_FAKE_STAT", "1"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .to_vec()
}

/// The environment of a process whose wall clock is a day behind. Empty without libfaketime.
pub fn clock_of_yesterday() -> Vec<(&'static str, String)> {
    let Some(library) = library() else { return Vec::new() };
    vec![("LD_PRELOAD", library.display().to_string()), ("FAKETIME", "-1d".to_owned())]
}

/// Sets the offset of the clock that follows the file, seconds.
///
/// # Errors
///
/// The file cannot be written.
pub(super) fn set(file: &Path, seconds: i64) -> Result<(), String> {
    // The file is renamed, so that the process never reads a part of it.
    let new = file.with_extension("new");
    let written = fs::write(&new, format!("{seconds:+}\n")).and_then(|()| fs::rename(&new, file));
    written.map_err(|error| format!("{}: {error}", file.display()))
}

fn library() -> Option<PathBuf> {
    LIBRARY_PLACES.iter().map(|place| Path::new(place).join(LIBRARY)).find(|file| file.is_file())
}
