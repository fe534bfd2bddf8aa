//! The generation of a cluster, which rises with each restore or recovery.
//!
//! The new cluster keeps the CA, so members that were thought lost could return and serve the same clients. Each
//! member therefore has the generation in its certificate, and a client refuses one below the highest that it has seen.

use std::fmt;
use std::io;

use rcgen::{CertificateParams, DnType};
use tokio::sync::watch;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Precedes the number in the organizational unit of the subject.
const PREFIX: &str = "generation ";

/// The highest generation that a client has seen.
pub struct Generations {
    highest: watch::Sender<u64>,
    save: Box<dyn Fn(u64) + Send + Sync>,
}

impl Generations {
    /// Starts at `highest`. `save` gets each higher generation, before the connection that showed it is used.
    pub fn new(highest: u64, save: impl Fn(u64) + Send + Sync + 'static) -> Self {
        Self { highest: watch::Sender::new(highest), save: Box::new(save) }
    }

    /// The highest so far.
    pub fn highest(&self) -> u64 {
        *self.highest.borrow()
    }

    /// Replaces the highest, without saving it.
    pub fn set(&self, generation: u64) {
        self.highest.send_replace(generation);
    }

    /// Completes once a generation above this one has been seen.
    pub async fn superseded(&self, generation: u64) {
        // The sender is in `self`, so this cannot fail.
        drop(self.highest.subscribe().wait_for(|highest| *highest > generation).await);
    }

    /// Notes the generation of a server, or refuses it.
    pub(super) fn admit(&self, generation: u64) -> io::Result<()> {
        let mut before = 0;
        let is_higher = self.highest.send_if_modified(|highest| {
            before = std::mem::replace(highest, generation.max(*highest));
            generation > before
        });
        if is_higher {
            (self.save)(generation);
        }
        match generation < before {
            false => Ok(()),
            true => Err(io::Error::other(format!(
                "this member has generation {generation}, but its cluster has since been restored or recovered as \
                 generation {before}: stop it, or join it to the new cluster"
            ))),
        }
    }
}

impl Default for Generations {
    /// Remembers only in memory.
    fn default() -> Self {
        Self::new(0, |_| {})
    }
}

impl fmt::Debug for Generations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Generations").field(&self.highest()).finish()
    }
}

/// Writes the generation into a certificate. The first needs no mark.
pub(super) fn mark(params: &mut CertificateParams, generation: u64) {
    if generation > 0 {
        let unit = format!("{PREFIX}{generation}");
        params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
    }
}

/// The generation in a certificate; 0 if it has none.
pub(super) fn of_certificate(der: &[u8]) -> u64 {
    let Ok((_, certificate)) = X509Certificate::from_der(der) else { return 0 };
    let mut units = certificate.subject().iter_organizational_unit();
    units.find_map(|it| it.as_str().ok()?.strip_prefix(PREFIX)?.parse().ok()).unwrap_or(0)
}
