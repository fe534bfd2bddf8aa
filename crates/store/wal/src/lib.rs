//! The files of a data directory: the log, checkpoints and the identity.
//!
//! Knows nothing of the queue, of Raft or of an async runtime: records are bytes, and work is done
//! in plain threads. The clock ([`Now`]) and the [`Disk`](beanpole_system::disk::Disk) are passed
//! in, so that tests can simulate power failures. Start reading at [`wal`].

pub mod allocation;
pub mod background;
mod blocks;
pub mod checkpoint;
pub mod error;
pub mod flipped_bit;
pub mod founding;
pub mod head;
pub mod identity;
pub mod lock;
mod owner;
pub mod privacy;
pub mod receiving;
pub mod redundancy;
pub mod search;
pub mod short_lives;
#[cfg(test)]
mod tests;
pub mod wal;

pub use self::background::Now;
pub use self::owner::Owner;
