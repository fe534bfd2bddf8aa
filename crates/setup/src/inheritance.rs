//! Gives a restored or recovered queue the keys of its predecessor, and a higher generation.

use std::path::{Path, PathBuf};

use super::configuration;
use super::error::{SetupError, cannot};
use super::files::Directory;
use super::layout::Layout;
use super::member::{CREATE, ORIGIN};
use super::redeem::Pinned;
use super::replacement::{Replacement, is_in_use};
use super::token::{JoinToken, read_argument};
use beanpole_admin::survey;
use beanpole_storage::identity;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_tls::{KeyFiles, RecoveryKey};

/// This file names the backup from which the member was restored, followed by [`WITH_KEYS`] if it got the old keys.
const RESTORED_FROM: &str = "restored-from";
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

    /// Whether the member already comes from this backup, and if so whether with the old keys.
    pub fn earlier(&self) -> Option<bool> {
        let text = self.layout.credentials().find(RESTORED_FROM).ok()??;
        let (name, has_keys) =
            text.strip_suffix(WITH_KEYS).map_or((&*text, false), |it| (it, true));
        (name == self.name && self.layout.has_data()).then_some(has_keys)
    }

    /// Whether this host has the keys of the backup's cluster. `key_id` is that of the backup's recovery key.
    pub fn has_local_keys(&self, key_id: Option<&str>) -> bool {
        let dir = &self.layout.data_dir;
        let Ok(Some(local)) = KeyFiles::read(dir) else { return false };
        let identity = identity::read(&RealDisk, dir).ok().flatten();
        key_id == Some(local.recovery_key().id().as_str())
            || identity.is_some_and(|it| format!("{:032x}", it.owner.cluster) == self.cluster)
            || self.earlier() == Some(true)
    }

    /// Whether this host has keys that have replaced those of the backup.
    pub fn has_newer_keys(&self, unsealed: &KeyFiles) -> bool {
        let local = KeyFiles::read(&self.layout.data_dir).ok().flatten();
        local.is_some_and(|it| it.have_replaced(unsealed))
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
    let is_literal = RecoveryKey::is_meant_by(argument) && !Path::new(argument).is_file();
    let text = read_argument(argument, is_literal).unwrap_or_default();
    // A file may have all that the command has printed, also as JSON.
    let mut words = text.split(|it: char| it.is_whitespace() || it == '"');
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
        if path.is_file() && name != RESTORED_FROM {
            new.write(&name, &old.read(&name)?)?;
        }
    }
    new.write(ORIGIN, CREATE)?;
    raise_generation(&new, 0).map(|()| true)
}

/// Sets the data of a stopped member aside if it cannot serve the token's cluster: it is of an older generation, was
/// rolled back, or is the member that is to be `replaced`. Returns where the data is now.
///
/// # Errors
///
/// The token is refused or the server is running, and nothing has changed; or an error of the disk.
pub async fn retire_obsolete(
    layout: &Layout,
    token: &JoinToken,
    replaced: Option<u64>,
) -> Result<Option<PathBuf>, SetupError> {
    let (dir, data) = (layout.credentials(), &layout.data_dir);
    let is_replaced = match identity::read(&RealDisk, data) {
        Ok(Some(identity)) => Some(identity.owner.member) == replaced && !is_in_use(data),
        Ok(None) if !data.join("wal").exists() => return Ok(None),
        _ => replaced.is_some(),
    };
    layout.require_own_credentials()?;
    // Without credentials, it is the data of a server that this command knows nothing about.
    let Some(ca) = dir.find(configuration::CA)? else { return Ok(None) };
    // A member that has joined can repeat the command while the others are down.
    let Ok(cluster) = Pinned::find_once(token).await else { return Ok(None) };
    drop(survey(&token.addresses, &cluster.tls).await);
    let is_superseded = cluster.generation() > KeyFiles::generation_in(&dir.0)?;
    let is_obsolete = (is_replaced || is_superseded) && cluster.has_had(&ca).await;
    if !(data.join("rolled-back").exists() || is_obsolete) {
        return Ok(None);
    }
    let replacement = Replacement::begin(layout)?;
    // The claim moves into place with the draft, so that the use is not spent again.
    cluster.redeem(&credentials(&replacement.draft()), None).await?;
    replacement.commit()
}

fn credentials(data_dir: &Path) -> Directory {
    Directory(data_dir.join(KeyFiles::DIRECTORY))
}

/// The time makes it higher than that of a recovery which this backup or member knows nothing about.
fn raise_generation(dir: &Directory, known: u64) -> Result<(), SetupError> {
    let now_ms = SystemClock::new(None).wall_nanos() / 1_000_000;
    let next = KeyFiles::generation_in(&dir.0)?.max(known).saturating_add(1).max(now_ms);
    dir.write(KeyFiles::GENERATION, &format!("{next}\n"))
}
