//! TLS 1.3 on the connections that exist, by rustls.
//!
//! [`Tls`] holds this process's certificate and its trusted CAs, from [`Files`] that can be replaced at run
//! time. `validation` checks that certificate for the process's [`Role`], and `loaded` decides whether new
//! files are adopted. [`Stream`] is a plaintext or encrypted connection; all ports and dialers use it.
//! [`Authority`] issues certificates offline, and [`Issuer`] online. A [`Holder`] is the token behind a certificate.
//! A [`Failure`] explains a failed handshake. [`Generations`] keeps clients away from a cluster that has been replaced,
//! and a [`RecoveryKey`] encrypts the [`KeyFiles`] of a member for a backup. `lineage` and `tenure` serve the
//! rotation of a CA.

mod authority;
mod config;
mod crl;
mod failure;
mod files;
mod generation;
mod holder;
mod identity;
mod issuer;
mod lineage;
mod loaded;
mod pem;
mod recovery;
mod revocation;
mod sealing;
mod session;
mod stream;
mod tenure;
#[cfg(test)]
mod tests;
mod validation;

pub use authority::{Authority, certificate_host};
pub use failure::Failure;
pub use files::{FileError, Files};
pub use generation::Generations;
pub use holder::Holder;
pub use identity::{Clients, Encryption, Tls};
pub use issuer::{IssueError, Issuer, fingerprint, new_key, signing_request};
pub use lineage::{PREDECESSORS_MAX, certificates, is_replaced, predecessors};
pub use recovery::{KeyFiles, RecoveryKey};
pub use sealing::SealingKey;
pub use stream::Stream;
pub use validation::Role;

/// The first byte of each TLS connection. No command, request or message of a member begins with it.
pub const FIRST_BYTE: u8 = 0x16;
