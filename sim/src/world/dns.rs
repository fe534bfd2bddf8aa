//! Name resolution. The machine with index 2 is `m2.test`.

use std::io;
use std::net::SocketAddr;

use parking_lot::Mutex;

use super::machine::{MACHINES, Machine, OUTSIDE};
use super::observer;
use super::random::within;
use super::time::sleep;

/// How lookups are answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Healthy,
    Slow,
    /// They time out.
    Down,
    Error,
    /// With an address at which nothing listens.
    Stale,
    /// With the address of the next of the first three machines.
    Swapped,
    /// They never return.
    Hung,
}

/// The mode of each machine's name.
static MODES: Mutex<[Mode; MACHINES]> = Mutex::new([Mode::Healthy; MACHINES]);

pub fn set(mode: Mode) {
    set_where(|_| true, mode);
}

/// Sets the mode for the names of the machines for which `is_meant` holds.
pub fn set_where(is_meant: impl Fn(usize) -> bool, mode: Mode) {
    (0..MACHINES).filter(|it| is_meant(*it)).for_each(|machine| MODES.lock()[machine] = mode);
}

pub fn name(machine: usize, port: u16) -> String {
    format!("m{machine}.test:{port}")
}

pub(super) async fn resolve(name: String) -> io::Result<Vec<SocketAddr>> {
    let parts = name.strip_prefix('m').and_then(|rest| rest.split_once(".test:"));
    let found = parts.and_then(|(machine, port)| Some((machine.parse().ok()?, port.parse().ok()?)));
    let mode = MODES.lock()[found.map_or(OUTSIDE, |(machine, _)| machine)];
    let millis = match mode {
        Mode::Slow => 2_000..4_000,
        Mode::Down => 5_000..5_001,
        Mode::Hung => return std::future::pending().await,
        Mode::Healthy | Mode::Error | Mode::Stale | Mode::Swapped => 0..3,
    };
    sleep(within(millis)).await;
    match (mode, found) {
        (Mode::Down | Mode::Error, _) | (_, None) => {
            observer::count("lookup failed");
            Err(io::Error::other("temporary failure in name resolution"))
        }
        (Mode::Stale, Some((_, port))) => Ok(vec![Machine::address(OUTSIDE, port)]),
        (Mode::Swapped, Some((machine, port))) => {
            Ok(vec![Machine::address((machine + 1) % 3, port)])
        }
        (_, Some((machine, port))) => Ok(vec![Machine::address(machine, port)]),
    }
}
