//! Idempotency keys: a repeated put with the same key does not create a second job.
//!
//! The queue stores the job id for each of the last [`KEYS_MAX`] keys, for [`KEY_WINDOW`] of
//! logical time, even after the job is deleted. Later puts with keys remove expired ones, so no
//! timer is needed.
//!
//! The state has only hashes of the key and the body, which the member that sends the op computes.
//! A put is a repeat only if its body and tube match too. Tubes are compared by name, because a
//! tube that is dropped and created again has a new id.
//!
//! A put that has waited at an absent member may have been repeated at another. If its key is unknown, it is refused
//! unless all keys since then are still known.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::Reply;

use super::commands::NewJob;
use crate::ids::SessionId;
use crate::log::PutKey;
use crate::state::digest;
use crate::state::work::Work;
use crate::state::{KeyHash, PersistedKey, Queue};

/// The most idempotency keys that are stored.
pub const KEYS_MAX: usize = 1 << 15;

/// The estimated memory of one key in both indexes, in bytes. See `read::tables`.
pub(crate) const KEY_BYTES: u64 = 240;

/// The estimated memory of [`KEYS_MAX`] keys, in bytes.
pub const KEYS_BYTES_MAX: u64 = KEYS_MAX as u64 * KEY_BYTES;

/// How long a key is valid, in logical time.
pub const KEY_WINDOW: Duration = Duration::from_mins(10);

/// The most expired keys that one put removes. It adds one key, so this must be more than one for
/// the table to shrink.
const FORGOTTEN_AT_ONCE: usize = 2;

impl Queue {
    /// The sequence number of the next key, for [`PutKey::since`].
    pub fn next_key(&self) -> u64 {
        self.next.key
    }

    /// Applies a put with a key: creates a job, or returns the id of the one that the key created
    /// before.
    pub(super) fn put_once(
        &mut self,
        id: SessionId,
        new: &NewJob<'_>,
        key: &PutKey,
        work: &mut Work,
    ) -> Reply {
        self.forget_old_keys();
        let tube =
            digest::of_text(self.tube(self.session(id).persisted.used).persisted.name.as_str());
        let hash = KeyHash(key.key);
        if let Some(known) = self.keys.get(&hash).copied() {
            if known.until > self.clock && !planted::is(Bug::KeysForgotten) {
                self.mark_producer(id);
                let is_same = (known.body, known.tube) == (key.body, tube);
                return if is_same { Reply::Inserted(known.job.0) } else { Reply::KeyInUse };
            }
            self.forget_key(hash, known.sequence);
        }
        if key.since.is_some_and(|since| self.has_forgotten_key_since(since)) {
            return Reply::OutOfMemory;
        }
        if self.keys.len() >= KEYS_MAX
            && let Some((&sequence, &oldest)) = self.key_order.first_key_value()
        {
            self.forget_key(oldest, sequence);
        }
        let Some(job) = self.put_job(id, new, work) else { return Reply::OutOfMemory };
        let sequence = self.next.key;
        self.next.key += 1;
        let until = self.clock.after(KEY_WINDOW);
        let persisted = PersistedKey { sequence, job, body: key.body, tube, until };
        assert!(self.keys.insert(hash, persisted), "a key that is known makes no job");
        self.key_order.insert(sequence, hash);
        Reply::Inserted(job.0)
    }

    /// Whether the key with this sequence number is forgotten or too old. No later key is so before it.
    fn has_forgotten_key_since(&self, sequence: u64) -> bool {
        let first = self.key_order.get(&sequence).and_then(|hash| self.keys.get(hash));
        sequence < self.next.key && first.is_none_or(|key| key.until <= self.clock)
    }

    fn forget_old_keys(&mut self) {
        for _ in 0..FORGOTTEN_AT_ONCE {
            let Some((&sequence, &hash)) = self.key_order.first_key_value() else { return };
            let persisted = self.keys.get(&hash).expect("a key in the order is known");
            if persisted.until > self.clock {
                return;
            }
            self.forget_key(hash, sequence);
        }
    }

    fn forget_key(&mut self, hash: KeyHash, sequence: u64) {
        self.keys.remove(&hash);
        self.key_order.remove(&sequence);
    }
}
