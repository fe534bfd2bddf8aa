//! Checks the certificates of peers against the CRLs.
//!
//! rustls can do that, but each of its verifiers keeps a parsed copy of the CRLs that takes several times their size.
//! Here, its verifiers get none, and the path is validated again with webpki, which reads the CRLs in place.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertRevocationListError, CertificateError, DigitallySignedStruct, DistinguishedName, Error,
    OtherError, RootCertStore, SignatureScheme,
};
use sha2::{Digest, Sha256};
use webpki::{
    CertRevocationList, EndEntityCert, KeyUsage, RevocationOptionsBuilder, UnknownStatusPolicy,
};

use super::crl::Crls;

/// The most results that are cached.
const RESULTS_MAX: usize = 4096;

/// How long a result is reused at most, seconds. With time, another path to a CA can become the valid one.
const RESULT_LIFE_SECS: u64 = 3600;

/// The CRLs in force.
#[derive(Debug)]
pub(super) struct Revocations {
    crls: Option<Arc<Crls>>,
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
    /// By the digest of the chain. Each check reads a whole CRL, on the thread that serves all clients.
    results: Mutex<BTreeMap<[u8; 32], Result<(), Error>>>,
}

/// A verifier that also refuses revoked certificates.
#[derive(Debug)]
pub(super) struct Unrevoked<V: ?Sized> {
    verifier: Arc<V>,
    revocations: Arc<Revocations>,
}

/// What a peer has presented, and when.
#[derive(Clone, Copy)]
struct Chain<'a> {
    leaf: &'a CertificateDer<'a>,
    intermediates: &'a [CertificateDer<'a>],
    is_client: bool,
    now: UnixTime,
}

impl Revocations {
    pub(super) fn new(
        crls: Option<Arc<Crls>>,
        roots: &Arc<RootCertStore>,
        provider: &CryptoProvider,
    ) -> Arc<Self> {
        let (roots, algorithms) = (Arc::clone(roots), provider.signature_verification_algorithms);
        Arc::new(Self { crls, roots, algorithms, results: Mutex::default() })
    }

    /// Adds the check to `verifier`, which must trust the same CAs.
    pub(super) fn enforce<V: ?Sized>(self: &Arc<Self>, verifier: Arc<V>) -> Arc<Unrevoked<V>> {
        Arc::new(Unrevoked { verifier, revocations: Arc::clone(self) })
    }

    fn check(&self, chain: Chain<'_>) -> Result<(), Error> {
        let Some(crls) = &self.crls else { return Ok(()) };
        let key = chain.digest();
        if let Some(known) = self.results.lock().get(&key) {
            return known.clone();
        }
        let result = self.validate(crls, chain).map_err(explain);
        let mut results = self.results.lock();
        if results.len() >= RESULTS_MAX {
            results.pop_first();
        }
        results.insert(key, result.clone());
        result
    }

    fn validate(&self, crls: &Crls, chain: Chain<'_>) -> Result<(), webpki::Error> {
        let lists: Vec<CertRevocationList<'_>> =
            crls.newest.iter().map(|crl| crl.borrowed().into()).collect();
        let lists: Vec<_> = lists.iter().collect();
        let options = RevocationOptionsBuilder::new(&lists).ok();
        let options = options.map(|it| it.with_status_policy(UnknownStatusPolicy::Allow).build());
        let Chain { leaf, intermediates, is_client, now } = chain;
        let usage = if is_client { KeyUsage::client_auth() } else { KeyUsage::server_auth() };
        let (leaf, roots) = (EndEntityCert::try_from(leaf)?, &self.roots.roots);
        leaf.verify_for_usage(
            self.algorithms.all,
            roots,
            intermediates,
            now,
            usage,
            options,
            None,
        )?;
        Ok(())
    }
}

impl Chain<'_> {
    fn digest(self) -> [u8; 32] {
        let period = self.now.as_secs() / RESULT_LIFE_SECS;
        let mut digest = Sha256::new_with_prefix(period.to_le_bytes());
        digest.update([u8::from(self.is_client)]);
        for certificate in [self.leaf].into_iter().chain(self.intermediates) {
            digest.update(certificate.len().to_le_bytes());
            digest.update(certificate);
        }
        digest.finalize().into()
    }
}

/// The path is known to be valid without the CRLs, so they are the cause.
fn explain(error: webpki::Error) -> Error {
    match error {
        webpki::Error::CertRevoked => CertificateError::Revoked.into(),
        webpki::Error::IssuerNotCrlSigner => CertRevocationListError::IssuerInvalidForCrl.into(),
        webpki::Error::InvalidCrlSignatureForPublicKey => {
            CertRevocationListError::BadSignature.into()
        }
        other => CertRevocationListError::Other(OtherError(Arc::new(other))).into(),
    }
}

impl<V: ServerCertVerifier + ?Sized> ServerCertVerifier for Unrevoked<V> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verifier.verify_server_cert(leaf, intermediates, name, ocsp, now);
        // The name is checked last, and a wrong one must not hide a revocation.
        if let Ok(_)
        | Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) =
            verified
        {
            self.revocations.check(Chain { leaf, intermediates, is_client: false, now })?;
        }
        verified
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

impl<V: ClientCertVerifier + ?Sized> ClientCertVerifier for Unrevoked<V> {
    fn client_auth_mandatory(&self) -> bool {
        self.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verifier.verify_client_cert(leaf, intermediates, now)?;
        self.revocations.check(Chain { leaf, intermediates, is_client: true, now })?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
