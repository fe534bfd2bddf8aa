//! Puts jobs all the time, and notes which were acknowledged.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::support::Client;

/// The pause before another member is tried.
const PAUSE: Duration = Duration::from_millis(20);

/// A job that a client was told of.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acknowledged {
    pub(super) id: u64,
    /// When, since 1970.
    pub(super) at: Duration,
}

/// A producer that works until this is dropped.
pub(super) struct Producer {
    acknowledged: Arc<Mutex<Vec<Acknowledged>>>,
    has_ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Producer {
    /// Puts jobs at the first of the members that answers.
    pub(super) fn start(members: Vec<SocketAddr>) -> Self {
        let (acknowledged, has_ended) = (Arc::<Mutex<Vec<_>>>::default(), Arc::default());
        let (noted, ends) = (Arc::clone(&acknowledged), Arc::clone(&has_ended));
        let thread = thread::spawn(move || {
            for member in members.iter().cycle().take_while(|_| !is_set(&ends)) {
                match Client::to(*member) {
                    Ok(client) => put_all(client, &ends, &noted),
                    Err(_) => thread::sleep(PAUSE),
                }
            }
        });
        Self { acknowledged, has_ended, thread: Some(thread) }
    }

    /// What was acknowledged so far.
    pub(super) fn acknowledged(&self) -> Vec<Acknowledged> {
        self.acknowledged.lock().expect("nobody panics").clone()
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Relaxed);
        let ended = self.thread.take().expect("it is taken once").join();
        assert!(ended.is_ok() || thread::panicking(), "the producer has panicked");
    }
}

/// Puts jobs until the server answers something else, or nothing.
fn put_all(mut client: Client, ends: &AtomicBool, noted: &Mutex<Vec<Acknowledged>>) {
    while !is_set(ends) {
        let Ok(reply) = client.put("0 0 60", b"acknowledged") else { return };
        let Some(id) = reply.strip_prefix("INSERTED ") else { return };
        let id = id.parse().expect("the id is a number");
        noted.lock().expect("nobody panics").push(Acknowledged { id, at: wall_time() });
    }
}

fn is_set(flag: &AtomicBool) -> bool {
    flag.load(Ordering::Relaxed)
}

/// Time since 1970.
#[expect(clippy::disallowed_methods, reason = "the program under test names wall times")]
pub(super) fn wall_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later than 1970")
}
