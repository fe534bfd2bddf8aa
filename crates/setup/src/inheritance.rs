//! Gives a restored or recovered queue the keys of its predecessor, and a higher generation.

use std::path::Path;

use super::configuration::{self, MemberAddress};
use super::error::{SetupError, cannot};
use super::files::Directory;
use super::layout::Layout;
use super::member::{CREATE, INVITATION, JOIN, ORIGIN, prepare_first};
use super::replacement::{cluster_in, previous_dirs};
use super::token::read_argument;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_tls::{KeyFiles, RecoveryKey, certificate_host, fingerprint};

/// This file names the last backup that was restored here, followed by [`WITH_KEYS`] if it got the old keys. It
/// outlasts a recovery and a `join`, because a supervisor may still repeat that command.
pub(crate) const RESTORED_FROM: &str = "restored-from";
const WITH_KEYS: &str = " with its keys";

/// Where the first member of a restored cluster gets its keys.
#[derive(Debug)]
#[non_exhaustive]
pub enum Keys {
    /// From the backup.
    Unsealed(KeyFiles),
    /// From the member that it replaces on this host.
    Local,
    /// They are new.
    New,
    /// They are new, and the generation is the lowest.
    Trial,
}

/// A backup that is restored in place of a member's data.
#[derive(Debug)]
pub struct Restore<'a> {
    layout: &'a Layout,
    cluster: &'a str,
    name: String,
}

impl<'a> Restore<'a> {
    /// For the backup of `cluster` that ends with this log entry.
    pub fn new(layout: &'a Layout, cluster: &'a str, entry: u64) -> Self {
        Self { layout, cluster, name: format!("{cluster} {entry}") }
    }

    /// Whether this backup was restored here before. `has_key` says that the recovery key is given now.
    ///
    /// # Errors
    ///
    /// An earlier restore was different, and this one would undo the work since then.
    pub fn is_repeated(&self, has_key: bool) -> Result<bool, SetupError> {
        let mark = self.layout.credentials().find(RESTORED_FROM)?;
        let Some(mark) = mark.filter(|_| self.layout.has_data()) else { return Ok(false) };
        match mark.strip_prefix(&self.name) {
            Some(WITH_KEYS) => Ok(true),
            Some("") if !has_key => Ok(true),
            Some("") => Err(self.differs("without the recovery key")),
            _ => Err(self.differs("from another backup")),
        }
    }

    /// Completes the files of a repeated restore, which may have been interrupted.
    ///
    /// # Errors
    ///
    /// The address has changed, or a file cannot be written.
    pub fn resume(
        &self,
        address: &MemberAddress,
        certificate_seconds: u32,
    ) -> Result<(), SetupError> {
        match configuration::address(&self.layout.config)? {
            Some(old) if old != address.member() => Err(self.differs(&format!("as {old}"))),
            _ if self.layout.credentials().find(ORIGIN)?.as_deref() == Some(JOIN) => Ok(()),
            _ => prepare_first(self.layout, address, certificate_seconds),
        }
    }

    fn differs(&self, how: &str) -> SetupError {
        SetupError::Refused(format!(
            "this member was already restored {how}: pass --again to set its data aside and restore anew, or start it \
             with `beanpole --config {}`",
            self.layout.config.display()
        ))
    }

    /// The base port that is configured here, or else the one that `host` or another member has among the `old` addresses.
    pub fn old_port(&self, host: &str, old: &[String]) -> Option<u16> {
        let configured = configuration::address(&self.layout.config).ok().flatten();
        let own = old.iter().find(|it| certificate_host(it) == certificate_host(host));
        configuration::base_port(configured.as_ref().or(own).or(old.first())?)
    }

    /// Whether this host has the keys of the backup's cluster, or their successors. `ca` is the fingerprint in the
    /// backup. One from 0.3.0 has none, so that of this host's data from the same cluster counts too.
    pub fn has_local_keys(&self, ca: Option<&str>) -> bool {
        let dir = &self.layout.data_dir;
        let Ok(Some(local)) = KeyFiles::read(dir) else { return false };
        let known: Vec<_> = local.former_cas().chain([local.ca()]).map(fingerprint).collect();
        previous_dirs(dir)
            .chain([dir.clone()])
            .filter(|dir| cluster_in(dir).is_some_and(|id| format!("{id:032x}") == self.cluster))
            .filter_map(|dir| Some(fingerprint(KeyFiles::read(&dir).ok()??.ca())))
            .chain(ca.map(str::to_owned))
            .any(|ca| known.contains(&ca))
    }

    /// Whether this host has keys that have replaced those of the backup, or are replacing them.
    pub fn has_newer_keys(&self, unsealed: &KeyFiles) -> bool {
        let Ok(Some(local)) = KeyFiles::read(&self.layout.data_dir) else { return false };
        let outgoing = self.layout.is_rotating().then(|| local.ca());
        local.former_cas().chain(outgoing).any(|it| it == unsealed.ca())
    }

    /// Writes the credentials of the new data directory `to`. New keys come later, with the configuration.
    ///
    /// # Errors
    ///
    /// A file cannot be read or written.
    pub fn write_credentials(&self, keys: &Keys, to: &Path) -> Result<(), SetupError> {
        let (dir, local) = (credentials(to), self.layout.credentials());
        match keys {
            Keys::Local => _ = inherit_credentials(&self.layout.data_dir, to)?,
            Keys::Unsealed(files) => {
                files.files().try_for_each(|(name, text)| dir.write(name, text))?;
                raise_generation(&dir, KeyFiles::generation_in(&local.0).unwrap_or(0))?;
            }
            Keys::New => raise_generation(&dir, 0)?,
            Keys::Trial => return Ok(()),
        }
        // A supervisor may still start this member with its `join` command.
        if let Some(invitation) = local.find(INVITATION)? {
            dir.write(INVITATION, &invitation)?;
        }
        let suffix = if matches!(keys, Keys::Local | Keys::Unsealed(_)) { WITH_KEYS } else { "" };
        dir.write(RESTORED_FROM, &format!("{}{suffix}", self.name))
    }
}

/// Reads a recovery key from an argument: the key itself, a file with it, or `-` for standard input.
///
/// # Errors
///
/// It is no such key. The message never repeats the argument.
pub fn read_recovery_key(argument: &str) -> Result<RecoveryKey, SetupError> {
    let quotes = ['"', '\''];
    let is_literal = RecoveryKey::is_meant_by(argument.trim_start_matches(quotes))
        && !Path::new(argument).is_file();
    let text = read_argument(argument, is_literal).unwrap_or_default();
    // A file may have all that the command has printed, also as JSON.
    let mut words = text.split(|it: char| it.is_whitespace() || quotes.contains(&it));
    let invalid = "invalid recovery key: expected the whole key that `beanpole cluster recovery-key` has printed, a \
                   readable file that contains it, or - for standard input";
    words.find_map(RecoveryKey::parse).ok_or_else(|| SetupError::Invalid(invalid.to_owned()))
}

/// Copies the credentials of the member in the data directory `from` to the first member of its successor in `to`.
/// Returns false if it has none.
///
/// # Errors
///
/// A file cannot be read or written.
pub fn inherit_credentials(from: &Path, to: &Path) -> Result<bool, SetupError> {
    if !Layout::has_credentials(from) {
        return Ok(false);
    }
    let (old, new) = (credentials(from), credentials(to));
    for name in RealDisk.list(&old.0).map_err(cannot("list", &old.0))? {
        let path = old.path(&name);
        // The server's user could otherwise have root copy any file for it.
        if path.is_symlink() {
            return Err(SetupError::Refused(format!(
                "{} must not be a symbolic link",
                path.display()
            )));
        }
        if path.is_file() {
            new.write(&name, &old.read(&name)?)?;
        }
    }
    new.write(ORIGIN, CREATE)?;
    raise_generation(&new, 0).map(|()| true)
}

pub(crate) fn credentials(data_dir: &Path) -> Directory {
    Directory(data_dir.join(KeyFiles::DIRECTORY))
}

/// The time makes it higher than that of a recovery which this backup or member knows nothing about.
fn raise_generation(dir: &Directory, known: u64) -> Result<(), SetupError> {
    let now_ms = SystemClock::new(None).wall_nanos() / 1_000_000;
    let next = KeyFiles::generation_in(&dir.0)?.max(known).saturating_add(1).max(now_ms);
    dir.write(KeyFiles::GENERATION, &format!("{next}\n"))
}
