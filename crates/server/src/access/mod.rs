//! Who may do what: names with tokens, and their rights by patterns of tubes.
//!
//! [`Names`] is the file that says it, and [`Access`] what a connection has of it. The server decides with
//! that in `authorizer`.

mod names;
mod rights;

pub(crate) use names::{ANONYMOUS, hash, hash_of};
pub use names::{Access, Names, NamesError, shown_hash};
pub use rights::{Right, Rights, RightsError};
