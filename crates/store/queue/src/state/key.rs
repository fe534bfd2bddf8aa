//! Puts that may come again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{JobId, LogicalTime};

/// The hash of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyHash(pub(crate) [u8; 32]);

/// What is remembered of a put with a key. Checkpoints have all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedKey {
    /// The order of such puts in the whole state.
    pub(crate) sequence: u64,
    pub(crate) job: JobId,
    pub(crate) body: [u8; 16],
    /// A hash of the tube's name.
    pub(crate) tube: u64,
    pub(crate) until: LogicalTime,
}

/// Keys in the order of their puts.
pub(crate) type KeyOrder = BTreeMap<u64, KeyHash>;
