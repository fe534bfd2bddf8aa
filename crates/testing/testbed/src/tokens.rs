//! The tokens and permissions of a cluster's clients.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The clients of the production setup, with their permissions. There is no anonymous access.
const CLIENTS: [(&str, &str); 5] = [
    // Some workers of the workload never ignore `default`.
    ("app", "put=tube-* work=tube-* work=default look=tube-* manage=tube-*"),
    ("operator", "put=ops.* manage=ops.*"),
    ("mailer", "put=mail.* work=mail.*"),
    ("billing", "put=pay.* look=pay.*"),
    ("contractor", "work=other work=pay.*"),
];

/// The token file of the members, and one file for each client.
#[derive(Debug)]
pub struct Tokens {
    dir: PathBuf,
    hashes: BTreeMap<&'static str, String>,
}

impl Tokens {
    /// Creates all tokens with the server's own command.
    pub(super) fn create(program: &Path, dir: &Path) -> io::Result<Self> {
        let mut tokens = Self { dir: dir.to_owned(), hashes: BTreeMap::new() };
        for (name, _) in CLIENTS {
            let arguments = ["token", "new", name, "--allow", "put=none"];
            let output = Command::new(program).args(arguments).output()?;
            let line = String::from_utf8_lossy(&output.stderr);
            let hash = line.split_whitespace().find(|word| word.starts_with("sha256:"));
            let hash = hash.ok_or_else(|| io::Error::other(format!("token new: {line}")))?;
            tokens.hashes.insert(name, hash.to_owned());
            replace_private(&tokens.client_file(name), &output.stdout)?;
        }
        tokens.write(None)?;
        Ok(tokens)
    }

    /// Writes the members' file with all permissions except `revoked`, such as `work=pay.*`.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn write(&self, revoked: Option<&str>) -> io::Result<()> {
        let lines = CLIENTS.map(|(name, permissions)| {
            let kept: Vec<_> = permissions.split(' ').filter(|it| Some(*it) != revoked).collect();
            format!("{name}: {} {}\n", self.hashes[name], kept.join(" "))
        });
        replace_private(&self.server_file(), lines.concat().as_bytes())
    }

    pub(super) fn server_file(&self) -> PathBuf {
        self.dir.join("tokens")
    }

    pub(super) fn client_file(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.token"))
    }
}

/// The permissions of a client of the production setup, such as `app`.
pub(super) fn permissions(client: &str) -> Result<Vec<&'static str>, String> {
    let found = CLIENTS.iter().find(|(name, _)| *name == client);
    let (_, permissions) = found.ok_or_else(|| format!("no client is called {client}"))?;
    Ok(permissions.split(' ').collect())
}

/// Replaces a file atomically, because members poll it.
fn replace_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    File::options().write(true).create_new(true).mode(0o600).open(&new)?.write_all(bytes)?;
    fs::rename(new, path)
}
