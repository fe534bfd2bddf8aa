//! Certificates for servers and agents under test.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::run;

/// A directory with an authority, which the server's own command has made.
#[derive(Clone, Debug)]
pub struct Certificates {
    program: PathBuf,
    /// The directory.
    pub dir: PathBuf,
}

impl Certificates {
    /// Makes certificates for these holders, `NAME=HOST,..`, in a directory that may have an authority.
    ///
    /// # Errors
    ///
    /// What the command says.
    pub fn make(program: &Path, dir: &Path, holders: &[&str]) -> Result<Self, String> {
        let certificates = Self::at(program, dir);
        certificates.add(holders)?;
        Ok(certificates)
    }

    pub(super) fn at(program: &Path, dir: &Path) -> Self {
        Self { program: program.to_owned(), dir: dir.to_owned() }
    }

    /// Makes more of them.
    ///
    /// # Errors
    ///
    /// As [`Self::make`].
    pub fn add(&self, holders: &[&str]) -> Result<(), String> {
        let mut command = Command::new(&self.program);
        run(command.args(["cluster", "certificates", "--to"]).arg(&self.dir).args(holders))
    }

    /// Puts a certificate on the list of revoked ones.
    ///
    /// # Errors
    ///
    /// As [`Self::make`].
    pub fn revoke(&self, name: &str) -> Result<(), String> {
        self.add(&["--revoke", name])
    }

    /// The settings of TLS for the holder `name`.
    pub fn settings(&self, name: &str) -> [(&'static str, PathBuf); 4] {
        let file = |name: String| self.dir.join(name);
        [
            ("tls_certificate", file(format!("{name}.pem"))),
            ("tls_key", file(format!("{name}.key"))),
            ("tls_authority", file("authority.pem".to_owned())),
            ("tls_revoked", file("revoked.pem".to_owned())),
        ]
    }

    /// The same as flags.
    pub fn flags(&self, name: &str) -> Vec<String> {
        let flag = |(key, path): &(&str, PathBuf)| {
            format!("--{}={}", key.replace('_', "-"), path.display())
        };
        self.settings(name).iter().map(flag).collect()
    }
}
