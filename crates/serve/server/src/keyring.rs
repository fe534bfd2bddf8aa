//! The interface to a member's CA and shared secret, for replacing them while it runs.

use std::fmt;
use std::sync::Arc;

use super::options::Enrolment;
use beanpole_protocol::admin::NewKeys;

/// Stores a member's keys, and puts new ones into effect.
pub trait Keyring: fmt::Debug + Send + Sync {
    /// The keys as of the last step. Does not block.
    fn state(&self) -> KeyringState;

    /// Records `keys` durably, and takes their step. Repeating it, or an earlier step, changes nothing. Blocks.
    ///
    /// # Errors
    ///
    /// A text for people: the keys do not succeed this member's, or a file cannot be written.
    fn take(&self, keys: NewKeys) -> Result<(), String>;
}

/// The keys of a member at one moment.
#[derive(Clone, Debug)]
pub struct KeyringState {
    /// The keys that stay valid until a rotation has finished.
    pub installed: Arc<Enrolment>,
    /// The keys with which it issues certificates.
    pub issuing: Arc<Enrolment>,
    /// The unfinished rotation.
    pub pending: Option<NewKeys>,
    /// Why its step could not be completed.
    pub failure: Option<String>,
}

impl KeyringState {
    /// The state of a member without a rotation.
    pub fn new(keys: Arc<Enrolment>) -> Self {
        Self { installed: Arc::clone(&keys), issuing: keys, pending: None, failure: None }
    }
}
