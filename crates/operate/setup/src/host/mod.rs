//! Changes the files of a member's host.
//!
//! Every command takes the `lock`, has `read` turn the files into one `state`, and lets the pure `plan` answer its
//! `intent` with steps or a `refusal`. Only `apply` writes. `commands` connects these, and fetches what a plan asks
//! for, such as the clusters that run nearby (`neighbors`). A new queue is written to a draft, and takes effect at one
//! commit point (`exchange`).
//!
//! `plan` decides as follows:
//!
//! | The host has | `cluster create` | `join` | `restore --address` | `cluster recover` | `member` |
//! |---|---|---|---|---|---|
//! | No queue | New keys | The cluster's keys | Restores | Fails | Forms or joins |
//! | A single server's queue | Adds keys | Needs `--fresh` | Replaces it | Replaces it | Refused |
//! | A manual setup | Refused | Refused | Refused | Replaces it | Refused |
//! | The result of the same command | Starts | Starts | Starts | Starts | Starts |
//! | Another member's queue | Starts the first member, refuses others | See the next table | Replaces it; needs `--again` if restored before | Replaces it | Starts, at the same address |
//! | A declared member's queue | The same | The same | Needs `--no-start --again` | Refused | Does what `fate` says |
//! | A running server | Continues if it is this member | Continues if it is this member | Refused | Refused | Refused |
//! | A healthy cluster nearby | Refused if that calls an empty host | Refused for a wrong id or address | Needs `--force` | Needs `--force` | Forms none |
//!
//! Members and profiles judge a cluster by one rule, `compare` in `trust.rs`, over its CAs and its generation:
//!
//! | The offered cluster is | A member's queue | A profile |
//! |---|---|---|
//! | The same | Stays, unless it is rolled back or replaced | Follows |
//! | Rotated | Is set aside, unless it takes part in that rotation | Follows |
//! | From before a rotation | Needs `--fresh` | Follows only if the members prove the newer CA |
//! | A successor | Is set aside | Follows; with a new CA, only if its declared secret is the same |
//! | Superseded | Needs `--fresh` | Follows only a new invitation, while its own cluster is gone |
//! | Unrelated | Needs `--fresh` | An agent follows only while its own cluster is gone |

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
pub use commands::Plan;
pub(crate) use commands::{check_declared, fate_of};
pub(crate) use exchange::PREVIOUS;
pub use intent::Choices;
pub use lock::HostLock;
pub(crate) use read::fate_line;
pub(crate) use state::{FATE, Mark};
