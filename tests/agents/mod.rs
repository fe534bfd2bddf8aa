//! The agents: on the application's host, and shared on the members' hosts.

pub(crate) mod local;
#[cfg(feature = "all-tests")]
pub(crate) mod shared;
