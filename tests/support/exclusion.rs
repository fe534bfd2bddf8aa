//! Keeps tests from disturbing each other.
//!
//! `cargo test` runs tests as threads of one process, and nextest gives each a process. File locks work for both.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use beanpole_system::random;
use beanpole_testbed::{is_port_free, owner};

/// A lock that is held until this is dropped, or its process ends.
#[must_use]
pub(crate) struct Lock(File);

/// Waits until no other test runs that keeps the machine busy, or that a busy machine would disturb. The caller has to
/// keep the lock until its test is over.
pub(crate) fn alone() -> Lock {
    lock("alone")
}

/// Waits until it has one of `count` locks with this name.
pub(crate) fn one_of(name: &str, count: u64) -> Lock {
    let name = |number: u64| format!("{name}-{number}");
    let free = (0..count).map(|number| open(&name(number))).find(|file| file.try_lock().is_ok());
    free.map_or_else(|| lock(&name(random::number() % count)), Lock)
}

/// Takes all of these ports of 127.0.0.1 for as long as this process lives, or none. A port on which nobody listens may
/// still belong to a member that is stopped, or not started yet.
pub(crate) fn take_ports(ports: &[u16]) -> bool {
    // For each port, the id of the process that took it last.
    let Lock(table) = lock("ports");
    let offset = |port: u16| u64::from(port) * size_of::<u32>() as u64;
    let is_available = |port: &u16| {
        let mut id = [0; size_of::<u32>()];
        table.read_at(&mut id, offset(*port)).expect("the table of ports can be read");
        owner::has_gone(&u32::from_le_bytes(id).to_string()) && is_port_free(*port)
    };
    let are_available = ports.iter().all(is_available);
    for port in ports.iter().filter(|_| are_available) {
        let written = table.write_all_at(&owner::id().to_le_bytes(), offset(*port));
        written.expect("the table of ports can be written");
    }
    are_available
}

fn lock(name: &str) -> Lock {
    let file = open(name);
    file.lock().unwrap_or_else(|error| panic!("cannot lock {name}: {error}"));
    Lock(file)
}

fn open(name: &str) -> File {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("locks");
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let file = fs::create_dir_all(&dir).and_then(|()| options.open(dir.join(name)));
    file.unwrap_or_else(|error| panic!("cannot open {name} in {}: {error}", dir.display()))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::process::Command;

    use super::*;
    use crate::support::machine::MACHINE_OFFSETS;
    use crate::support::{Machine, base_ports, run_to_end};

    /// Makes a second process of the test below check what the first one holds.
    const HELD_PORT: &str = "EXCLUSION_TEST_PORT";

    #[test]
    fn there_are_ports_for_1800_machines_and_no_two_share_one() {
        let ports = base_ports().flat_map(|base| MACHINE_OFFSETS.map(|offset| base + offset));
        let machines = base_ports().count();
        assert!(machines >= 1800, "{machines}");
        assert_eq!(ports.collect::<HashSet<_>>().len(), machines * MACHINE_OFFSETS.len());
    }

    #[test]
    fn another_process_gets_neither_a_held_lock_nor_the_ports_of_a_machine() {
        if let Ok(port) = std::env::var(HELD_PORT) {
            assert!(open("sample").try_lock().is_err());
            assert!(!take_ports(&[port.parse().unwrap()]));
            assert!(base_ports().any(|port| take_ports(&[port])));
            return;
        }
        let (_lock, machine) = (lock("sample"), Machine::new());
        let mut second = Command::new(std::env::current_exe().unwrap());
        second.arg("another_process_gets_neither");
        second.env(HELD_PORT, machine.port.to_string());
        let ended = run_to_end(&mut second).unwrap();
        assert!(ended.code == Some(0) && ended.stdout.contains("1 passed"), "{ended:?}");
    }
}
