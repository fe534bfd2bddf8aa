//! Reads this process's certificate and key, and the CAs and CRLs that it trusts.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use super::crl::Crls;
pub use super::pem::FileError;
use super::pem::PemFile;

/// Permission bits that a private key should not have.
const WORLD_ACCESS: u32 = 0o007;

/// The paths of the files, each in PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// The certificate of this process, followed by its intermediate certificates; and its key.
    pub own: Option<(PathBuf, PathBuf)>,
    /// The trusted CA certificates.
    pub authority: Option<PathBuf>,
    /// The certificate revocation lists (CRLs) of those CAs.
    pub revoked: Option<PathBuf>,
}

/// The certificate and key of this process.
#[derive(Debug)]
pub(super) struct Own {
    pub(super) path: PathBuf,
    /// Leaf first. Never empty.
    pub(super) chain: Vec<Certificate>,
    pub(super) key_path: PathBuf,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) is_key_world_readable: bool,
    /// Changes with either file.
    pub(super) digest: [u8; 32],
}

/// The CAs and CRLs by which peers are verified.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) path: PathBuf,
    pub(super) authorities: Vec<Certificate>,
    pub(super) crls: Option<Arc<Crls>>,
    /// Changes with either file.
    pub(super) digest: [u8; 32],
}

/// A certificate, with the fields that warnings need.
#[derive(Debug)]
pub(super) struct Certificate {
    pub(super) der: CertificateDer<'static>,
    pub(super) subject: String,
    pub(super) issuer: String,
    /// Seconds since 1970.
    pub(super) not_after: i64,
    pub(super) serial: Vec<u8>,
    version: X509Version,
}

impl Files {
    /// `unsaved` takes the place of the certificate file.
    pub(super) fn read_own(&self, unsaved: Option<String>) -> Result<Option<Own>, FileError> {
        let Some((path, key_path)) = self.own.clone() else { return Ok(None) };
        let file = match unsaved {
            Some(text) => PemFile { path: &path, text, mode: 0 },
            None => PemFile::read(&path)?,
        };
        let chain = Certificate::all(&file)?;
        if chain[0].version != X509Version::V3 {
            return Err(file.error(format!(
                "X.509 version {} certificates are not supported: reissue it as version 3, with a \
                 subjectAltName (`openssl x509 -req` needs -extfile for that)",
                u64::from(chain[0].version.0) + 1
            )));
        }
        let key_file = PemFile::read(&key_path)?;
        let key = key_of(&chain[0], key_file.all("private key")?);
        let is_key_world_readable = key_file.mode & WORLD_ACCESS != 0;
        let digest = digest([&file, &key_file]);
        Ok(Some(Own { path, chain, key_path, key, is_key_world_readable, digest }))
    }

    pub(super) fn read_trust(&self) -> Result<Option<Trust>, FileError> {
        let crl_file = self.revoked.as_deref().map(PemFile::read).transpose()?;
        let Some(path) = &self.authority else { return Ok(None) };
        let file = PemFile::read(path)?;
        Ok(Some(Trust {
            path: path.clone(),
            authorities: Certificate::all(&file)?,
            crls: crl_file.as_ref().map(Crls::parse).transpose()?.map(Arc::new),
            digest: digest(crl_file.iter().chain([&file])),
        }))
    }

    /// Like [`Self::read_trust`], but returns `known` without parsing the files if they have not changed.
    pub(super) fn reread_trust(
        &self,
        known: Option<&Arc<Trust>>,
    ) -> Result<Option<Arc<Trust>>, FileError> {
        let files = self.revoked.iter().chain(&self.authority).map(|path| PemFile::read(path));
        let now = digest(&files.collect::<Result<Vec<_>, _>>()?);
        match known.filter(|known| known.digest == now) {
            Some(known) => Ok(Some(Arc::clone(known))),
            None => Ok(self.read_trust()?.map(Arc::new)),
        }
    }
}

impl Trust {
    /// Trusts the CA certificates in a PEM text that came from `origin`.
    pub(super) fn of_text(origin: &Path, text: &str) -> Result<Self, FileError> {
        let file = PemFile { path: origin, text: text.to_owned(), mode: 0 };
        let authorities = Certificate::all(&file)?;
        Ok(Self { path: origin.to_owned(), authorities, crls: None, digest: digest([&file]) })
    }

    /// Also trusts the CA certificates in a PEM text.
    pub(super) fn with_text(mut self, text: &str) -> Result<Self, FileError> {
        let other = Self::of_text(&self.path, text)?;
        self.authorities.extend(other.authorities);
        self.digest = Sha256::digest([self.digest, other.digest].concat()).into();
        Ok(self)
    }
}

impl Own {
    pub(super) fn der_chain(&self) -> Vec<CertificateDer<'static>> {
        self.chain.iter().map(|certificate| certificate.der.clone()).collect()
    }
}

impl Certificate {
    /// Reads the first certificate of a file.
    pub(super) fn read(path: &Path) -> Result<Self, FileError> {
        Ok(Self::all(&PemFile::read(path)?)?.swap_remove(0))
    }

    fn all(file: &PemFile<'_>) -> Result<Vec<Self>, FileError> {
        let parse = |der: &CertificateDer<'static>| {
            let (_, parsed) =
                X509Certificate::from_der(der).map_err(|_| file.invalid("certificate"))?;
            Ok(Self {
                der: der.clone(),
                subject: parsed.subject().to_string(),
                issuer: parsed.issuer().to_string(),
                not_after: parsed.validity().not_after.timestamp(),
                serial: parsed.raw_serial().to_vec(),
                version: parsed.version(),
            })
        };
        file.all("certificate")?.iter().map(parse).collect()
    }
}

/// The key for `leaf`, or else the first. A file has two keys while a rotation replaces it and the certificate.
fn key_of(leaf: &Certificate, mut keys: Vec<PrivateKeyDer<'static>>) -> PrivateKeyDer<'static> {
    let is_for_leaf = |key: &PrivateKeyDer<'_>| {
        CertifiedKey::from_der(
            vec![leaf.der.clone()],
            key.clone_key(),
            &aws_lc_rs::default_provider(),
        )
        .is_ok()
    };
    let place = if keys.len() > 1 { keys.iter().position(is_for_leaf) } else { None };
    keys.swap_remove(place.unwrap_or(0))
}

fn digest<'a>(files: impl IntoIterator<Item = &'a PemFile<'a>>) -> [u8; 32] {
    let add = |digest: Sha256, file: &PemFile<'_>| digest.chain_update(&file.text);
    files.into_iter().fold(Sha256::new(), add).finalize().into()
}
