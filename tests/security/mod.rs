//! Who may connect, and what they may do.

pub(crate) mod permissions;
#[cfg(feature = "all-tests")]
pub(crate) mod remote_commands;
#[cfg(feature = "all-tests")]
pub(crate) mod tls;
