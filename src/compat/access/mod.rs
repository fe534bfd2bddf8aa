//! `beanpole token`, and the types for permissions that 0.2.0 exports.

pub mod token;

pub use beanpole_server::access::{Access, Names, NamesError, Right, Rights, RightsError};
