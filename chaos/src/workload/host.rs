//! The machine that clients run on: the real one, or that of the simulation.
//!
//! Clients are futures, so that the simulation can run them all on one thread. On the real machine each has a thread,
//! every wait blocks it, and [`complete`] needs a single poll.

use std::fmt::Debug;
use std::future::ready;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use beanpole_testbed::clock::{Clock, Moment};

/// The result of a call that may wait.
pub type Wait<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// The clock and the network of clients.
pub trait Host: Debug + Send + Sync {
    /// The time since the run began.
    fn now(&self) -> Moment;
    /// Lets time pass.
    fn sleep(&self, duration: Duration) -> Wait<'_, ()>;
    /// Connects within `limit`.
    fn connect(&self, address: SocketAddr, limit: Duration) -> Wait<'_, io::Result<Box<dyn Wire>>>;
}

/// A TCP connection. Its reads and writes fail with `WouldBlock` instead of waiting.
pub trait Wire: Debug + Read + Write + Send {
    /// Waits until it can be read, or else written. Returns false if `limit` is over first.
    fn wait(&self, reads: bool, limit: Duration) -> Wait<'_, io::Result<bool>>;
    /// Ends it in both directions.
    fn close(&self);
}

/// Runs a client on the real machine.
pub(super) fn complete<T>(client: impl Future<Output = T>) -> T {
    match pin!(client).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("on the real machine, each wait blocks"),
    }
}

impl Host for Clock {
    fn now(&self) -> Moment {
        Self::now(self)
    }

    fn sleep(&self, duration: Duration) -> Wait<'_, ()> {
        thread::sleep(duration);
        Box::pin(ready(()))
    }

    fn connect(&self, address: SocketAddr, limit: Duration) -> Wait<'_, io::Result<Box<dyn Wire>>> {
        Box::pin(async move {
            let stream = TcpStream::connect_timeout(&address, limit)?;
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            Ok(Box::new(stream) as _)
        })
    }
}

impl Wire for TcpStream {
    fn wait(&self, reads: bool, limit: Duration) -> Wait<'_, io::Result<bool>> {
        Box::pin(async move {
            let flags = if reads { PollFlags::IN } else { PollFlags::OUT };
            let timeout = Timespec::try_from(limit).map_err(io::Error::other)?;
            match poll(&mut [PollFd::new(self, flags)], Some(&timeout)) {
                Ok(count) => Ok(count > 0),
                // The caller tries, and waits again.
                Err(rustix::io::Errno::INTR) => Ok(true),
                Err(error) => Err(error.into()),
            }
        })
    }

    fn close(&self) {
        // This fails if the other side has closed it already.
        drop(self.shutdown(Shutdown::Both));
    }
}
