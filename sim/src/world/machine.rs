//! A machine: its address, its disk and its clocks, which outlast its processes.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;

use beanpole_testing::sim::SimDisk;
use parking_lot::Mutex;

use super::random::within;

/// The number of machines. The last one is [`OUTSIDE`].
pub const MACHINES: usize = 12;
/// The machine of clients and operators. It never fails, and reaches all others at once.
pub const OUTSIDE: usize = MACHINES - 1;

#[derive(Debug)]
pub struct Machine {
    pub index: usize,
    pub state: Mutex<MachineState>,
}

pub struct MachineState {
    pub disk: SimDisk,
    pub boot_id: u64,
    /// Boot time minus the time of the run, modulo 2^64.
    pub boot_offset: u64,
    pub wall_offset: i64,
    pub fsync_millis: Range<u64>,
    pub is_disk_hung: bool,
    pub resident_bytes: u64,
    /// The last durable vote, as term and candidate.
    pub vote: (u64, u64),
    /// Whether it belongs to another cluster than the one under test.
    pub is_foreign: bool,
}

impl std::fmt::Debug for MachineState {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("MachineState").finish_non_exhaustive()
    }
}

impl Machine {
    pub fn new(index: usize) -> Arc<Self> {
        let state = MachineState {
            disk: SimDisk::new(),
            boot_id: within(1..u64::MAX),
            boot_offset: within(1_000..1_000_000) * 1_000_000,
            wall_offset: 0,
            fsync_millis: 1..2,
            is_disk_hung: false,
            resident_bytes: 0,
            vote: (0, 0),
            is_foreign: false,
        };
        Arc::new(Self { index, state: Mutex::new(state) })
    }

    /// The address is a loopback address, because tokens are refused on other unencrypted connections.
    pub fn address(index: usize, port: u16) -> SocketAddr {
        (Ipv4Addr::new(127, 0, 0, index as u8 + 1), port).into()
    }

    pub fn index_of(address: SocketAddr) -> usize {
        (0..MACHINES).find(|it| Self::address(*it, address.port()) == address).unwrap_or(OUTSIDE)
    }

    pub fn disk(&self) -> SimDisk {
        self.state.lock().disk.clone()
    }
}
