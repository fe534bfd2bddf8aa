//! A minimal CA in a directory, for deployments that have none.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{RealDisk, create_private_file, replace_file, set_mode};
use beanpole_system::named_path;
use beanpole_system::random;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, RevokedCertParams, SerialNumber, date_time_ymd,
};
use rustls::pki_types::DnsName;

use super::crl::Crls;
use super::files::Certificate;
use super::pem::{FileError, PemFile};

/// The files of an authority.
const CERTIFICATE: &str = "authority.pem";
const KEY: &str = "authority.key";
const REVOKED: &str = "revoked.pem";

pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

/// What an authority signs is valid from this long ago: clocks differ.
const BACKDATED: Duration = DAY;

/// An authority with its key.
pub struct Authority {
    dir: PathBuf,
    issuer: Issuer<'static, KeyPair>,
    now: Duration,
}

impl Authority {
    /// The authority in `dir`; a new one for `days` if there is none.
    ///
    /// # Errors
    ///
    /// [`FileError`].
    pub fn open(dir: &Path, days: u32) -> Result<Self, FileError> {
        let now = now();
        let (certificate, key) = (dir.join(CERTIFICATE), dir.join(KEY));
        if !key.exists() && !certificate.exists() {
            return Self::begin(dir, days, now);
        }
        let text = |path| PemFile::read(path).map(|file| file.text);
        let key_pair = KeyPair::from_pem(&text(&key)?).map_err(of(&key))?;
        let issuer = Issuer::from_ca_cert_pem(&text(&certificate)?, key_pair);
        Ok(Self { dir: dir.to_owned(), issuer: issuer.map_err(of(&certificate))?, now })
    }

    fn begin(dir: &Path, days: u32, now: Duration) -> Result<Self, FileError> {
        named_path::create_dir(&RealDisk, dir).map_err(|error| FileError::new(dir, error))?;
        let params = ca_params(DAY * days, now);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(of(dir))?;
        let certificate = params.self_signed(&key).map_err(of(dir))?;
        write_new(&dir.join(KEY), &key.serialize_pem())?;
        write_new(&dir.join(CERTIFICATE), &certificate.pem())?;
        let authority = Self { dir: dir.to_owned(), issuer: Issuer::new(params, key), now };
        authority.write_crl(Vec::new(), 0)?;
        Ok(authority)
    }

    /// Makes `name.pem` and `name.key` for somebody who is reached at `hosts`: names and addresses.
    ///
    /// # Errors
    ///
    /// [`FileError`]: one of them exists, or a host cannot be one.
    pub fn issue(&self, name: &str, hosts: &[String], days: u32) -> Result<(), FileError> {
        self.issue_with(name, hosts, days, |_| {})
    }

    pub(super) fn issue_with(
        &self,
        name: &str,
        hosts: &[String],
        days: u32,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Result<(), FileError> {
        let certificate = self.dir.join(format!("{name}.pem"));
        let mut params =
            leaf_params(name, hosts, DAY * days, self.now).map_err(of(&certificate))?;
        change(&mut params);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(of(&certificate))?;
        let signed = params.signed_by(&key, &self.issuer).map_err(of(&certificate))?;
        write_new(&certificate, &signed.pem())?;
        write_new(&self.dir.join(format!("{name}.key")), &key.serialize_pem())
    }

    /// Adds the certificate `name.pem` to the list `revoked.pem`.
    ///
    /// # Errors
    ///
    /// [`FileError`].
    pub fn revoke(&self, name: &str) -> Result<(), FileError> {
        let path = self.dir.join(format!("{name}.pem"));
        let certificate = Certificate::read(&path)?;
        let subject = Certificate::read(&self.dir.join(CERTIFICATE))?.subject;
        if certificate.issuer != subject || certificate.subject == subject {
            return Err(FileError::new(
                &path,
                "cannot revoke it: not a certificate issued by this CA",
            ));
        }
        let crls = Crls::parse(&PemFile::read(&self.dir.join(REVOKED))?)?;
        let crl = match &crls.newest[..] {
            [crl] if crl.issuer == subject => crl,
            _ => {
                let why = "cannot update it without losing the CRL of another CA: keep only this \
                           CA's CRL here, and combine CRLs in a separate file";
                return Err(FileError::new(&crls.path, why));
            }
        };
        let mut entries = crl.entries();
        if entries.iter().all(|(serial, _)| *serial != certificate.serial) {
            entries.push((certificate.serial, self.now.as_secs().cast_signed()));
        }
        let revoked = entries.into_iter().map(|(serial, time)| RevokedCertParams {
            serial_number: SerialNumber::from_slice(&serial),
            revocation_time: date_time_ymd(1970, 1, 1)
                + Duration::from_secs(time.try_into().unwrap_or(0)),
            reason_code: None,
            invalidity_date: None,
        });
        let number = crl.number.as_ref().and_then(|number| u64::try_from(number).ok());
        self.write_crl(revoked.collect(), number.unwrap_or(0))
    }

    fn write_crl(
        &self,
        revoked_certs: Vec<RevokedCertParams>,
        previous_number: u64,
    ) -> Result<(), FileError> {
        let path = self.dir.join(REVOKED);
        let this_update = date_time_ymd(1970, 1, 1) + self.now;
        let params = CertificateRevocationListParams {
            this_update,
            // This CA is offline, so nothing would renew the CRL.
            next_update: this_update + DAY * 36_500,
            crl_number: SerialNumber::from(
                self.now.as_secs().max(previous_number.saturating_add(1)),
            ),
            issuing_distribution_point: None,
            revoked_certs,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = params.signed_by(&self.issuer).and_then(|list| list.pem()).map_err(of(&path))?;
        replace_file(&RealDisk, &self.dir, REVOKED, list.as_bytes())
            // The list is public, and a server of another user that reads it here must see each revocation.
            .map(|()| drop(set_mode(&path, 0o644)))
            .map_err(|error| FileError::new(&path, error))
    }
}

/// The subjectAltName for HOST or HOST:PORT; `None` unless the host is an IP address, a DNS name or a
/// wildcard name.
pub fn certificate_host(address: &str) -> Option<String> {
    let bare = address.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(address);
    let ip = bare.parse::<IpAddr>().or_else(|_| address.parse::<SocketAddr>().map(|it| it.ip()));
    if let Ok(ip) = ip {
        return Some(ip.to_string());
    }
    let host = match address.split_once(':') {
        Some((host, port)) => port.parse::<u16>().ok().map(|_| host)?,
        None => address,
    };
    DnsName::try_from(host.strip_prefix("*.").unwrap_or(host)).ok()?;
    // A name in a certificate has no trailing dot.
    Some(host.trim_end_matches('.').to_owned())
}

pub(super) fn ca_params(life: Duration, now: Duration) -> CertificateParams {
    // Two authorities with one name could not be told apart.
    let name = format!("beanpole authority {:08x}", random::number() as u32);
    let mut params = params(&name, life, now);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

pub(super) fn leaf_params(
    name: &str,
    hosts: &[String],
    life: Duration,
    now: Duration,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = params(name, life, now);
    params.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    // Strict verifiers, such as Python's since 3.13, require the key identifiers of RFC 5280.
    params.use_authority_key_identifier_extension = true;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // The default is derived from the key, which a renewal keeps.
    params.serial_number = Some(SerialNumber::from(random::number()));
    Ok(params)
}

fn params(name: &str, life: Duration, now: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(1970, 1, 1) + now.saturating_sub(BACKDATED);
    params.not_after = date_time_ymd(1970, 1, 1) + now + life;
    params
}

/// The time since 1970.
pub(super) fn now() -> Duration {
    Duration::from_nanos(SystemClock::new(None).wall_nanos())
}

fn write_new(path: &Path, text: &str) -> Result<(), FileError> {
    create_private_file(path, text.as_bytes()).map_err(|error| FileError::new(path, error))
}

fn of(path: &Path) -> impl Fn(rcgen::Error) -> FileError {
    move |error| FileError::new(path, error)
}
