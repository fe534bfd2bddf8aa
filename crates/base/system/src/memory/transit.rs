//! Limits the memory for what is on its way to or from clients, by the memory that is really available.
//!
//! A server and an agent follow the same rule. Each connection has a [`Claim`], and needs memory of two kinds:
//!
//! - What it can do without, such as the replies to pipelined commands, is *optional*. It gets none of that while
//!   memory is short, and then has one command under way at a time.
//! - For the one body without which it cannot go on, it waits for its *turn*. Turns are given in order of arrival, as
//!   long as the limit is not reached. Optional memory never delays them, and a client that delays them for [`STALL_MAX`]
//!   is disconnected, so every connection makes progress.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::allowance::READING_INTERVAL;
use super::scarcity::Probe;
use crate::offload;

/// How long a client that has no job may neither read its reply nor send its body while others wait for that memory.
pub const STALL_MAX: Duration = Duration::from_secs(5);

/// The lowest limit, bytes. It is more than the share for connections in the smallest budget.
const FLOOR_BYTES: u64 = 8 << 20;

/// The limit is this part of what would be available without the bodies in transit: a third. Optional memory and jobs
/// can grow at the same time.
const AVAILABLE_PART: u64 = 3;

/// Optional memory may take this part of the limit in addition: half.
const OPTIONAL_PART: u64 = 2;

/// The memory of all connections of a process.
pub struct Transit {
    /// Without one, there is no limit.
    probe: Option<Probe>,
    /// What must stay available for the rest of the process, bytes.
    reserved: u64,
    /// The memory beyond which connections are refused instead of made to wait, bytes.
    share: u64,
    limit: AtomicU64,
    optional: AtomicU64,
    turns: Mutex<Turns>,
    /// Notified when so much memory is asked for that the limit could matter.
    demand: Notify,
}

#[derive(Default)]
struct Turns {
    /// The turns that were given, and the replies that clients have not taken yet, bytes.
    bytes: u64,
    /// The claims that wait, by their numbers, with the bytes that they need.
    line: BTreeMap<u64, (u64, Waker)>,
    last_number: u64,
}

/// The memory of one connection. Dropping it frees all.
#[derive(Debug)]
pub struct Claim {
    transit: Arc<Transit>,
    unsent: u64,
    optional: u64,
    /// The number and the bytes of its turn, which has come unless that number is in the line.
    turn: Option<(u64, u64)>,
}

impl Transit {
    /// Follows what `probe` reports, and leaves `reserved` bytes of that. It blocks briefly.
    pub fn new(probe: Option<Probe>, reserved: u64) -> Arc<Self> {
        Self::with_share(probe, reserved, u64::MAX)
    }

    /// Like [`Self::new`], for connections that also have a fixed `share`, bytes.
    pub(super) fn with_share(probe: Option<Probe>, reserved: u64, share: u64) -> Arc<Self> {
        let transit = Self {
            probe,
            reserved,
            share,
            limit: AtomicU64::new(u64::MAX),
            optional: AtomicU64::new(0),
            turns: Mutex::default(),
            demand: Notify::new(),
        };
        transit.read();
        Arc::new(transit)
    }

    /// Keeps the limit up to date. A process with little traffic reads nothing. Never completes.
    pub async fn follow(self: &Arc<Self>) -> ! {
        loop {
            self.demand.notified().await;
            let transit = Arc::clone(self);
            // The kernel can take long to add up the statistics of a large control group.
            offload::blocking(move || transit.read()).await;
            tokio::time::sleep(READING_INTERVAL).await;
        }
    }

    /// A claim without memory.
    pub fn claim(self: &Arc<Self>) -> Claim {
        Claim { transit: Arc::clone(self), unsent: 0, optional: 0, turn: None }
    }

    /// Whether a buffer of this size is within the limit.
    pub fn fits(&self, bytes: u64) -> bool {
        if bytes > FLOOR_BYTES / 2 {
            self.demand.notify_one();
        }
        bytes <= self.limit.load(Ordering::Relaxed)
    }

    /// Whether a connection may take so much more optional memory, bytes.
    pub fn can_spare(&self, bytes: u64) -> bool {
        self.fits((self.optional.load(Ordering::Relaxed) + bytes) * OPTIONAL_PART)
            && self.fits(self.turns.lock().bytes + 1)
    }

    /// Whether bodies that had no turn have taken as much again as the limit. The turns themselves exceed it by at most
    /// `turn_bytes_max`.
    pub fn is_overrun(&self, turn_bytes_max: u64) -> bool {
        !self.fits(self.turns.lock().bytes.saturating_sub(turn_bytes_max) / 2)
    }

    /// Whether a connection waits for its turn.
    pub fn has_line(&self) -> bool {
        !self.turns.lock().line.is_empty()
    }

    /// The memory of all claims, bytes.
    pub fn used(&self) -> u64 {
        self.optional.load(Ordering::Relaxed) + self.turns.lock().bytes
    }

    fn read(&self) {
        // A reading can fail for lack of file descriptors, which does not mean that memory has become free.
        let available = self.probe.as_ref().and_then(|probe| probe());
        self.change(|turns| {
            if let Some(available) = available {
                let free = available.saturating_add(turns.bytes).saturating_sub(self.reserved);
                // If clients have to wait at all, they do so early enough for none to be refused.
                let is_scarce = free / AVAILABLE_PART < self.share;
                let usable = if is_scarce { free.min(self.share) } else { free };
                self.limit.store((usable / AVAILABLE_PART).max(FLOOR_BYTES), Ordering::Relaxed);
            }
        });
    }

    /// Makes a change, and gives the turns that are due. The last one may exceed the limit, so that a body of any size
    /// gets one.
    fn change(&self, change: impl FnOnce(&mut Turns)) {
        let mut turns = self.turns.lock();
        change(&mut turns);
        while self.fits(turns.bytes + 1)
            && let Some((_, (bytes, waker))) = turns.line.pop_first()
        {
            turns.bytes += bytes;
            waker.wake();
        }
    }
}

impl fmt::Debug for Transit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Transit").field("limit", &self.limit).finish_non_exhaustive()
    }
}

impl Claim {
    /// The memory of which this is a part.
    pub fn transit(&self) -> &Transit {
        &self.transit
    }

    /// Whether it has a turn. If not, it asks for one with `bytes`, and `waker` is woken when that has come. A turn
    /// lasts until [`Self::end_turn`].
    pub fn take_turn(&mut self, bytes: u64, waker: impl FnOnce() -> Waker) -> bool {
        let mut turns = self.transit.turns.lock();
        if let Some((number, _)) = self.turn {
            return !turns.line.contains_key(&number);
        }
        turns.last_number += 1;
        let number = turns.last_number;
        self.turn = Some((number, bytes));
        let is_due = turns.line.is_empty() && self.transit.fits(turns.bytes + 1);
        match is_due {
            true => turns.bytes += bytes,
            false => drop(turns.line.insert(number, (bytes, waker()))),
        }
        is_due
    }

    /// Whether it has a turn, or waits for one.
    pub fn has_asked(&self) -> bool {
        self.turn.is_some()
    }

    /// Ends its turn, or its wait for one.
    pub fn end_turn(&mut self) {
        let Some((number, bytes)) = self.turn.take() else { return };
        self.transit.change(|turns| {
            if turns.line.remove(&number).is_none() {
                turns.bytes -= bytes;
            }
        });
    }

    /// Sets the memory of the replies that its client has not taken yet, bytes. They delay the turns of all.
    pub fn set_unsent(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.unsent, bytes);
        if before != bytes {
            self.transit.change(|turns| turns.bytes = turns.bytes + bytes - before);
        }
    }

    /// Sets its optional memory, bytes.
    pub fn set_optional(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.optional, bytes);
        self.transit.optional.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.set_optional(0);
        self.set_unsent(0);
        self.end_turn();
    }
}

#[cfg(test)]
mod tests;
