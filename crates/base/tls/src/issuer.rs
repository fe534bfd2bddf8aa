//! The CA of a cluster that `beanpole cluster create` has set up. It is online on every member, and issues
//! short-lived certificates. All keys and certificates are PEM texts.

use std::fmt;
use std::time::Duration;

use beanpole_system::text::hex;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use sha2::{Digest, Sha256};

use super::authority::{DAY, ca_params, leaf_params, now};
use super::generation;
use super::holder::mark_of;
use super::lineage;

/// The lifetime of a new CA. Nothing renews it.
const CA_DAYS: u32 = 30 * 365;

/// A key, certificate or signing request cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {cause}")]
pub struct IssueError {
    what: &'static str,
    cause: rcgen::Error,
}

/// A CA with its key.
pub struct Issuer {
    certificate: String,
    key: String,
    life: Duration,
    generation: u64,
    signer: rcgen::Issuer<'static, KeyPair>,
}

impl Issuer {
    /// A CA whose certificates are valid for `life`.
    ///
    /// # Errors
    ///
    /// The certificate or the key is invalid.
    pub fn new(certificate: String, key: String, life: Duration) -> Result<Self, IssueError> {
        let signer = rcgen::Issuer::from_ca_cert_pem(&certificate, key_pair(&key)?);
        Ok(Self {
            signer: signer.map_err(failed("invalid CA certificate"))?,
            certificate,
            key,
            life,
            generation: 0,
        })
    }

    /// Whether the key belongs to the certificate.
    pub fn has_matching_key(&self) -> bool {
        let pem = x509_parser::pem::parse_x509_pem(self.certificate.as_bytes());
        let is_own = |key: &[u8]| key == self.signer.key().public_key_raw();
        pem.is_ok_and(|(_, pem)| {
            pem.parse_x509().is_ok_and(|it| is_own(&it.public_key().subject_public_key.data))
        })
    }

    /// Writes this generation into the certificates of members. The default is 0.
    #[must_use]
    pub fn of_generation(self, generation: u64) -> Self {
        Self { generation, ..self }
    }

    /// The generation of its cluster.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The certificate of a new CA with this key.
    ///
    /// # Errors
    ///
    /// The key is invalid.
    pub fn self_signed(key: &str) -> Result<String, IssueError> {
        let signed = online_ca_params().self_signed(&key_pair(key)?);
        Ok(signed.map_err(failed("cannot create the CA"))?.pem())
    }

    /// The certificate and the key text of a new CA that this one cross-signs, so that whoever trusts only this one
    /// can verify its certificates.
    ///
    /// # Errors
    ///
    /// A certificate cannot be signed.
    pub fn new_successor(&self) -> Result<(String, String), IssueError> {
        let (key, failed) = (new_key(), failed("cannot create the CA"));
        let (pair, mut params) = (key_pair(&key)?, online_ca_params());
        let certificate = params.self_signed(&pair).map_err(&failed)?.pem();
        params.use_authority_key_identifier_extension = true;
        let cross_signed = params.signed_by(&pair, &self.signer).map_err(failed)?.pem();
        Ok((certificate, lineage::extended(&key, &cross_signed, &self.certificate, &self.key)))
    }

    /// An issuer like this one, with another CA.
    ///
    /// # Errors
    ///
    /// As [`Self::new`].
    pub fn with_ca(&self, certificate: String, key: String) -> Result<Self, IssueError> {
        let Self { certificate, key, signer, .. } = Self::new(certificate, key, self.life)?;
        Ok(Self { certificate, key, signer, ..*self })
    }

    /// The certificates of the CAs that rotations have replaced, newest first.
    pub fn predecessors(&self) -> impl Iterator<Item = &str> {
        lineage::predecessors(&self.key)
    }

    /// The CA's certificate.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The CA's private key. After a rotation, the certificates of its predecessors follow it.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The lifetime of the certificates that it issues.
    pub fn life(&self) -> Duration {
        self.life
    }

    /// A certificate for a member that has `key`, and is reached at `hosts`.
    ///
    /// # Errors
    ///
    /// The key or a host is invalid.
    pub fn member_certificate(&self, hosts: &[String], key: &str) -> Result<String, IssueError> {
        let name = hosts.first().map_or("member", String::as_str);
        let mut params =
            leaf_params(name, hosts, self.life, now()).map_err(failed("invalid host"))?;
        generation::mark(&mut params, self.generation);
        let signed = params.signed_by(&key_pair(key)?, &self.signer);
        Ok(self.chain(&signed.map_err(failed("cannot sign the certificate"))?))
    }

    /// A certificate that only a client can use. Nothing but the public key is taken from the request. With a `hash`,
    /// members accept it only while the token `name` has that.
    ///
    /// # Errors
    ///
    /// The request is invalid.
    pub fn token_certificate(
        &self,
        name: &str,
        hash: Option<&[u8; 32]>,
        request: &str,
    ) -> Result<String, IssueError> {
        let invalid = failed("invalid certificate signing request");
        let request = CertificateSigningRequestParams::from_pem(request).map_err(&invalid)?;
        let mut params = leaf_params(name, &[], self.life, now()).map_err(&invalid)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if let Some(hash) = hash {
            params.distinguished_name.push(DnType::OrganizationalUnitName, mark_of(hash));
        }
        Ok(self.chain(&params.signed_by(&request.public_key, &self.signer).map_err(invalid)?))
    }

    fn chain(&self, leaf: &rcgen::Certificate) -> String {
        leaf.pem() + &lineage::cross_signed(&self.key)
    }
}

impl fmt::Debug for Issuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issuer").field("life", &self.life).finish_non_exhaustive()
    }
}

/// A new private key.
///
/// # Panics
///
/// The system has no random numbers.
pub fn new_key() -> String {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256);
    key.expect("the system has random numbers").serialize_pem()
}

/// A certificate signing request for `key`.
///
/// # Errors
///
/// The key is invalid.
pub fn signing_request(key: &str) -> Result<String, IssueError> {
    let request = CertificateParams::default().serialize_request(&key_pair(key)?);
    request.and_then(|request| request.pem()).map_err(failed("cannot sign the request"))
}

/// The hash by which a join token pins a CA certificate, in hexadecimal.
pub fn fingerprint(certificate: &str) -> String {
    hex(&Sha256::digest(certificate))
}

fn online_ca_params() -> CertificateParams {
    let mut params = ca_params(DAY * CA_DAYS, now());
    // Nothing reissues it, so it must be valid even if this clock is ahead.
    params.not_before = date_time_ymd(2000, 1, 1);
    // The certificates of later rotations come below it in a chain.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn key_pair(key: &str) -> Result<KeyPair, IssueError> {
    KeyPair::from_pem(key).map_err(failed("invalid private key"))
}

fn failed(what: &'static str) -> impl Fn(rcgen::Error) -> IssueError {
    move |cause| IssueError { what, cause }
}

#[cfg(test)]
mod tests {
    use x509_parser::pem::Pem;

    use super::*;

    #[test]
    fn no_ca_certificate_begins_with_the_clock_or_limits_the_chain() {
        let key = new_key();
        let first = Issuer::new(Issuer::self_signed(&key).unwrap(), key, DAY).unwrap();
        let (second, key) = first.new_successor().unwrap();
        for text in [first.certificate(), &second, &lineage::cross_signed(&key)] {
            let pem = Pem::iter_from_buffer(text.as_bytes()).next().unwrap().unwrap();
            let certificate = pem.parse_x509().unwrap();
            assert_eq!(certificate.validity().not_before.to_datetime().year(), 2000);
            assert_eq!(
                certificate.basic_constraints().unwrap().unwrap().value.path_len_constraint,
                None
            );
        }
    }
}
