//! Servers at their limits: little memory, a full disk, and very many jobs or clients.

pub(crate) mod full_disk;
pub(crate) mod memory;
pub(crate) mod scale;
pub(crate) mod shortages;
pub(crate) mod stalls;
