//! The registry of a member's connections, and the accounting of their memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::reads::ReadContext;
use beanpole_queue::{ConnectionNumber, Outcome, Queue};
use beanpole_raft::ReadId;
use beanpole_system::memory::{Memory, Transit};
use beanpole_system::receipts::Resets;

/// The memory of an idle connection, bytes.
pub(crate) const CONNECTION_BYTES: u64 = 2048;

/// The memory of an idle channel of a trunk, bytes.
pub(crate) const CHANNEL_BYTES: u64 = 1024;

/// A trunk with this much unsent output, bytes, is not read from, and accepts no command whose reply has a
/// body.
pub(crate) const TRUNK_OUTPUT_BYTES_MAX: usize = 1 << 20;

/// Job bodies in transit to channels may use this fraction of the connection memory: a quarter.
const BODIES_PART: u64 = 4;

/// A connection, as the apply path sees it. A trunk is registered under several numbers, one for each channel.
pub(crate) trait Client: Send + Sync {
    /// Wakes the task that serves it.
    fn wake(&self);

    /// The client's address.
    fn peer(&self) -> String;

    /// Closes the connection without another reply.
    fn cut(&self);

    /// Called just before an op of this client is applied. Answers the reads that precede the op.
    fn before_op(&self, queue: &Queue, context: &ReadContext<'_>);

    /// Handles the outcome of an op. Returns true for the first one since the last [`Self::flush`], which the caller
    /// must then call after the batch.
    fn outcome(&self, number: ConnectionNumber, outcome: Outcome) -> bool;

    /// Answers an early op that the leader has sequenced. Returns the same as [`Self::outcome`].
    fn sequenced(&self, number: ConnectionNumber) -> bool;

    /// Answers the reads that waited for the read index request `ask`. Returns the same as [`Self::outcome`].
    fn answer_reads(&self, queue: &Queue, context: &ReadContext<'_>, ask: ReadId) -> bool;

    /// Writes the replies, and wakes the task if the socket does not accept them all.
    fn flush(&self);

    /// Called periodically while its worker holds overdue jobs, and once more afterwards.
    fn check_host(&self, _holds_overdue: bool) {}
}

/// All connections, and the channels of those that are trunks.
pub(crate) struct Clients {
    memory: Arc<Memory>,
    /// The longest reply, bytes.
    reply_bytes: u64,
    by_number: Mutex<BTreeMap<ConnectionNumber, Arc<dyn Client>>>,
    /// Clients with replies to send after the batch that is being applied.
    touched: Mutex<Vec<Arc<dyn Client>>>,
    next: AtomicU64,
    /// How many of the numbers belong to channels of trunks.
    channels: AtomicU64,
    /// How many replies with bodies all channels still expect.
    bodies: AtomicU64,
    /// The lack of memory for more connections has been logged.
    is_crowd_logged: AtomicBool,
    emptied: Notify,
    /// The jobs after whose replies connections were reset.
    pub(crate) resets: Resets,
}

impl Clients {
    /// An empty registry. Replies have at most `reply_bytes`.
    pub(crate) fn new(memory: Arc<Memory>, reply_bytes: u64) -> Self {
        Self {
            memory,
            reply_bytes,
            by_number: Mutex::default(),
            touched: Mutex::default(),
            next: AtomicU64::new(1),
            channels: AtomicU64::new(0),
            bodies: AtomicU64::new(0),
            is_crowd_logged: AtomicBool::new(false),
            emptied: Notify::new(),
            resets: Resets::default(),
        }
    }

    /// Adds a connection under its number.
    pub(crate) fn add(&self, number: ConnectionNumber, client: Arc<dyn Client>) {
        self.by_number.lock().insert(number, client);
    }

    /// Removes a connection.
    pub(crate) fn remove(&self, number: ConnectionNumber) {
        let mut clients = self.by_number.lock();
        clients.remove(&number);
        if clients.is_empty() {
            self.emptied.notify_waiters();
        }
    }

    /// A connection number that is unique in this incarnation.
    pub(crate) fn next_number(&self) -> ConnectionNumber {
        ConnectionNumber(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Adds a channel of a trunk. Returns its number.
    pub(crate) fn add_channel(&self, trunk: &Arc<dyn Client>) -> ConnectionNumber {
        let number = self.next_number();
        self.channels.fetch_add(1, Ordering::Relaxed);
        self.by_number.lock().insert(number, Arc::clone(trunk));
        number
    }

    /// Removes a channel of a trunk.
    pub(crate) fn remove_channel(&self, number: ConnectionNumber) {
        if self.by_number.lock().remove(&number).is_some() {
            self.channels.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Whether there is memory for another channel. All channels together may use half of the connection memory, so
    /// that one client with thousands of channels cannot lock out the others.
    pub(crate) fn has_room_for_channel(&self) -> bool {
        let bytes = (self.channels.load(Ordering::Relaxed) + 1) * CHANNEL_BYTES;
        bytes <= self.memory.connections.limit / 2 && !self.is_full()
    }

    /// Whether clients should prefer this member. That ends at half of the channels that it can have, which leaves the
    /// rest for a failover.
    pub(crate) fn invites_channels(&self) -> bool {
        let bytes = self.channels.load(Ordering::Relaxed) * CHANNEL_BYTES;
        bytes <= self.memory.connections.limit / 4 && !self.is_full()
    }

    /// Changes the number of replies with bodies that a channel expects, from `before` to `bodies`.
    pub(crate) fn await_bodies(&self, before: usize, bodies: usize) {
        match bodies > before {
            true => self.bodies.fetch_add((bodies - before) as u64, Ordering::Relaxed),
            false => self.bodies.fetch_sub((before - bodies) as u64, Ordering::Relaxed),
        };
    }

    /// Whether there is memory for another body in transit to a channel. Each is assumed to have the maximum size.
    pub(crate) fn has_room_for_body(&self) -> bool {
        let bodies = self.bodies.load(Ordering::Relaxed) + 1;
        self.memory.fits_connections(bodies * self.reply_bytes, BODIES_PART) && !self.is_short()
    }

    /// A trunk with more unsent output than this, bytes, is closed. The replies that [`Self::has_room_for_body`] admits
    /// always fit; only many blocked `reserve` commands that get their jobs at once can exceed it. Two such trunks must
    /// not exhaust the connection memory, even though a buffer doubles when it grows.
    pub(crate) fn trunk_output_bytes_max(&self) -> usize {
        let part = self.memory.connections.limit / BODIES_PART;
        usize::try_from(part)
            .unwrap_or(usize::MAX)
            .saturating_add(TRUNK_OUTPUT_BYTES_MAX + TRUNK_OUTPUT_BYTES_MAX / 4)
    }

    /// Changes a connection's charge to the connection memory from `counted` to `bytes`, and updates `counted`.
    pub(crate) fn count(&self, counted: &mut u64, bytes: u64) {
        let before = std::mem::replace(counted, bytes);
        match bytes > before {
            true => self.memory.connections.add(bytes - before),
            false => self.memory.connections.remove(before - bytes),
        }
    }

    /// Whether connections have used up their share, or what is available of it. All that can wait does so.
    pub(crate) fn is_short(&self) -> bool {
        !self.memory.fits_connections(self.memory.connections.used(), 1)
    }

    /// Whether connections may read ahead without a turn. That ends at half of what is available for them.
    pub(crate) fn can_spare(&self) -> bool {
        !self.is_short() && self.memory.transit.fits(2 * self.memory.connections.used())
    }

    /// Whether connections have used up their share. What cannot wait is refused.
    pub(crate) fn is_full(&self) -> bool {
        self.memory.connections.is_over()
    }

    /// The available memory, for which connections wait.
    pub(crate) fn transit(&self) -> &Arc<Transit> {
        &self.memory.transit
    }

    /// Whether there is no memory for another connection.
    pub(crate) fn is_crowded(&self) -> bool {
        let clients = self.by_number.lock().len() as u64;
        let count = clients.saturating_sub(self.channels.load(Ordering::Relaxed));
        let is_crowded = (count + 1) * CONNECTION_BYTES > self.memory.connections.limit;
        let was_crowded = self.is_crowd_logged.swap(is_crowded, Ordering::Relaxed);
        if is_crowded && !was_crowded {
            tracing::warn!(
                count,
                "no memory for more connections: new ones are closed. Raise --memory"
            );
        }
        is_crowded
    }

    /// The client that has this number.
    pub(crate) fn find(&self, number: ConnectionNumber) -> Option<Arc<dyn Client>> {
        self.by_number.lock().get(&number).cloned()
    }

    /// The numbers for which `is_wanted` returns true.
    pub(super) fn select(
        &self,
        is_wanted: impl FnMut(&ConnectionNumber) -> bool,
    ) -> BTreeSet<ConnectionNumber> {
        self.by_number.lock().keys().copied().filter(is_wanted).collect()
    }

    /// Schedules a client to be flushed after the batch that is being applied.
    pub(super) fn touch(&self, client: Arc<dyn Client>) {
        self.touched.lock().push(client);
    }

    /// Flushes the clients with new replies.
    pub(super) fn flush(&self) {
        let touched = std::mem::take(&mut *self.touched.lock());
        touched.iter().for_each(|client| client.flush());
    }

    /// Wakes the tasks of all connections.
    pub(crate) fn wake(&self) {
        self.by_number.lock().values().for_each(|client| client.wake());
    }

    /// Closes all connections without another reply.
    pub(crate) fn cut(&self) {
        {
            let clients = self.by_number.lock();
            tracing::debug!(clients = clients.len(), "all clients are closed");
            clients.values().for_each(|client| client.cut());
        }
        self.touched.lock().clear();
    }

    /// Wakes the tasks of all connections, and completes when there is none left.
    pub(super) async fn emptied(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self.by_number.lock().is_empty() {
                return;
            }
            self.wake();
            emptied.await;
        }
    }
}
