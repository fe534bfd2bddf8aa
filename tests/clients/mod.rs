//! What clients see: the protocol, its extensions, and real libraries and frameworks.

pub(crate) mod conformance;
#[cfg(feature = "all-tests")]
pub(crate) mod early_replies;
#[cfg(feature = "all-tests")]
pub(crate) mod frameworks;
#[cfg(feature = "all-tests")]
pub(crate) mod libraries;
#[cfg(feature = "all-tests")]
pub(crate) mod trunks;
