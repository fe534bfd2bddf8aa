//! Repairs damaged checkpoints and run files with another member's.
//!
//! [`running`] is the task of a member that has found damage, and [`starting`] repairs before openraft runs. Both get
//! a copy through [`fetch`], which [`donor`] answers. `beanpole_datadir::repair` handles the files.
//!
//! If only bodies are damaged, a running member needs no copy: [`bodies`] gets each of them from the same donors, and
//! [`in_place`] decides what becomes of their file.

mod bodies;
mod donor;
mod fetch;
mod in_place;
pub(super) mod running;
pub(super) mod starting;
