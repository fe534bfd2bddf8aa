//! The idempotency key of a connection's next put, and the hashes by which the queue recognizes a repetition.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use beanpole_protocol::PutKey;
use beanpole_system::offload::LARGE_BYTES;
use beanpole_system::task;

type BodyHash = [u8; 16];

/// A key whose put has not been accepted yet.
#[derive(Debug)]
pub(super) struct PendingKey {
    pub(super) key: PutKey,
    /// The result of another thread, once that has begun to hash a large body.
    body_hash: Option<Arc<OnceLock<BodyHash>>>,
}

impl PendingKey {
    pub(super) fn new(key: PutKey) -> Self {
        Self { key, body_hash: None }
    }

    /// Returns false if the put must be retried, because its body is large and not hashed yet. The largest body can take
    /// longer than an election timeout, so another thread hashes it, with a permit of `threads`.
    pub(super) fn prepare(&mut self, body: &Bytes, threads: &Arc<Semaphore>) -> bool {
        if body.len() < LARGE_BYTES {
            return true;
        }
        if let Some(hash) = &self.body_hash {
            return hash.get().is_some();
        }
        if let Ok(permit) = Arc::clone(threads).try_acquire_owned() {
            let (hash, body) = (Arc::clone(self.body_hash.get_or_insert_default()), body.clone());
            drop(task::blocking(move || {
                hash.get_or_init(|| hash_of(&body));
                drop(permit);
            }));
        }
        false
    }

    /// With tokens, keys are scoped by client name, so that one client cannot take the keys of another.
    pub(super) fn hashes(&self, client: Option<&str>, body: &[u8]) -> beanpole_queue::PutKey {
        let prepared = self.body_hash.as_deref().and_then(OnceLock::get).copied();
        let client = client.map(|name| format!("{name} ")).unwrap_or_default();
        beanpole_queue::PutKey {
            key: Sha256::digest(client + self.key.as_str()).into(),
            body: prepared.unwrap_or_else(|| hash_of(body)),
            since: None,
        }
    }
}

fn hash_of(body: &[u8]) -> BodyHash {
    let whole: [u8; 32] = Sha256::digest(body).into();
    *whole.first_chunk().expect("a hash is longer than its part")
}
