//! Waits for signals.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Several signals with the same meaning.
pub(crate) struct Signals(Vec<Signal>);

impl Signals {
    /// Handles these signals from now on. Needs a tokio runtime.
    pub(crate) fn new(kinds: &[SignalKind]) -> io::Result<Self> {
        kinds.iter().map(|kind| signal(*kind)).collect::<io::Result<_>>().map(Self)
    }

    /// Completes with the next of them. Cancel-safe.
    pub(crate) async fn next(&mut self) {
        poll_fn(|context| match self.0.iter_mut().any(|it| it.poll_recv(context).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }
}

/// Handles SIGTERM and SIGINT from now on.
pub(crate) fn stop_signals() -> io::Result<Signals> {
    // The handler stays, so that a reload does not end a process that is still waiting for its cluster.
    Signals::new(&[SignalKind::hangup()])?;
    Signals::new(&[SignalKind::terminate(), SignalKind::interrupt()])
}
