//! Clusters of each setup: how they form, change and come back from a disaster.

#[cfg(feature = "all-tests")]
pub(crate) mod created;
#[cfg(feature = "all-tests")]
pub(crate) mod declared;
pub(crate) mod manual;
#[cfg(feature = "all-tests")]
pub(crate) mod recovery;
#[cfg(feature = "all-tests")]
mod sickness;
