//! Changes the files of a member's host.
//!
//! Every command takes the `lock`, has `read` turn the files into one `state`, and lets the pure `plan` answer its
//! `intent` with steps or a `refusal`. Only `apply` writes. `commands` connects these, and fetches what a plan asks
//! for, such as the clusters that run nearby (`neighbors`). A new queue is written to a draft, and takes effect at one
//! commit point (`exchange`).

mod apply;
mod commands;
mod exchange;
mod intent;
mod lock;
#[cfg(any(test, feature = "model"))]
pub mod model;
mod neighbors;
mod plan;
mod read;
mod refusal;
mod state;
#[cfg(test)]
mod tests;

pub use apply::{Applied, Keys};
pub use commands::{Choices, Plan};
pub(crate) use commands::{check_declared, fate_of};
pub(crate) use exchange::PREVIOUS;
pub use lock::HostLock;
pub(crate) use read::fate_line;
pub(crate) use state::{FATE, Mark};
