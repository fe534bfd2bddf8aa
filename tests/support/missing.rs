//! Skips tests for which this machine lacks something, and reads numbers from the environment.

use std::env;
use std::io::Write;
use std::process::Command;
use std::str::FromStr;

use super::run_to_end;

/// Prints a line to stderr that a test was skipped.
///
/// # Panics
///
/// `BEANPOLE_CI` is `1`: there everything is installed. Exceptions are named in `BEANPOLE_MAY_LEAVE_OUT`, by
/// words of that line, separated by `;`.
pub(crate) fn left_out(what_and_why: &str) {
    let named = env::var("BEANPOLE_MAY_LEAVE_OUT").unwrap_or_default();
    let mut names = named.split(';').filter(|name| !name.is_empty());
    let is_named = names.any(|name| what_and_why.contains(name));
    assert!(
        is_named || env::var("BEANPOLE_CI").as_deref() != Ok("1"),
        "left out, though BEANPOLE_CI=1: {what_and_why}"
    );
    // The output of `eprintln!` is hidden if the test passes.
    writeln!(std::io::stderr(), "left out: {what_and_why}").expect("stderr is open");
}

/// The number in the environment variable `name`, if it is set.
///
/// # Panics
///
/// It is set, but not a number.
pub(crate) fn number_from_environment<N: FromStr>(name: &str) -> Option<N> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number in range")))
}

/// Whether strace is installed, and may trace a child.
pub(crate) fn can_trace() -> bool {
    let probe = run_to_end(Command::new("sh").args(["-c", "strace -qq -e trace=none true"]));
    probe.is_some_and(|it| it.code == Some(0))
}
