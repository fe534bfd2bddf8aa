//! Produces the checkpoint records of a new queue, which inherits jobs but no members or sessions.
//!
//! The source is a backup (`backup`), an import (`founding`) or a damaged data directory (`remains`).

pub(crate) mod backup;
pub(crate) mod founding;
pub(crate) mod remains;
mod repeats;
