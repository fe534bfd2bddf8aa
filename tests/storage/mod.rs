//! What survives on a disk: crashes, restarts, damaged files and backups.

#[cfg(feature = "all-tests")]
pub(crate) mod backup;
#[cfg(feature = "all-tests")]
pub(crate) mod damage;
pub(crate) mod durability;
#[cfg(feature = "all-tests")]
pub(crate) mod restart;
