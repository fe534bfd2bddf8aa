//! The state of a client: its members, the connections to them, and the sessions that these carry.
//!
//! Locks: that of a session may be held when one of a connection is taken, never the other way round.
//! That of the members is taken alone.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
use std::time::Duration;

use beanpole_protocol::trunk::{ChannelNumber, ClusterView, Offer};
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use super::core::SessionCore;
use super::error::End;
use super::options::Options;
use super::order::{Order, Unconfirmed};
use super::reports::Reports;
use super::reservation::Reservation;
use super::security::Security;
use super::thaws::Thaws;
use crate::Stream;

/// The members of a cluster, as a client sees them.
#[derive(Debug, Default)]
pub(super) struct Members {
    /// By place. A place whose member has left is empty, and is used again.
    pub(super) addresses: watch::Sender<Vec<String>>,
    /// What the members have last said about each other. It has no members until one is connected.
    pub(super) view: watch::Sender<ClusterView>,
    /// See [`Client::fleet_size`](crate::Client::fleet_size).
    pub(super) fleet_size: AtomicU32,
    pub(super) options: Options,
    /// A change ends all connections.
    pub(super) security: watch::Sender<Security>,
    pub(super) roster: Mutex<Roster>,
    /// The largest body that the member accepts which was connected last, bytes; 0 before the first.
    pub(super) job_size_max: AtomicU32,
    /// What the sessions of a proxy have done, and members have not confirmed.
    pub(super) order: Arc<Order>,
    /// How many connections have been made.
    pub(super) connections: AtomicU64,
    /// How many connections have ended.
    pub(super) losses: AtomicU64,
    /// How many connection attempts have failed.
    pub(super) dial_failures: AtomicU64,
    /// See [`Client::cut_off_by_tls`](crate::Client::cut_off_by_tls).
    pub(super) cut_off_by_tls: Notify,
    pub(super) outage: Arc<Outage>,
    pub(super) thaws: Thaws,
    /// Only a proxy makes reports.
    pub(super) reports: Option<Mutex<Reports>>,
}

/// Whether a client is served, and when its proxy gives up waiting.
#[derive(Debug, Default)]
pub(super) struct Outage {
    pub(super) fail_after: Option<Duration>,
    /// See [`Client::share`](crate::Client::share).
    pub(super) is_shared: AtomicBool,
    pub(super) service: watch::Sender<Service>,
}

/// Whether any member answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    Served,
    /// None has since this boot time.
    LostAt(Duration),
    /// None has for too long. Silent connections are closed, so that every session is detached.
    Failing,
}

/// The connections, and the sessions that have none.
#[derive(Debug, Default)]
pub(super) struct Roster {
    /// At most one for each member.
    pub(super) trunks: Vec<Arc<Trunk>>,
    /// Sessions that no connection carries, those that have waited longest first.
    pub(super) detached: VecDeque<Detached>,
    /// The members that rejected the token, and have since done nothing but close connections.
    pub(super) denying: BTreeSet<usize>,
    pub(super) is_shut: bool,
}

/// A session that no member carries.
#[derive(Debug)]
pub(super) struct Detached {
    pub(super) session: Arc<SharedSession>,
    /// The boot time at which its patience began to run. `None` while it may wait without a limit.
    pub(super) waits_since: Option<Duration>,
}

/// A connection that carries sessions.
#[derive(Debug)]
pub(super) struct Trunk {
    /// The member's place in the list of addresses.
    pub(super) member: usize,
    /// The member's id in its cluster.
    pub(super) id: u64,
    /// The id of that cluster.
    pub(super) cluster: u128,
    /// Unique among the client's connections.
    pub(super) serial: u64,
    /// The member's last offer.
    pub(super) offer: Mutex<Arc<Offer>>,
    /// How many trunks the member has.
    pub(super) crowd: AtomicU32,
    /// The unreached members that this one was last told of.
    pub(super) reported: Mutex<Vec<u64>>,
    /// This member was last told that the client's certificate has expired.
    pub(super) has_reported_expiry: AtomicBool,
    pub(super) job_size_max: u32,
    pub(super) record: Record,
    pub(super) stream: Stream,
    pub(super) output: Mutex<Output>,
    /// Wakes the task that writes: there is unsent output, or sessions wait for room.
    pub(super) writer: Notify,
    /// Ends the rest between two idle pings: a session has sent a frame.
    pub(super) activity: Notify,
    pub(super) channels: Mutex<Channels>,
    /// How many sessions it carries.
    pub(super) sessions: AtomicUsize,
    /// How many of them wait for the member's answer whether it carries them.
    pub(super) asking: AtomicUsize,
    /// The number of the last ping that was answered.
    pub(super) last_pong: AtomicU64,
    /// Counts the parts of large transfers, behind which pings and their answers wait.
    pub(super) pieces: AtomicU64,
    /// The member does not answer in time.
    pub(super) is_silent: AtomicBool,
    /// A ping is overdue, so the other connections must check their members too.
    pub(super) is_failing: AtomicBool,
    /// The member has refused a session in this round of [`Members::watch`].
    pub(super) is_refusing: AtomicBool,
    /// For how many rounds it has been connected.
    pub(super) rounds: AtomicU32,
}

/// What the earlier connections to a member have shown.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    /// How long connecting has taken.
    pub(super) round_trip: Duration,
    /// Until this boot time, other members are preferred, because the last connection has fallen silent.
    pub(super) shunned_until: Duration,
}

/// What a connection has still to send.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) buffer: BytesMut,
    /// The buffer holds only frames that can wait for the next other one.
    pub(super) is_lazy: bool,
    /// Sessions that wait for room to send more.
    pub(super) waiting: Vec<Arc<SharedSession>>,
}

/// The sessions that a connection carries.
#[derive(Debug, Default)]
pub(super) struct Channels {
    pub(super) by_number: BTreeMap<ChannelNumber, Arc<SharedSession>>,
    /// A number is reused only after all others, so that a late frame does not reach another session.
    pub(super) last: u32,
    pub(super) is_closed: bool,
}

/// A session that is carried by connections.
#[derive(Debug)]
pub(super) struct SharedSession {
    pub(super) state: Mutex<SessionState>,
    pub(super) room: Arc<Semaphore>,
    pub(super) ended: Notify,
}

/// What the lock of a session guards.
#[derive(Debug)]
pub(super) struct SessionState {
    pub(super) core: SessionCore,
    pub(super) attachment: Option<Attachment>,
    /// Who waits for replies, in the order of the commands.
    pub(super) asked: VecDeque<Asked>,
    /// Who waits for the session to begin.
    pub(super) begins: Option<oneshot::Sender<Result<(), End>>>,
    /// Who waits for it to end.
    pub(super) ends: Option<oneshot::Sender<()>>,
    pub(super) end: Option<End>,
    pub(super) refusals: u32,
    /// Until this boot time, in nanoseconds, the lease of the last `open` cannot have run out. `None` if that
    /// went to a member that commits before it replies.
    pub(super) recent_until: Option<u64>,
    /// The cluster that got the last `open`, if it is known.
    pub(super) opened_in: Option<u128>,
    /// The output of the connection is full; it calls [`SharedSession::send_more`] when there is room.
    pub(super) awaits_room: bool,
    pub(super) proxy: Option<Proxy>,
}

/// What only the session of a proxy has.
#[derive(Debug)]
pub(super) struct Proxy {
    pub(super) outage: Arc<Outage>,
    pub(super) order: Arc<Order>,
    /// Its opening and its predicted changes, oldest first.
    pub(super) changes: VecDeque<Unconfirmed>,
    pub(super) end: Option<Unconfirmed>,
    pub(super) reservation: Option<Box<Reservation>>,
    /// It has had no command yet.
    pub(super) is_new: bool,
    /// The address of its user.
    pub(super) peer: Option<SocketAddr>,
}

/// Where a session is carried.
#[derive(Debug)]
pub(super) struct Attachment {
    pub(super) trunk: Arc<Trunk>,
    pub(super) channel: ChannelNumber,
    /// The boot time at which it began.
    pub(super) began_at: Duration,
    /// The member has not said yet whether it carries it.
    pub(super) is_asking: bool,
    /// The member has been told the address of the worker.
    pub(super) is_introduced: bool,
}

/// A command whose reply somebody waits for.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) reply: oneshot::Sender<Result<Bytes, End>>,
    pub(super) _room: OwnedSemaphorePermit,
}
