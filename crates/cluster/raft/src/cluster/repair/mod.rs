//! Repairs damaged checkpoints and run files with another member's.
//!
//! [`running`] is the task of a member that has found damage, and [`starting`] repairs before openraft runs. Both get
//! a copy through [`fetch`], which [`donor`] answers. `beanpole_datadir::repair` handles the files.

mod donor;
mod fetch;
pub(super) mod running;
pub(super) mod starting;
