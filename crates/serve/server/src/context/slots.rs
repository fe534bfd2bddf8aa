//! Limits the number of clients to the file descriptors that the process does not need itself.
//!
//! A member has to stop if it cannot open a run file or a log segment, and is cut off if it cannot connect to its
//! peers. So a client waits in the kernel's backlog until there is a slot for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use crate::settings::Settings;
use beanpole_cold::OPEN_FILES_MAX;
use beanpole_link::HANDSHAKES_MAX;
use beanpole_system::open_files;

/// Descriptors for standard streams, the runtime, signals, the listener, and files that are open briefly.
const OWN_FILES: u64 = 24;

/// Descriptors for the log, a checkpoint, the catalog, reserves, run files that are being merged, and the
/// admin socket.
const DISK_FILES: u64 = 64;

/// Descriptors for links to seven peers: five per peer in each direction, and their replacements.
const LINK_FILES: u64 = 128;

/// Descriptors for remote operators and joining hosts.
const REMOTE_FILES: u64 = 32;

/// The minimum number of slots, however low the descriptor limit is.
const SLOTS_MIN: u64 = 8;

/// With fewer slots, the server logs a warning.
const SLOTS_FEW: u64 = 1000;

/// Counts the slots for clients.
#[derive(Debug)]
pub(crate) struct Slots {
    /// Descriptors that the process needs itself.
    reserved: u64,
    taken: AtomicU64,
    freed: Notify,
    /// The lack of slots has been logged.
    is_logged: AtomicBool,
}

/// The slot of one client, which is freed when it is dropped.
#[derive(Debug)]
pub(crate) struct Slot(Arc<Slots>);

impl Slots {
    /// Keeps `reserved` descriptors for the process.
    pub(crate) fn new(reserved: u64) -> Arc<Self> {
        Arc::new(Self {
            reserved,
            taken: AtomicU64::new(0),
            freed: Notify::new(),
            is_logged: AtomicBool::new(false),
        })
    }

    /// The slots of a server with these settings. Logs a warning if they are few.
    pub(crate) fn of(settings: &Settings) -> Arc<Self> {
        let own = reserved(settings.data_dir.is_some(), settings.cluster.is_some());
        let is_remote = settings.cluster.is_some() && settings.tls.is_some();
        let slots =
            Self::new(settings.other_files + own + if is_remote { REMOTE_FILES } else { 0 });
        let room = slots.room(open_files::limit());
        if room < SLOTS_FEW {
            tracing::warn!(
                target: "beanpole",
                open_files = open_files::limit(),
                reserved = slots.reserved,
                "the open file limit allows only {room} connections: raise it (ulimit -n)"
            );
        }
        slots
    }

    /// Waits for a slot, and takes it. Cancel-safe.
    pub(crate) async fn take(self: &Arc<Self>) -> Slot {
        loop {
            // An operator can change the limit while the process runs.
            let room = self.room(open_files::limit());
            let taken = self.taken.try_update(Ordering::Relaxed, Ordering::Relaxed, |taken| {
                (taken < room).then_some(taken + 1)
            });
            if taken.is_ok() {
                return Slot(Arc::clone(self));
            }
            if !self.is_logged.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    room,
                    "cannot accept connections: out of file descriptors. Raise the open file limit \
                     (ulimit -n)"
                );
            }
            self.freed.notified().await;
        }
    }

    /// Whether all slots are taken.
    pub(crate) fn are_exhausted(&self) -> bool {
        self.taken.load(Ordering::Relaxed) >= self.room(open_files::limit())
    }

    fn room(&self, open_files_max: u64) -> u64 {
        open_files_max.saturating_sub(self.reserved).max(SLOTS_MIN)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Slots { taken, freed, is_logged, .. } = &*self.0;
        taken.fetch_sub(1, Ordering::Relaxed);
        is_logged.store(false, Ordering::Relaxed);
        freed.notify_one();
    }
}

/// The descriptors that the process needs itself. An incoming snapshot has its own run files.
fn reserved(has_disk: bool, has_cluster: bool) -> u64 {
    let runs = OPEN_FILES_MAX as u64;
    let disk = if has_disk { runs + DISK_FILES } else { 0 };
    let cluster = if has_cluster { runs + HANDSHAKES_MAX as u64 + LINK_FILES } else { 0 };
    OWN_FILES + disk + cluster
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_files_and_members_have_descriptors_of_their_own() {
        let room = |limit, disk, cluster| Slots::new(reserved(disk, cluster)).room(limit);
        assert_eq!(room(1024, false, false), 1000);
        assert!(room(1024, true, false) + (OPEN_FILES_MAX as u64) < 1000);
        assert!(room(1024, true, true) + 2 * (OPEN_FILES_MAX as u64) < 1000);
        assert_eq!(room(64, true, true), SLOTS_MIN);
    }

    #[tokio::test]
    async fn a_client_without_a_slot_gets_the_next_free_one() {
        let slots = Slots::new(u64::MAX);
        let mut taken = Vec::new();
        for _ in 0..SLOTS_MIN {
            taken.push(slots.take().await);
        }
        let mut next = std::pin::pin!(slots.take());
        assert!(futures_util::poll!(next.as_mut()).is_pending());
        taken.pop();
        assert!(futures_util::poll!(next.as_mut()).is_ready());
    }
}
