//! Reads the statistics of a member.

use std::thread;
use std::time::Duration;

use crate::support::{Client, PATIENCE, now};

/// One field of `stats`, or of a similar command.
pub(super) fn figure(client: &mut Client, question: &str, name: &str) -> u64 {
    let stats = client.ask(question).expect("figures");
    let line = stats.lines().find_map(|line| line.strip_prefix(&format!("{name}: ")));
    line.unwrap_or_else(|| panic!("{stats}")).parse().expect("a number")
}

/// Waits until a field of `stats` has this value.
pub(super) fn wait_for(client: &mut Client, name: &str, wanted: u64) {
    let deadline = now() + PATIENCE;
    while figure(client, "stats", name) != wanted {
        assert!(now() < deadline, "{name} does not become {wanted}");
        thread::sleep(Duration::from_millis(5));
    }
}
