//! Tokens, and the permissions that they grant on patterns of tubes.
//!
//! [`Names`] is the file that defines them, and [`Access`] holds those of one client. Connections enforce them in
//! `authorizer`.

mod grant;
mod names;
mod rights;

pub use grant::Access;
pub(crate) use names::{ANONYMOUS, hash, hash_of};
pub use names::{CertificateRefusal, Names, NamesError, shown_hash};
pub use rights::{Right, Rights, RightsError};
