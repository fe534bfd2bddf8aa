//! Checkpoints: `writing` one, and how to `restore` the state from it. `snapshot` sends one to another
//! member and receives one, and `listed` keeps the run files that they need. A `lean` one needs none.

mod lean;
pub(crate) mod listed;
pub(crate) mod restore;
pub mod snapshot;
pub(crate) mod writing;
