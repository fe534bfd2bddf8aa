//! What earlier releases have stored, and the interfaces that they have offered.

pub(crate) mod interfaces;
pub(crate) mod released;
