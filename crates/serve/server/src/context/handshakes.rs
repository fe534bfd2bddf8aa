//! Admits the TLS handshakes of one port at the pace that [`Crowding`] allows.
//!
//! The newest connection goes first. In a queue that is served in order, each client would get its turn just before it
//! gives up, and no handshake would be completed.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use beanpole_raft::{Crowding, Lease};
use beanpole_system::clock::since_boot;
use beanpole_tls::{FIRST_BYTE, Stream};

/// Handshakes may be this far ahead of their pace, because timers are not exact enough for shorter pauses.
const AHEAD_MAX: Duration = Duration::from_millis(2);

/// A client that leaves sooner was not locked out. By default, ours wait for a second.
const PATIENCE_MIN: Duration = Duration::from_millis(250);

/// The connections that wait for their handshake. The port's own limit of connections bounds their number.
#[derive(Debug)]
pub(crate) struct Handshakes {
    crowding: Arc<Crowding>,
    lease: Arc<Lease>,
    line: Mutex<Line>,
}

#[derive(Debug, Default)]
struct Line {
    /// By order of arrival. Each is notified when it becomes the newest again.
    waiting: BTreeMap<u64, Arc<Notify>>,
    arrivals: u64,
    /// The time since boot at which the next handshake is due.
    next_at: Duration,
}

/// A connection's place in the line, which it leaves when this is dropped.
struct Place<'a> {
    line: &'a Mutex<Line>,
    number: u64,
    is_newest: Arc<Notify>,
}

impl Handshakes {
    pub(crate) fn new(crowding: Arc<Crowding>, lease: Arc<Lease>) -> Self {
        Self { crowding, lease, line: Mutex::default() }
    }

    /// Waits until the handshake of `stream` may begin. Returns false if its client has given up. Cancel-safe.
    pub(crate) async fn admit(&self, stream: &Stream) -> bool {
        // Anything else fails without any work, and gets its error.
        if !matches!(stream.first_byte().await, Ok(Some(FIRST_BYTE))) {
            return true;
        }
        let began = since_boot();
        // The runtime learns that a new connection has ended only when it next polls its sockets.
        tokio::task::yield_now().await;
        tokio::select! {
            biased;
            // No client sends urgent data, so this completes when the input ends, although some of it is unread.
            _ = stream.ready(Interest::PRIORITY | Interest::ERROR) => {
                if since_boot().saturating_sub(began) >= PATIENCE_MIN {
                    self.crowding.note_locked_out();
                }
                false
            }
            () = self.turn() => true,
        }
    }

    /// Notes that a client was turned away for lack of capacity.
    pub(crate) fn note_locked_out(&self) {
        self.crowding.note_locked_out();
    }

    /// Waits for `slot`. Meanwhile, clients that wait in the kernel's backlog cannot be seen, and count as locked out.
    pub(crate) async fn locking_out<T>(&self, slot: impl Future<Output = T>) -> T {
        let mut slot = pin!(slot);
        loop {
            match timeout(PATIENCE_MIN, &mut slot).await {
                Ok(slot) => return slot,
                Err(_) => self.note_locked_out(),
            }
        }
    }

    fn pause(&self) -> Duration {
        self.crowding.handshake_pause(self.lease.keeps_up())
    }

    async fn turn(&self) {
        let place = Place::last_in(&self.line);
        loop {
            let wait = self.line.lock().take_turn(place.number, since_boot(), self.pause());
            match wait {
                Some(Duration::ZERO) => return,
                Some(wait) => sleep(wait).await,
                None => place.is_newest.notified().await,
            }
        }
    }
}

impl Line {
    /// How long the connection with this number has to wait; zero if it has taken its turn. `None` if a newer one waits.
    fn take_turn(&mut self, number: u64, now: Duration, pause: Duration) -> Option<Duration> {
        self.waiting.last_key_value().filter(|(newest, _)| **newest == number)?;
        let wait = self.next_at.saturating_sub(now + AHEAD_MAX);
        if wait.is_zero() {
            self.next_at = self.next_at.max(now) + pause;
        }
        Some(wait)
    }
}

impl<'a> Place<'a> {
    fn last_in(line: &'a Mutex<Line>) -> Self {
        let (mut locked, is_newest) = (line.lock(), Arc::<Notify>::default());
        locked.arrivals += 1;
        let number = locked.arrivals;
        locked.waiting.insert(number, Arc::clone(&is_newest));
        Self { line, number, is_newest }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut line = self.line.lock();
        line.waiting.remove(&self.number);
        if let Some((_, newest)) =
            line.waiting.last_key_value().filter(|(it, _)| **it < self.number)
        {
            newest.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use beanpole_system::clock::SystemClock;

    /// Those of a member that has no lease, and so admits them at its slowest pace.
    fn slowest() -> Handshakes {
        let lease = Lease::new(Arc::new(SystemClock::new(None)), Duration::from_secs(2));
        let crowding = Arc::<Crowding>::default();
        crowding.tick(100, Duration::ZERO, true);
        Handshakes::new(crowding, Arc::new(lease))
    }

    #[tokio::test]
    async fn the_newest_goes_first_and_all_get_their_turn_at_the_pace() {
        let (handshakes, order) = (slowest(), Mutex::new(Vec::new()));
        handshakes.line.lock().next_at = since_boot() + Duration::from_millis(500);
        let began = since_boot();
        join_all((0..5).map(async |number| {
            handshakes.turn().await;
            order.lock().push(number);
        }))
        .await;
        assert_eq!(*order.lock(), [4, 3, 2, 1, 0]);
        assert!(since_boot() - began >= Duration::from_millis(490) + 4 * handshakes.pause());
        assert!(handshakes.line.lock().waiting.is_empty());
    }

    /// A connection whose client has begun a handshake.
    async fn hello() -> (TcpStream, Stream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(&[FIRST_BYTE]).await.unwrap();
        (client, Stream::from(listener.accept().await.unwrap().0))
    }

    #[tokio::test]
    async fn a_client_that_has_left_gets_no_turn_although_one_is_free() {
        let (handshakes, (client, stream)) = (slowest(), hello().await);
        client.into_std().unwrap().shutdown(std::net::Shutdown::Both).unwrap();
        assert!(!handshakes.admit(&stream).await);
    }

    #[tokio::test]
    async fn a_long_wait_for_a_descriptor_restarts_the_leases() {
        let handshakes = slowest();
        handshakes.locking_out(std::future::ready(())).await;
        assert!(!handshakes.crowding.restart_leases_if_due(|| true));
        let waiting = handshakes.locking_out(std::future::pending::<()>());
        assert!(timeout(PATIENCE_MIN * 2, waiting).await.is_err());
        assert!(handshakes.crowding.restart_leases_if_due(|| true));
    }

    #[tokio::test]
    async fn a_client_that_has_waited_in_vain_restarts_the_leases() {
        let (handshakes, (client, stream)) = (slowest(), hello().await);
        handshakes.line.lock().next_at = since_boot() + Duration::from_secs(3600);
        let giving_up = async {
            while handshakes.line.lock().waiting.is_empty() {
                tokio::task::yield_now().await;
            }
            sleep(PATIENCE_MIN).await;
            assert!(!handshakes.crowding.restart_leases_if_due(|| true));
            drop(client);
        };
        assert!(!tokio::join!(handshakes.admit(&stream), giving_up).0);
        assert!(handshakes.crowding.restart_leases_if_due(|| true));
    }
}
