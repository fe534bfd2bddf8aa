//! The interface of the cluster simulation in `sim/`, which replaces sockets, clocks, threads and random numbers.
//!
//! Only a build with `--cfg beanpole_sim` can install a [`World`]. In any other, [`world`] is a constant `None`. It
//! is not a Cargo feature, so that no dependency can make secrets predictable.

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{Interest, Ready};

/// A future of any type.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A value that lives as long as its process.
pub type Static = &'static (dyn Any + Send + Sync);

/// The simulated machines. Each call is about the process whose task is running.
pub trait World: Sync {
    /// The time since the machine booted, nanoseconds.
    fn boot_nanos(&self) -> u64;
    /// The wall clock, nanoseconds since 1970.
    fn wall_nanos(&self) -> u64;
    /// Fills `bytes` from the seed.
    fn fill(&self, bytes: &mut [u8]);
    /// The resident memory of the process, bytes.
    fn resident_bytes(&self) -> u64;
    /// The process's own copy of the static at the address `key`.
    fn local(&self, key: usize, make: &dyn Fn() -> Static) -> Static;
    /// Makes `task` a part of the process: it runs only while the process does.
    fn adopt(&self, task: Boxed<()>) -> Boxed<()>;
    /// Starts the work of a thread. The result runs that work to its end, without letting time pass.
    fn start_worker(&self, work: Boxed<()>) -> Box<dyn FnOnce() + Send + Sync>;
    /// Lets the workers of the process make progress, while its main thread waits for them.
    fn run_workers(&self);
    /// Whether a worker is run by a thread that waits for it, so that it must not wait for time to pass.
    fn is_hurried(&self) -> bool;
    /// Takes as long as the disk needs for an fsync.
    fn disk_time(&self) -> Boxed<()>;
    /// Connects to `address`.
    fn connect(&self, address: SocketAddr) -> Boxed<io::Result<Box<dyn Connection>>>;
    /// Binds `address`. The port does not listen yet.
    fn bind(&self, address: &str) -> io::Result<Arc<dyn Port>>;
    /// Looks up `HOST:PORT`.
    fn resolve(&self, name: &str) -> Boxed<io::Result<Vec<SocketAddr>>>;
    /// Ends the process.
    fn abort(&self) -> !;
    /// Receives an [`Event`].
    fn observe(&self, event: Event);
}

/// One end of a simulated TCP connection, with the calls of [`Socket`](crate::net::Socket). Dropping it closes it.
#[expect(missing_docs, reason = "each method is the socket's of that name")]
pub trait Connection: Debug + Send + Sync {
    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize>;
    fn try_peek(&self) -> io::Result<Option<u8>>;
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize>;
    fn poll_ready(&self, context: &mut Context<'_>, interest: Interest) -> Poll<io::Result<Ready>>;
    fn shutdown(&self, how: Shutdown);
    fn limit_silence(&self, limit: Duration);
    fn local_address(&self) -> SocketAddr;
    fn peer_address(&self) -> SocketAddr;
}

/// A bound port. Dropping it frees the address.
pub trait Port: Debug + Send + Sync {
    /// Its address.
    fn address(&self) -> SocketAddr;
    /// Begins to accept connections, or to refuse them.
    fn set_listening(&self, is_listening: bool);
    /// Takes the next connection.
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Box<dyn Connection>>;
}

/// What the simulation checks or counts, and cannot see from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// An entry was applied.
    Applied {
        /// Its index.
        index: u64,
        /// The running digest after it.
        digest: u64,
    },
    /// A vote, as term and candidate, is durable.
    Voted(u64, u64),
    /// A start has found this vote.
    FoundVote(u64, u64),
    /// A rare path was taken. The simulation fails if a batch of seeds never takes one that it lists.
    Reached(&'static str),
}

#[cfg(beanpole_sim)]
thread_local! {
    static WORLD: std::cell::Cell<Option<&'static dyn World>> = const { std::cell::Cell::new(None) };
}

/// Replaces the machine for the calling thread. Other threads keep the real one.
#[cfg(beanpole_sim)]
pub fn install(world: &'static dyn World) {
    WORLD.set(Some(world));
}

/// The simulation, if one is installed.
#[inline(always)]
pub fn world() -> Option<&'static dyn World> {
    #[cfg(beanpole_sim)]
    return WORLD.get();
    #[cfg(not(beanpole_sim))]
    None
}

/// Reports an event to the simulation, if there is one.
#[inline(always)]
pub fn observe(event: impl FnOnce() -> Event) {
    if let Some(world) = world() {
        world.observe(event());
    }
}

/// Reports that a rare path was taken.
#[inline(always)]
pub fn reached(path: &'static str) {
    observe(|| Event::Reached(path));
}
