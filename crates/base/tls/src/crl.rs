//! Reads certificate revocation lists, and selects the newest one of each CA.

use std::collections::BTreeSet;
use std::path::PathBuf;

use rustls::pki_types::CertificateRevocationListDer;
use webpki::BorrowedCertRevocationList;
use x509_parser::asn1_rs::{Any, Sequence, Tag, ToDer};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::{OID_X509_EXT_CRL_NUMBER, OID_X509_EXT_ISSUER_DISTRIBUTION_POINT};
use x509_parser::prelude::{FromDer, ParsedExtension, TbsCertList, X509Version};

use super::failure::date_of;
use super::pem::{FileError, PemFile};

/// The CRLs of one file.
#[derive(Debug)]
pub(super) struct Crls {
    pub(super) path: PathBuf,
    /// The newest CRL of each issuer and scope. rustls consults only the first CRL that covers a
    /// certificate, so an older one would hide later revocations.
    pub(super) newest: Vec<Crl>,
    /// The issuers of the CRLs that were dropped.
    superseded: BTreeSet<String>,
}

/// One CRL.
#[derive(Debug)]
pub(super) struct Crl {
    pub(super) der: CertificateRevocationListDer<'static>,
    pub(super) issuer: String,
    pub(super) number: Option<BigUint>,
    /// The encoded issuer and distribution point: a CA may partition its revocations into several CRLs.
    scope: (Vec<u8>, Option<Vec<u8>>),
    /// Seconds since 1970.
    this_update: i64,
    next_update: Option<i64>,
}

impl Crls {
    pub(super) fn parse(file: &PemFile<'_>) -> Result<Self, FileError> {
        let all = file.all("CRL")?.into_iter().map(|der| Crl::parse(file, der));
        let mut newest = all.collect::<Result<Vec<_>, _>>()?;
        newest.sort_by(|left, right| right.recency().cmp(&left.recency()));
        let (mut scopes, mut superseded) = (BTreeSet::new(), BTreeSet::new());
        newest.retain(|crl| {
            let is_newest = scopes.insert(crl.scope.clone());
            if !is_newest {
                superseded.insert(crl.issuer.clone());
            }
            is_newest
        });
        for crl in &newest {
            crl.validate().map_err(|error| file.error(format!("unsupported CRL: {error}")))?;
        }
        Ok(Self { path: file.path.to_owned(), newest, superseded })
    }

    /// `is_known` tells whether a subject is that of a configured CA or intermediate certificate.
    pub(super) fn warnings(&self, now: i64, is_known: impl Fn(&str) -> bool) -> Vec<String> {
        let path = self.path.display();
        let several =
            |issuer| format!("{path}: several CRLs from {issuer}; only the newest one is used");
        let mut warnings: Vec<_> = self.superseded.iter().map(several).collect();
        for Crl { issuer, next_update, .. } in &self.newest {
            // An expired CRL stays in force: failover must not depend on the CA being available.
            if let Some(expiry) = next_update.filter(|expiry| *expiry < now) {
                warnings.push(format!(
                    "{path}: the CRL from {issuer} expired on {}; it is still used, but may lack \
                     recent revocations: install a current one",
                    date_of(expiry)
                ));
            }
            if !is_known(issuer) {
                warnings.push(format!(
                    "{path}: the CRL issuer {issuer} is not in tls_ca; unless it is an intermediate \
                     CA, this CRL revokes nothing"
                ));
            }
        }
        warnings
    }
}

impl Crl {
    fn parse(
        file: &PemFile<'_>,
        der: CertificateRevocationListDer<'static>,
    ) -> Result<Self, FileError> {
        let head = without_entries(&der).ok_or_else(|| file.invalid("CRL"))?;
        let (_, crl) = TbsCertList::from_der(&head).map_err(|_| file.invalid("CRL"))?;
        if crl.version != Some(X509Version::V2) {
            return Err(file.error(
                "version 1 CRLs are not supported: generate a version 2 CRL (`openssl ca -gencrl` \
                 needs `crlnumber` in its configuration for that)",
            ));
        }
        let point = crl.find_extension(&OID_X509_EXT_ISSUER_DISTRIBUTION_POINT);
        let number =
            match crl.find_extension(&OID_X509_EXT_CRL_NUMBER).map(|it| it.parsed_extension()) {
                Some(ParsedExtension::CRLNumber(number)) => Some(number.clone()),
                _ => None,
            };
        Ok(Self {
            der,
            issuer: crl.issuer.to_string(),
            number,
            scope: (crl.issuer.as_raw().to_vec(), point.map(|point| point.value.to_vec())),
            this_update: crl.this_update.timestamp(),
            next_update: crl.next_update.map(|time| time.timestamp()),
        })
    }

    /// Fails if a handshake would be unable to read the CRL or one of its entries.
    fn validate(&self) -> Result<(), webpki::Error> {
        let crl = BorrowedCertRevocationList::from_der(&self.der)?;
        (&crl).into_iter().try_for_each(|entry| entry.map(drop))
    }

    /// The CRL as a view of its bytes.
    pub(super) fn borrowed(&self) -> BorrowedCertRevocationList<'_> {
        BorrowedCertRevocationList::from_der(&self.der).expect("it was validated")
    }

    /// The serial number of each revoked certificate, and when it was revoked in seconds since 1970.
    pub(super) fn entries(&self) -> Vec<(Vec<u8>, i64)> {
        let crl = self.borrowed();
        let entries = (&crl).into_iter().map(|entry| entry.expect("it was validated"));
        entries
            .map(|it| (it.serial_number.to_vec(), it.revocation_date.as_secs().cast_signed()))
            .collect()
    }

    /// The CRL number decides (RFC 5280, 5.2.3). Release 0.2.0 gave the same number and time to CRLs
    /// written within one second; of those, the longer one is newer.
    fn recency(&self) -> (Option<&BigUint>, i64, usize) {
        (self.number.as_ref(), self.this_update, self.der.len())
    }
}

/// The signed part of a CRL without its revoked certificates, for which x509-parser would allocate many times the size
/// of the file.
fn without_entries(der: &[u8]) -> Option<Vec<u8>> {
    /// The entries are the third sequence, after the signature algorithm and the issuer (RFC 5280, 5.1).
    const ENTRIES: usize = 3;
    let (_, whole) = Any::from_der(der).ok()?;
    let (_, signed) = Any::from_der(whole.data).ok()?;
    let (mut rest, mut kept, mut sequences) = (signed.data, Vec::new(), 0);
    while !rest.is_empty() {
        let (after, field) = Any::from_der(rest).ok()?;
        let is_sequence = field.tag() == Tag::Sequence;
        sequences += usize::from(is_sequence);
        if !is_sequence || sequences != ENTRIES {
            kept.extend_from_slice(&rest[..rest.len() - after.len()]);
        }
        rest = after;
    }
    Sequence::new(kept.into()).to_der_vec().ok()
}
