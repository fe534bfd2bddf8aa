//! Everything that needs a person: the problems and the advice that the status, the console and the alerts show.
//!
//! Each member examines itself: `findings` looks at the server, `health` at its disk and quorum, and `agents` at its
//! clients. `periodic` runs the checks that take too long for a request, and `trends` compares their results.
//! `beanpole_raft` only exchanges the findings. `list` merges those of all members into one list of problems,
//! `largest_tube` completes it for a caller, and `advice` judges the setup.

pub(super) mod advice;
mod agents;
pub(super) mod findings;
mod health;
mod largest_tube;
mod list;
pub(super) mod periodic;
mod trends;
