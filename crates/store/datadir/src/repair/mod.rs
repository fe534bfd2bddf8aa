//! Replaces a member's checkpoints and run files with those of another member.
//!
//! These files follow from the committed log, so any member's will do, provided that the own log continues where their
//! checkpoint ends. The identity, the vote and the log are never touched: the member has promised them to others.
//!
//! `download` fills the folder `repair` (`copy`), while the member runs (`running`) or before it starts. `unopened`
//! installs the copy, always before openraft runs.

mod bodies;
mod copy;
mod download;
mod running;
mod unopened;

pub use crate::damage::{Standing, UnreadableJobs};
pub use bodies::BodyPlace;
pub use download::{CopyError, Donor, Download, Offer};
pub use unopened::Unopened;
