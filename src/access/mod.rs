//! Who may do what: names with tokens, and their rights by patterns of tubes.
//!
//! [`Names`] is the file that says it, and [`Access`] what a connection has of it. The server decides with
//! that in `server::clearance`.

mod names;
mod rights;
pub mod token;
mod token_file;

pub use names::{Access, Names, NamesError};
pub use rights::{Right, Rights, RightsError};
