//! Decides what `join` does with a data directory that is not empty: start it, set it aside, or refuse.
//!
//! The CA does not identify a cluster, because a restored or recovered one keeps it. The generation must match too.

use std::path::PathBuf;

use super::configuration;
use super::error::SetupError;
use super::inheritance::{RESTORED_FROM, credentials};
use super::layout::Layout;
use super::member::{CREATE, INVITATION, JOIN, ORIGIN, occupied};
use super::redeem::{Pinned, claim_file};
use super::replacement::{Replacement, is_in_use};
use super::token::{JoinToken, Secret};
use beanpole_storage::identity;
use beanpole_system::disk::RealDisk;
use beanpole_tls::KeyFiles;

/// Whether the member has joined with `token`, and was then restored or recovered as the first of a new cluster.
pub fn has_left(layout: &Layout, token: &JoinToken) -> bool {
    layout.has_data()
        && has_text(layout, ORIGIN, CREATE)
        && has_text(layout, INVITATION, &token.name())
}

/// Sets the data of a stopped member aside if it cannot serve the token's cluster: it has an older generation or CA,
/// was rolled back, or is the member that is to be `replaced`. With `is_fresh`, so is any data that did not come with
/// this token. Returns where the data is now.
///
/// # Errors
///
/// The token is refused, the data may be of another cluster, or the server is running, and nothing has changed; or an
/// error of the disk.
pub async fn retire_obsolete(
    layout: &Layout,
    token: &JoinToken,
    replaced: Option<u64>,
    is_fresh: bool,
) -> Result<Option<PathBuf>, SetupError> {
    let (dir, data) = (layout.credentials(), &layout.data_dir);
    let is_replaced = match identity::read(&RealDisk, data) {
        Ok(Some(identity)) => Some(identity.owner.member) == replaced && !is_in_use(data),
        Ok(None) if !data.join("wal").exists() => return Ok(None),
        _ => replaced.is_some(),
    };
    layout.require_own_credentials()?;
    configuration::check(&layout.config)?;
    if is_fresh && !has_text(layout, INVITATION, &token.name()) {
        return retire(layout, &Pinned::find_once(token).await?, token).await;
    }
    let ca = dir.find(configuration::CA)?.ok_or_else(|| occupied(layout))?;
    let is_unusable = is_replaced || data.join("rolled-back").exists();
    // A member that has joined can repeat the command while the others are down.
    if !is_unusable && dir.find(&claim_file(token))?.is_some() {
        if has_text(layout, ORIGIN, JOIN) {
            // 0.3.0 did not record it.
            dir.keep(INVITATION, || Ok(token.name()))?;
        }
        return Ok(None);
    }
    let cluster = Pinned::find_once(token).await.map_err(|error| {
        SetupError::Refused(format!(
            "cannot check the data in {} against the token's cluster: {error}. To start it as it is, run `beanpole \
             --config {}`",
            data.display(),
            layout.config.display()
        ))
    })?;
    if !cluster.has_had(&ca).await {
        return Err(occupied(layout));
    }
    let generation = KeyFiles::generation_in(&dir.0)?;
    if cluster.generation() < generation {
        return Err(SetupError::Refused(format!(
            "the data in {} is from a restore or recovery that has superseded the token's cluster: stop the members \
             of that cluster instead. To give up the newer data, pass --fresh",
            data.display()
        )));
    }
    // Only a removed member can miss a whole rotation.
    let is_rotated_out = cluster.ca != ca && !layout.is_rotating();
    if is_unusable || is_rotated_out || cluster.generation() > generation {
        return retire(layout, &cluster, token).await;
    }
    // From now on, this token also starts the member while the others are down.
    dir.write(&claim_file(token), &Secret::random(32).0).map(|()| None)
}

async fn retire(
    layout: &Layout,
    cluster: &Pinned<'_>,
    token: &JoinToken,
) -> Result<Option<PathBuf>, SetupError> {
    let replacement = Replacement::begin(layout)?;
    let draft = credentials(&replacement.draft());
    // The claim moves into place with the draft, so that the use is not spent again.
    for name in [claim_file(token).as_str(), RESTORED_FROM] {
        if let Some(text) = layout.credentials().find(name)? {
            draft.write(name, &text)?;
        }
    }
    cluster.redeem(&draft, None).await?;
    replacement.commit()
}

fn has_text(layout: &Layout, file: &str, text: &str) -> bool {
    layout.credentials().find(file).is_ok_and(|it| it.as_deref() == Some(text))
}
