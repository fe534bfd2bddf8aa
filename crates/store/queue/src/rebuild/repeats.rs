//! Detects ops and puts that occur more than once in a damaged log, but took effect only once.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;

use crate::apply::keys::KEYS_MAX;
use crate::ids::{Incarnation, LogicalTime, MemberId};
use crate::state::{KeyHash, PersistedKey, Record};

/// The op numbers and idempotency keys seen so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Repeats {
    /// For each incarnation, the last op that was certainly applied, and the later ones seen so
    /// far.
    ops: BTreeMap<(MemberId, Incarnation), (u64, RoaringTreemap)>,
    /// At most [`KEYS_MAX`], as in a queue.
    keys: BTreeMap<KeyHash, PersistedKey>,
    key_order: BTreeMap<u64, KeyHash>,
}

impl Repeats {
    /// Reads a record of the state that precedes all batches.
    pub(crate) fn look(&mut self, record: &Record) {
        match record {
            Record::Member(id, persisted) => {
                self.ops.entry((*id, persisted.incarnation)).or_default().0 = persisted.last.0;
            }
            Record::Key(hash, persisted) => self.add_key(*hash, *persisted),
            _ => {}
        }
    }

    /// Records an op. Returns false if it is a duplicate, such as one resent after a failover.
    pub(super) fn add_op(&mut self, sender: (MemberId, Incarnation), number: u64) -> bool {
        let (applied, later) = self.ops.entry(sender).or_default();
        number > *applied && later.insert(number)
    }

    /// The earlier put with this key, if the key is still valid at `now`.
    pub(crate) fn key(&self, hash: KeyHash, now: LogicalTime) -> Option<&PersistedKey> {
        self.keys.get(&hash).filter(|known| known.until > now)
    }

    pub(super) fn add_key(&mut self, hash: KeyHash, persisted: PersistedKey) {
        if let Some(earlier) = self.keys.insert(hash, persisted) {
            self.key_order.remove(&earlier.sequence);
        }
        self.key_order.insert(persisted.sequence, hash);
        if self.keys.len() > KEYS_MAX
            && let Some((_, oldest)) = self.key_order.pop_first()
        {
            self.keys.remove(&oldest);
        }
    }

    pub(super) fn key_records(&self) -> Vec<Record> {
        self.keys.iter().map(|(hash, persisted)| Record::Key(*hash, *persisted)).collect()
    }
}
