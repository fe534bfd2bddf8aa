//! Validates this process's own certificate with the verifiers that its peers use.
//!
//! Open connections survive a bad renewal. Without this check, it would go unnoticed until the next
//! failover needs a new connection.

use std::mem::discriminant;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, InvalidDnsNameError, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};

use super::config::Verifiers;
use super::failure::describe_certificate_error;
use super::files::Own;

/// What a process uses its certificate for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// An agent or another client: it authenticates to servers.
    Client,
    /// A server without TLS links to other members. Its clients may trust CAs that it does not know.
    Server,
    /// A cluster member: both client and server to peers that trust the same CAs.
    Member {
        /// The address that peers dial, HOST:PORT, if it is known.
        address: Option<String>,
    },
}

/// A reason for peers to reject the certificate.
#[derive(Debug, PartialEq)]
pub(super) struct Problem(Error);

impl Role {
    /// Everything that is wrong with `own` at the time `now`.
    pub(super) fn problems(
        &self,
        own: &Own,
        verifiers: Option<&Verifiers>,
        now: UnixTime,
    ) -> Vec<Problem> {
        let chain = own.der_chain();
        let as_client = || {
            let verified = verifiers?.clients.verify_client_cert(&chain[0], &chain[1..], now);
            verified.err().map(Problem)
        };
        let as_server = || verify_as_server(&chain, verifiers, now).err().map(Problem);
        let mut problems = Vec::new();
        match self {
            Self::Client => problems.extend(as_client()),
            Self::Server => problems.extend(as_server().filter(Problem::affects_every_client)),
            Self::Member { address } => {
                problems.extend(as_server().into_iter().chain(as_client()));
                let host = address.as_ref().map(|address| verify_host(&chain[0], address));
                problems.extend(host.and_then(Result::err).map(Problem));
            }
        }
        problems.dedup_by_key(|problem| problem.describe());
        problems
    }
}

impl Problem {
    /// The cause and the remedy.
    pub(super) fn describe(&self) -> String {
        let cause = match &self.0 {
            Error::InvalidCertificate(cause) => cause,
            Error::InvalidCertRevocationList(cause) => {
                return format!(
                    "the CRL for the certificate is invalid ({cause:?}): tls_crl must be signed by \
                     the CA that issued the certificate"
                );
            }
            other => return format!("the certificate cannot be verified: {other}"),
        };
        let remedy = match cause {
            CertificateError::ExpiredContext { .. } => "renew it, or correct the clock",
            CertificateError::NotValidYetContext { .. } => "wait, or correct the clock",
            CertificateError::InvalidPurposeContext { .. } => {
                "reissue it with both serverAuth and clientAuth, which may need a private CA"
            }
            _ if self.is_wrong_host() => "reissue it for this member's address in `cluster status`",
            _ if self.is_untrusted() => {
                "add its CA to tls_ca everywhere, or append the missing intermediate certificates"
            }
            _ => "issue a new one",
        };
        format!("the certificate {}: {remedy}", describe_certificate_error(cause))
    }

    pub(super) fn is_same_kind(&self, other: &Self) -> bool {
        self.cause().map(discriminant) == other.cause().map(discriminant)
    }

    pub(super) fn is_expired(&self) -> bool {
        matches!(self.cause(), Some(CertificateError::ExpiredContext { .. }))
    }

    pub(super) fn is_revoked(&self) -> bool {
        matches!(self.cause(), Some(CertificateError::Revoked))
    }

    pub(super) fn is_untrusted(&self) -> bool {
        matches!(
            self.cause(),
            Some(CertificateError::UnknownIssuer | CertificateError::BadSignature)
        )
    }

    pub(super) fn is_wrong_host(&self) -> bool {
        matches!(self.cause(), Some(CertificateError::NotValidForNameContext { .. }))
    }

    /// False for what depends on the client's CAs or TLS library, such as a self-signed certificate.
    fn affects_every_client(&self) -> bool {
        matches!(
            self.cause(),
            None | Some(
                CertificateError::ExpiredContext { .. }
                    | CertificateError::NotValidYetContext { .. }
                    | CertificateError::InvalidPurposeContext { .. }
                    | CertificateError::Revoked
            )
        )
    }

    fn cause(&self) -> Option<&CertificateError> {
        match &self.0 {
            Error::InvalidCertificate(cause) => Some(cause),
            _ => None,
        }
    }
}

/// The name that the certificate at `address`, HOST:PORT, must have.
pub(super) fn server_name(address: &str) -> Result<ServerName<'static>, InvalidDnsNameError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']').to_owned())
}

/// Verifies everything but the host, which has its own check so that one problem does not hide another.
fn verify_as_server(
    chain: &[CertificateDer<'_>],
    verifiers: Option<&Verifiers>,
    now: UnixTime,
) -> Result<(), Error> {
    let Some(verifiers) = verifiers else {
        // Dates and key usage are checked before the search for an issuer fails.
        let (leaf, roots) = (ParsedCertificate::try_from(&chain[0])?, RootCertStore::empty());
        return verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &[], now, &[]);
    };
    let any_host = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
    match verifiers.servers.verify_server_cert(&chain[0], &chain[1..], &any_host, &[], now) {
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) => Ok(()),
        verified => verified.map(drop),
    }
}

fn verify_host(leaf: &CertificateDer<'_>, address: &str) -> Result<(), Error> {
    let name = server_name(address).map_err(|_| Error::UnsupportedNameType)?;
    verify_server_name(&ParsedCertificate::try_from(leaf)?, &name)
}
