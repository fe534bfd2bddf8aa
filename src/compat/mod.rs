//! The argument types and functions that 0.2.0 and 0.3.0 export, at their paths of then. Frozen: programs construct
//! and match these types, so they get no new fields or variants.
//!
//! They only convert to the types of [`crate::commands`] or `beanpole_tools`. The program never imports them, which
//! `tests/fence` checks. A flag that they lack gets the `Default` of its field, or the value that `new` gives it.

#![expect(
    clippy::needless_update,
    reason = "a new flag of a command must compile without a change here"
)]

pub mod access;
pub mod cli;
mod processes;
#[cfg(test)]
mod tests;
mod tools;

pub use processes::{agent, demo};
pub use tools::{backup, import, mover, top};

/// The socket in a member's data directory.
pub mod admin {
    pub use beanpole_admin::{AdminSocket, AskError, ask_to_the_end, ask_within, status_when};
}

/// The web console.
pub mod console {
    pub use beanpole_console::{Console, Password, PasswordError};
}

/// Metrics and their port.
pub mod metrics {
    pub use crate::http::{MetricsPort, REQUESTS_MAX};
    pub use beanpole_metrics::{
        Board, Family, PHASE_ENDING, PHASE_NO_MEMBER, TubeCopy, TubeFigures, Value,
    };
}
