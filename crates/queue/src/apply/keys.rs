//! Puts that a client may send again: the second one with a key makes no second job.
//!
//! A key is remembered with the job that the put made, also after the job is gone: the last
//! [`KEYS_MAX`] keys, each for [`KEY_WINDOW`] of logical time. Older ones are forgotten at the next
//! puts with a key, which needs no timer.
//!
//! The state has only hashes of the key and of the body; the server that sends the op makes them. A put
//! comes again only if body and tube are the same. The tube is compared by name, since it may have
//! ended and begun anew.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::Reply;

use super::commands::NewJob;
use crate::ids::SessionId;
use crate::log::PutKey;
use crate::state::digest;
use crate::state::work::Work;
use crate::state::{KeyHash, PersistedKey, Queue};

/// How many keys are remembered.
pub const KEYS_MAX: usize = 1 << 15;

/// The memory that one key takes up in both orders, bytes. It is an estimate, as those in `tables`.
pub(crate) const KEY_BYTES: u64 = 240;

/// The memory that all keys take up, bytes.
pub const KEYS_BYTES_MAX: u64 = KEYS_MAX as u64 * KEY_BYTES;

/// How long a key is remembered, in logical time.
pub const KEY_WINDOW: Duration = Duration::from_mins(10);

/// How many old keys a put forgets at most. More than one, so that their number falls.
const FORGOTTEN_AT_ONCE: usize = 2;

impl Queue {
    /// A put with a key: makes a job, or finds the one that was made under it.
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
