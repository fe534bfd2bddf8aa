//! The state of each direction between two machines: its latency, and which packets it drops.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use beanpole_link::Purpose;
use parking_lot::Mutex;

use super::machine::{MACHINES, OUTSIDE};
use super::random::within;

/// One direction between two machines.
#[derive(Clone, Copy, Debug)]
pub struct Way {
    /// Packets are dropped.
    pub is_cut: bool,
    /// Packets are dropped, and [`heal`] does not end that.
    pub is_unplugged: bool,
    /// Packets are answered with a reset, as by a firewall.
    pub is_refusing: bool,
    /// The least and the most milliseconds that a packet takes.
    pub millis: (u64, u64),
    pub losses: Losses,
}

/// The packets that a way drops although it is not cut.
#[derive(Clone, Copy, Debug)]
pub struct Losses {
    /// All of the links with this purpose that are dialled in this direction.
    pub kind: Option<Purpose>,
    /// Those that open a connection.
    pub openings: bool,
    /// Those that are longer than this.
    pub bytes_max: usize,
    /// This share of all others, at random.
    pub percent: u64,
}

impl Losses {
    pub const NONE: Self = Self { kind: None, openings: false, bytes_max: usize::MAX, percent: 0 };

    pub(super) fn drops_at_random(self) -> bool {
        self.percent > 0 && within(0..100) < self.percent
    }
}

impl Way {
    const DIRECT: Self = Self {
        is_cut: false,
        is_unplugged: false,
        is_refusing: false,
        millis: (0, 0),
        losses: Losses::NONE,
    };

    pub(super) fn latency(self) -> u64 {
        let (least, most) = self.millis;
        if least == most { least } else { within(least..most + 1) }
    }
}

static WAYS: Mutex<[[Way; MACHINES]; MACHINES]> = Mutex::new([[Way::DIRECT; MACHINES]; MACHINES]);
static IS_OFF: [AtomicBool; MACHINES] = [const { AtomicBool::new(false) }; MACHINES];

pub(super) fn way(from: usize, to: usize) -> Way {
    let way = WAYS.lock()[from][to];
    Way { is_cut: way.is_cut || way.is_unplugged || IS_OFF[to].load(Relaxed), ..way }
}

/// Changes the ways for which `is_meant(from, to)` holds. Those of [`OUTSIDE`] never change.
pub fn change(is_meant: impl Fn(usize, usize) -> bool, change: impl Fn(&mut Way)) {
    for (from, ways) in WAYS.lock().iter_mut().enumerate().take(OUTSIDE) {
        let ways = ways.iter_mut().enumerate().take(OUTSIDE);
        ways.filter(|(to, _)| is_meant(from, *to)).for_each(|(_, way)| change(way));
    }
}

/// Ends all cuts and refusals.
pub fn heal() {
    change(|_, _| true, |way| (way.is_cut, way.is_refusing) = (false, false));
}

pub(super) fn set_power(machine: usize, is_on: bool) {
    IS_OFF[machine].store(!is_on, Relaxed);
}
