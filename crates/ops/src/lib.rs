//! What entries of the log contain: batches of numbered ops (`log`), the ids in them, and the level that says which
//! rules apply to them. `beanpole-queue` says what an op does.

mod early;
pub mod ids;
pub mod level;
pub mod log;
pub mod precondition;
