//! What entries of the log contain: batches of numbered ops (`log`), the ids in them, and the level that says which
//! rules apply to them. The rest of the crate says what an op does.

pub(crate) mod credentials;
mod early;
pub(crate) mod ids;
pub(crate) mod level;
mod limits;
pub(crate) mod log;
mod operator;
pub(crate) mod peer;
pub(crate) mod precondition;
mod put_key;
pub(crate) mod transfer;
pub(crate) mod unreceived;
pub(crate) mod work_scope;
