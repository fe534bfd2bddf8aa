//! Name resolution. The machine with index 2 is `m2.test`.

use std::io;
use std::net::SocketAddr;

use parking_lot::Mutex;

use super::machine::{Machine, OUTSIDE};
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
}

static MODE: Mutex<Mode> = Mutex::new(Mode::Healthy);

pub fn set(mode: Mode) {
    *MODE.lock() = mode;
}

pub fn name(machine: usize, port: u16) -> String {
    format!("m{machine}.test:{port}")
}

pub(super) async fn resolve(name: String) -> io::Result<Vec<SocketAddr>> {
    let mode = *MODE.lock();
    let millis = match mode {
        Mode::Slow => 2_000..4_000,
        Mode::Down => 5_000..5_001,
        Mode::Healthy | Mode::Error | Mode::Stale => 0..3,
    };
    sleep(within(millis)).await;
    let parts = name.strip_prefix('m').and_then(|rest| rest.split_once(".test:"));
    let found = parts.and_then(|(machine, port)| Some((machine.parse().ok()?, port.parse().ok()?)));
    match (mode, found) {
        (Mode::Down | Mode::Error, _) | (_, None) => {
            observer::count("lookup failed");
            Err(io::Error::other("temporary failure in name resolution"))
        }
        (Mode::Stale, Some((_, port))) => Ok(vec![Machine::address(OUTSIDE, port)]),
        (_, Some((machine, port))) => Ok(vec![Machine::address(machine, port)]),
    }
}
