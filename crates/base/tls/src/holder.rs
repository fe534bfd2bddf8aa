//! Ties the certificate of an invited client to its token, so that revoking the token also ends the certificate.

use beanpole_system::text::hex;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Begins the organizational unit that names a token.
const MARK: &str = "token ";

/// The lengths of a random 64-bit serial number in DER. A CA that counts has shorter ones, and most others longer ones.
const SERIAL_BYTES: std::ops::RangeInclusive<usize> = 5..=9;

/// The token for which an [`Issuer`](crate::Issuer) has issued a client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    name: String,
    mark: Option<String>,
}

impl Holder {
    /// `None` for the certificate of a member, or one that something else has issued.
    pub(super) fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let subject = certificate.subject();
        let name = subject.iter_common_name().next()?.as_str().ok()?.to_owned();
        let mut units = subject.iter_organizational_unit().filter_map(|it| it.as_str().ok());
        let is_mark = |unit: &&str| unit.starts_with(MARK) && unit.len() == mark_of(&[0; 32]).len();
        let mark = units.find(is_mark).map(str::to_owned);
        (mark.is_some() || is_unmarked_client(&certificate)).then_some(Self { name, mark })
    }

    /// The name of the token.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether it is the token with this hash, and not an earlier one of the same name. `None` if the certificate does
    /// not say: 0.3.0 has issued it, or another CA that makes certificates of the same form.
    pub fn has_token(&self, hash: &[u8; 32]) -> Option<bool> {
        self.mark.as_ref().map(|mark| *mark == mark_of(hash))
    }

    /// Whether the certificate says which token it is for.
    pub fn is_marked(&self) -> bool {
        self.mark.is_some()
    }
}

/// The organizational unit for the token with this hash. It does not reveal the hash.
pub(super) fn mark_of(hash: &[u8; 32]) -> String {
    format!("{MARK}{}", hex(&Sha256::digest(hash)[..12]))
}

/// Whether it has the form of the client certificates of 0.3.0.
fn is_unmarked_client(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.extended_key_usage().ok().flatten();
    usage.is_some_and(|it| it.value.client_auth && !it.value.server_auth)
        && matches!(certificate.subject_alternative_name(), Ok(None))
        && certificate.subject().iter_attributes().count() == 1
        && SERIAL_BYTES.contains(&certificate.raw_serial().len())
}
