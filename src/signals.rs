//! Waits for signals.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;

use tokio::signal::unix::{Signal, SignalKind, signal};

use beanpole_system::disk::read_small_file;

/// The longest status of a process, bytes.
const STATUS_BYTES_MAX: u64 = 1 << 20;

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

/// Whether the process was started with this signal ignored, as by `nohup`. A handler would undo that.
pub(crate) fn is_ignored(kind: SignalKind) -> bool {
    let Ok(status) = read_small_file("/proc/self/status".as_ref(), STATUS_BYTES_MAX) else {
        return false;
    };
    let status = String::from_utf8_lossy(&status.bytes);
    let mask = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| (mask >> (kind.as_raw_value() - 1)) & 1 == 1)
}

/// Lets the process wait for its children. If it has inherited SIGCHLD as ignored, the kernel discards their exit status.
pub(crate) fn keep_exit_statuses() {
    if is_ignored(SignalKind::child()) {
        // Any handler ends that. If there can be none, each wait reports its own error.
        drop(signal_hook::flag::register(signal_hook::consts::SIGCHLD, Arc::default()));
    }
}

/// Handles SIGTERM, SIGINT and SIGQUIT from now on. The images of PHP-FPM and nginx stop their containers with SIGQUIT.
pub(crate) fn stop_signals() -> io::Result<Signals> {
    // The handler stays, so that a reload does not end a process that is still waiting for its cluster.
    Signals::new(&[SignalKind::hangup()])?;
    Signals::new(&[SignalKind::terminate(), SignalKind::interrupt(), SignalKind::quit()])
}
