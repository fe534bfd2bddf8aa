//! Bringing jobs from another server.

pub(crate) mod import;
pub(crate) mod moves;
