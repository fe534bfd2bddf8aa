//! Checks the settings of a member that has the key of its CA, and renews its certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::error::ConfigError;
use super::settings::Settings;
use beanpole_protocol::admin::SecretText;
use beanpole_protocol::parse_seconds;
use beanpole_server::Enrolment;
use beanpole_system::disk::read_small_file;
use beanpole_tls::{FileError, Issuer, KeyFiles, Tls, certificate_host};

/// The largest key, certificate or secret, bytes.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Certificates are checked every 10 s, and renewed after half of their lifetime.
const LIFE_SECONDS_MIN: u32 = 60;

/// What a member needs to issue certificates.
#[derive(Debug)]
pub struct Issuing {
    /// The CA at the start, and the lifetime of its certificates.
    pub enrolment: Arc<Enrolment>,
    /// The CA that a rotation has put in its place. Locked while the certificate is written.
    successor: Mutex<Option<Arc<Enrolment>>>,
    certificate: PathBuf,
    key: PathBuf,
    hosts: Vec<String>,
    /// The certificate file may be older than the setting `tls_names`.
    may_lack_hosts: AtomicBool,
}

impl Issuing {
    /// The certificate also gets `extra_hosts`, from the first call of [`Self::renew`].
    pub(super) fn check(
        settings: &Settings,
        ca_key: &Path,
        life: &str,
        extra_hosts: Vec<String>,
    ) -> Result<Self, ConfigError> {
        let needs = |other| ConfigError::Needs { key: "tls_ca_key", other };
        let cluster = settings.cluster.as_ref().ok_or(needs("a [cluster] table"))?;
        let address = cluster.address.as_ref().ok_or(needs("cluster.address"))?;
        let ca = read(settings.tls_ca.as_ref().ok_or(needs("tls_ca"))?)?;
        let life = Duration::from_secs(life_seconds(life, ca_key.display())?.into());
        let issuer =
            Issuer::new(ca, read(ca_key)?, life).map_err(|error| invalid(ca_key, error))?;
        let issuer = issuer.of_generation(KeyFiles::generation_in(&ca_key.with_file_name(""))?);
        let secret =
            SecretText(read(cluster.secret_file.as_ref().ok_or(needs("cluster.secret_file"))?)?);
        let addresses = [address].into_iter().chain(&cluster.client_address);
        let mut hosts: Vec<String> = addresses.filter_map(|it| certificate_host(it)).collect();
        hosts.dedup();
        Ok(Self {
            enrolment: Arc::new(Enrolment { issuer, secret }),
            successor: Mutex::default(),
            certificate: settings.tls_certificate.clone().ok_or(needs("tls_certificate"))?,
            key: settings.tls_key.clone().ok_or(needs("tls_key"))?,
            may_lack_hosts: AtomicBool::new(!extra_hosts.is_empty()),
            hosts: [hosts, extra_hosts].concat(),
        })
    }

    /// Replaces the certificate file if half of its lifetime is over, or peers would reject it. The key stays, so one
    /// rename is enough.
    pub fn renew(&self, tls: &Tls) -> Result<(), String> {
        let issuer = &self.enrolment.issuer;
        let half = issuer.life().as_secs().cast_signed() / 2;
        let is_complete = !self.may_lack_hosts.swap(false, Ordering::Relaxed)
            && tls.own_generation() == issuer.generation();
        if is_complete && tls.is_valid() && tls.seconds_left().is_some_and(|left| left > half) {
            return Ok(());
        }
        self.issue(self.successor.lock().as_ref().unwrap_or(&self.enrolment))
    }

    /// Replaces the certificate file, now and in later renewals, with one from the CA in `keys`.
    pub(super) fn switch_to(&self, keys: Arc<Enrolment>) -> Result<(), String> {
        self.issue(self.successor.lock().insert(keys))
    }

    fn issue(&self, keys: &Enrolment) -> Result<(), String> {
        let failed =
            |error: &dyn std::fmt::Display| format!("cannot renew the certificate: {error}");
        let key = read(&self.key).map_err(|it| failed(&it))?;
        let certificate =
            keys.issuer.member_certificate(&self.hosts, &key).map_err(|it| failed(&it))?;
        beanpole_setup::replace_private(&self.certificate, &certificate).map_err(|it| failed(&it))
    }
}

/// Reads the setting `tls_names`.
pub(super) fn extra_hosts(names: Option<&str>) -> Result<Vec<String>, ConfigError> {
    let why = "expected DNS names or IP addresses, separated by commas";
    let host =
        |name| certificate_host(name).ok_or_else(|| ConfigError::address("tls_names", name, why));
    names.unwrap_or_default().split([',', ' ']).filter(|it| !it.is_empty()).map(host).collect()
}

/// Reads the lifetime of certificates.
pub fn certificate_seconds(text: &str) -> Result<u32, String> {
    let seconds = parse_seconds(text).ok().filter(|seconds| *seconds >= LIFE_SECONDS_MIN);
    seconds.ok_or_else(|| {
        format!("invalid certificate lifetime {text:?}: expected a duration of at least 1m")
    })
}

/// Reads the setting `tls_certificate_life`. The error begins with `place`.
pub(super) fn life_seconds(text: &str, place: impl ToString) -> Result<u32, ConfigError> {
    certificate_seconds(text)
        .map_err(|why| ConfigError::CertificateLife { place: place.to_string(), why })
}

fn read(path: &Path) -> Result<String, FileError> {
    let file = read_small_file(path, FILE_BYTES_MAX).map_err(|error| invalid(path, error))?;
    String::from_utf8(file.bytes).map_err(|_| invalid(path, "expected text, such as PEM"))
}

fn invalid(path: &Path, why: impl ToString) -> FileError {
    FileError { path: path.to_owned(), why: why.to_string() }
}
