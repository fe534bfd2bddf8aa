//! Builds the rustls configurations from the contents of the files.

use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, VerifierBuilderError, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::failure::seconds;
use super::files::{FileError, Own, Trust};
use super::revocation::Revocations;

/// A configuration for each kind of connection; `None` if a file that it needs is not set.
pub(super) struct Configs {
    /// Does not ask for a client certificate.
    pub(super) accept: Option<Arc<ServerConfig>>,
    /// Requires a client certificate.
    pub(super) accept_certified: Option<Arc<ServerConfig>>,
    /// Verifies a client certificate if there is one.
    pub(super) accept_optional: Option<Arc<ServerConfig>>,
    pub(super) dial: Option<Arc<ClientConfig>>,
    pub(super) verifiers: Option<Verifiers>,
}

/// Verify the certificates of peers.
pub(super) struct Verifiers {
    pub(super) servers: Arc<dyn ServerCertVerifier>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
    optional_clients: Arc<dyn ClientCertVerifier>,
}

impl Configs {
    pub(super) fn new(own: Option<&Own>, trust: Option<&Trust>) -> Result<Self, FileError> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifiers = trust.map(|trust| Verifiers::new(&provider, trust)).transpose()?;
        let server = |clients: Option<&Arc<dyn ClientCertVerifier>>| {
            own.zip(clients).map(|(own, clients)| server(&provider, own, clients)).transpose()
        };
        Ok(Self {
            accept: server(Some(&WebPkiClientVerifier::no_client_auth()))?,
            accept_certified: server(verifiers.as_ref().map(|it| &it.clients))?,
            accept_optional: server(verifiers.as_ref().map(|it| &it.optional_clients))?,
            dial: verifiers.as_ref().map(|it| client(&provider, own, &it.servers)).transpose()?,
            verifiers,
        })
    }
}

impl Verifiers {
    /// Checks the client certificates from a session ticket. Each resumption issues a new ticket, so a client that
    /// keeps reconnecting could otherwise outlive its certificate. Only time can have invalidated them, because new
    /// CAs and CRLs invalidate all tickets.
    pub(super) fn verify_resumed(
        &self,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let is_current = |der: &CertificateDer<'_>| {
            let parsed = X509Certificate::from_der(der);
            parsed.is_ok_and(|(_, it)| it.validity().not_after.timestamp() >= seconds(now))
        };
        match chain.split_first().filter(|_| !chain.iter().all(is_current)) {
            // The expired one may be an intermediate that is not needed.
            Some((leaf, others)) => self.clients.verify_client_cert(leaf, others, now).map(drop),
            None => Ok(()),
        }
    }

    fn new(provider: &Arc<CryptoProvider>, trust: &Trust) -> Result<Self, FileError> {
        let mut roots = RootCertStore::empty();
        for authority in &trust.authorities {
            roots.add(authority.der.clone()).map_err(|error| {
                FileError::new(&trust.path, format!("invalid CA certificate: {error}"))
            })?;
        }
        let roots = Arc::new(roots);
        let revocations = Revocations::new(trust.crls.clone(), &roots, provider);
        let invalid = |error: VerifierBuilderError| FileError::new(&trust.path, error);
        let clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let optional_clients = clients.clone().allow_unauthenticated();
        let servers = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider));
        Ok(Self {
            servers: revocations.enforce(servers.build().map_err(invalid)?),
            optional_clients: revocations.enforce(optional_clients.build().map_err(invalid)?),
            clients: revocations.enforce(clients.build().map_err(invalid)?),
        })
    }
}

fn server(
    provider: &Arc<CryptoProvider>,
    own: &Own,
    clients: &Arc<dyn ClientCertVerifier>,
) -> Result<Arc<ServerConfig>, FileError> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])
        .expect("aws-lc has TLS 1.3")
        .with_client_cert_verifier(Arc::clone(clients))
        .with_single_cert(own.der_chain(), own.key.clone_key())
        .map_err(|error| unusable(own, &error))?;
    // Clients that connect for each job resume with a ticket. Each configuration has its own ticket key,
    // so a ticket neither outlives a new CRL nor opens a port with stricter rules.
    config.ticketer = aws_lc_rs::Ticketer::new().expect("the system has random numbers");
    config.send_tls13_tickets = 1;
    Ok(Arc::new(config))
}

fn client(
    provider: &Arc<CryptoProvider>,
    own: Option<&Own>,
    servers: &Arc<dyn ServerCertVerifier>,
) -> Result<Arc<ClientConfig>, FileError> {
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])
        .expect("aws-lc has TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(servers));
    let mut config = match own {
        None => builder.with_no_client_auth(),
        Some(own) => builder
            .with_client_auth_cert(own.der_chain(), own.key.clone_key())
            .map_err(|error| unusable(own, &error))?,
    };
    // A resumed handshake would not verify the server's certificate, and our connections are long-lived.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

fn unusable(own: &Own, error: &rustls::Error) -> FileError {
    let why = match error {
        rustls::Error::InvalidCertificate(error) => {
            return FileError::new(&own.path, format!("unsupported certificate: {error}"));
        }
        rustls::Error::InconsistentKeys(_) => format!(
            "the private key does not match the first certificate in {}",
            own.path.display()
        ),
        other => format!(
            "unsupported private key: expected RSA with at least 2048 bits, ECDSA or Ed25519 ({other})"
        ),
    };
    FileError::new(&own.key_path, why)
}
