//! Tells whether the host of a worker is alive, which the rule `overrun` requires beyond a job's TTR.
//!
//! Members and agents share this. The proof is any packet, and keepalive probes make an idle host send one. Silence
//! must not close the connection, because that would also free the jobs that are within their TTR.
//!
//! The kernel stores in `SO_INCOMING_CPU` which processor has received the last packet, so overwriting that shows
//! whether another has arrived. `TCP_INFO` would need unsafe code. Where the option is missing, a host counts as alive.

use std::io;
use std::time::Duration;

use rustix::net::sockopt::{set_socket_incoming_cpu, socket_incoming_cpu};
use socket2::{SockRef, TcpKeepalive};

use crate::net::Socket;

/// The time between two calls of [`Liveness::is_silent`].
pub const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A host is silent after this many checks without a packet. Checks are counted instead of time, so that a pause of
/// this machine does not count as silence of the other.
const SILENT_CHECKS: u8 = 3;

/// The time between two probes. Several must be lost in a row before a host counts as silent.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);

/// The time between two probes of any other connection, and the most unanswered ones that Linux allows.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
const PROBES_MAX: u32 = 127;

/// The value of `SO_INCOMING_CPU` that no packet sets.
const NO_PACKET: u32 = u32::MAX;

/// Watches the host at the other end of one socket.
#[derive(Debug, Default)]
pub struct Liveness {
    /// The usual keepalive settings, while ours replace them.
    usual: Option<Box<TcpKeepalive>>,
    silent_checks: u8,
}

impl Liveness {
    /// Whether the host of `socket` can die without this process, so that there is something to watch.
    pub fn applies_to(socket: &Socket) -> bool {
        matches!(socket, Socket::Tcp(_)) && !socket.is_from_here()
    }

    /// Returns true if the host has not answered for 15 s. The first call begins to probe it.
    pub fn is_silent(&mut self, socket: &Socket) -> bool {
        let Some(options) = socket.options().filter(|_| Self::applies_to(socket)) else {
            return false;
        };
        let is_heard = self.is_heard(&options).unwrap_or(true);
        self.silent_checks = if is_heard { 0 } else { self.silent_checks.saturating_add(1) };
        self.silent_checks >= SILENT_CHECKS
    }

    /// Ends the probes, because the worker has no job that needs them.
    pub fn stop(&mut self, socket: &Socket) {
        if let (Some(usual), Some(options)) = (std::mem::take(self).usual, socket.options()) {
            // If the socket has failed, its connection is about to end.
            drop(
                options.set_tcp_keepalive(&usual).and_then(|()| options.set_tcp_user_timeout(None)),
            );
        }
    }

    fn is_heard(&mut self, options: &SockRef<'_>) -> io::Result<bool> {
        let is_heard = socket_incoming_cpu(&**options)? != NO_PACKET || self.usual.is_none();
        set_socket_incoming_cpu(&**options, NO_PACKET)?;
        if self.usual.is_none() {
            self.usual = Some(Box::new(begin_probing(options)?));
        }
        Ok(is_heard)
    }
}

/// Has the kernel probe an idle connection each minute, so that a NAT keeps it, and one that was forgotten ends. A silent host
/// keeps its connection about as long as with the system's settings, because its jobs have to stay until their TTR.
pub(crate) fn keep_open(socket: &Socket) -> io::Result<()> {
    let Some(options) = socket.options() else { return Ok(()) };
    let (time, interval) = (options.tcp_keepalive_time()?, options.tcp_keepalive_interval()?);
    if time <= IDLE_INTERVAL {
        return options.set_keepalive(true);
    }
    let probes =
        (time + interval * options.tcp_keepalive_retries()?).as_secs() / IDLE_INTERVAL.as_secs();
    let probes = u32::try_from(probes).unwrap_or(u32::MAX).min(PROBES_MAX);
    let each_minute = TcpKeepalive::new().with_time(IDLE_INTERVAL).with_interval(IDLE_INTERVAL);
    options.set_tcp_keepalive(&each_minute.with_retries(probes))
}

/// Returns the settings that it has replaced.
fn begin_probing(options: &SockRef<'_>) -> io::Result<TcpKeepalive> {
    let (time, interval) = (options.tcp_keepalive_time()?, options.tcp_keepalive_interval()?);
    // This replaces the limit on unanswered probes, so the connection lasts as long as with the usual probes.
    options.set_tcp_user_timeout(Some(time + interval * options.tcp_keepalive_retries()?))?;
    let probes = |time, interval| TcpKeepalive::new().with_time(time).with_interval(interval);
    options.set_tcp_keepalive(&probes(PROBE_INTERVAL, PROBE_INTERVAL))?;
    Ok(probes(time, interval))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn an_idle_connection_is_probed_each_minute_and_outlasts_two_hours_of_silence() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("the system has a port");
        let socket =
            Socket::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
        let options = socket.options().expect("it is a real socket");
        let linux = TcpKeepalive::new()
            .with_time(Duration::from_hours(2))
            .with_interval(Duration::from_secs(75));
        options.set_tcp_keepalive(&linux.with_retries(9)).expect("it is a TCP socket");
        keep_open(&socket).expect("it is a TCP socket");
        let times = [options.tcp_keepalive_time().ok(), options.tcp_keepalive_interval().ok()];
        assert_eq!(
            (times, options.tcp_keepalive_retries().ok()),
            ([Some(IDLE_INTERVAL); 2], Some(PROBES_MAX))
        );
    }
}
