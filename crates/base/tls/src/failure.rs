//! Explains TLS errors to operators.

use std::fmt;
use std::io;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, ExtendedKeyPurpose};
use x509_parser::time::ASN1Time;

/// Either side can have the wrong CA, so both get the same advice.
const UNTRUSTED_CA_ADVICE: &str = "Check that both hosts belong to the same cluster, and have the same CA (--tls-ca). If \
    a restore has replaced the CA, invite the host or log in again";

/// A TLS error. The cause of the [`io::Error`] of a [`Stream`](crate::Stream).
#[derive(Debug)]
pub struct Failure(pub(super) Error);

impl Failure {
    /// Whether `error` is one, and not a connection that has ended.
    #[must_use]
    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<Self>())
    }
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        Self::new(io::ErrorKind::InvalidData, failure)
    }
}

impl std::error::Error for Failure {}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Error::InvalidCertificate(error) => {
                write!(f, "the peer's certificate {}", describe_certificate_error(error))?;
                match error {
                    CertificateError::ExpiredContext { time, .. }
                    | CertificateError::NotValidYetContext { time, .. } => {
                        write!(f, " (local clock: {})", date(*time))
                    }
                    CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                        write!(f, ". {UNTRUSTED_CA_ADVICE}")
                    }
                    _ => Ok(()),
                }
            }
            Error::NoCertificatesPresented => f.write_str("the peer sent no client certificate"),
            Error::AlertReceived(alert) => alerted(*alert, f),
            Error::InvalidMessage(_) => f.write_str("the peer does not use TLS on this connection"),
            Error::PeerIncompatible(why) => {
                write!(f, "the peer does not support TLS 1.3 with our algorithms ({why:?})")
            }
            other => write!(f, "{other}"),
        }
    }
}

/// Completes a sentence that begins with "the certificate".
pub(super) fn describe_certificate_error(error: &CertificateError) -> String {
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired on {}", date(*not_after))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}", date(*not_before))
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let host = expected.to_str();
            let presented: Vec<&str> = presented.iter().map(|name| bare(name)).collect();
            match presented.is_empty() {
                true => format!("is not valid for {host} (it has no subjectAltName)"),
                false => format!("is not valid for {host}, only for {}", presented.join(", ")),
            }
        }
        // The signature is wrong if another CA has the same name.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not signed by a trusted CA".to_owned()
        }
        CertificateError::Revoked => "is revoked".to_owned(),
        CertificateError::InvalidPurposeContext { required, .. } => {
            let is_client = matches!(required, ExtendedKeyPurpose::ClientAuth);
            let usage = if is_client { "clientAuth" } else { "serverAuth" };
            format!("lacks the extended key usage {usage}")
        }
        CertificateError::Other(cause) => format!("is not supported ({cause})"),
        other => format!("is invalid ({other})"),
    }
}

/// Explains an alert from the peer.
fn alerted(alert: AlertDescription, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let why = match alert {
        AlertDescription::CertificateExpired => "expired or not yet valid",
        AlertDescription::CertificateRevoked => "revoked",
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            &format!("untrusted CA. {UNTRUSTED_CA_ADVICE}")
        }
        AlertDescription::UnsupportedCertificate => "wrong extended key usage",
        AlertDescription::BadCertificate => "wrong host name, or malformed",
        AlertDescription::CertificateUnknown => "see the peer's log",
        AlertDescription::CertificateRequired => {
            return f.write_str(
                "the peer requires a client certificate: set --tls-certificate and --tls-key",
            );
        }
        other => return write!(f, "the peer closed the connection with the TLS alert {other:?}"),
    };
    write!(f, "the peer rejected our certificate: {why}")
}

/// rustls gives the names of a certificate as `DnsName("queue-1")` or `IpAddress(10.0.0.1)`.
fn bare(name: &str) -> &str {
    let inner = name.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    inner.unwrap_or(name).trim_matches('"')
}

fn date(time: UnixTime) -> String {
    date_of(seconds(time))
}

/// Seconds since 1970.
pub(super) fn seconds(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

/// A time in seconds since 1970, for people.
pub(super) fn date_of(seconds: i64) -> String {
    ASN1Time::from_timestamp(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
}
