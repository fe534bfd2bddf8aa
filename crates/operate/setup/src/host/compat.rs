//! The procedures that 0.4.0 exports. Each is a part of a plan, and the program uses none of them.

use std::path::{Path, PathBuf};

use super::apply::{Applied, Keys, Material};
use super::commands::{Choices, backup, offer};
use super::intent::{Backup, Decision, Intent, KeySource, Neighbors, Offered, Step};
use super::lock::HostLock;
use super::plan::{self, plan};
use super::refusal::Refusal;
use super::state::HostState;
use crate::configuration::MemberAddress;
use crate::error::SetupError;
use crate::layout::Layout;
use crate::token::JoinToken;
use beanpole_tls::KeyFiles;

/// Like [`HostLock::create`], for a caller that has locked the directory.
pub fn prepare_first(
    layout: &Layout,
    address: &MemberAddress,
    certificate_seconds: u32,
) -> Result<(), SetupError> {
    let offered = Offered { neighbors: Some(Neighbors::default()), ..offer(false) };
    let decision = ask(layout, |state| plan(&Intent::Create(address.clone()), state, &offered))?;
    complete(layout, decision.steps, address, certificate_seconds)
}

/// Like [`prepare_first`], for a data directory that has just been replaced. Its address may change.
pub fn prepare_restored(
    layout: &Layout,
    address: &MemberAddress,
    certificate_seconds: u32,
) -> Result<(), SetupError> {
    let keys = ask(layout, |state| Ok(plan::missing_keys(&state.credentials)))?;
    complete(
        layout,
        [keys, vec![Step::Certify, Step::Configure]].concat(),
        address,
        certificate_seconds,
    )
}

/// Like [`HostLock::join`], for a caller that has locked the directory. It sets no data aside.
pub async fn prepare_joining(
    layout: &Layout,
    address: &MemberAddress,
    token: &JoinToken,
) -> Result<(), SetupError> {
    let (host, state) = (HostLock::held_by_caller(layout), HostState::read_files(layout)?);
    let (mut decision, material) =
        host.plan_join((address, token), &Choices::default(), &state).await?;
    if decision.steps.contains(&Step::Commit) {
        return Err(Refusal::Occupied.explain(layout));
    }
    // Only a new member learns the lifetime of certificates here.
    decision
        .steps
        .retain(|it| !matches!(it, Step::Certify | Step::Configure) || !state.has_identity());
    host.apply(&decision, material).await.map(drop)
}

/// Whether the member has joined with `token`, and was then restored or recovered as the first of a new cluster.
pub fn has_left(layout: &Layout, token: &JoinToken) -> bool {
    HostState::read_files(layout).is_ok_and(|state| plan::has_left(&token.name(), &state))
}

/// The part of [`HostLock::join`] that sets obsolete data aside. Returns where that is now.
pub async fn retire_obsolete(
    layout: &Layout,
    token: &JoinToken,
    replaced: Option<u64>,
    is_fresh: bool,
) -> Result<Option<PathBuf>, SetupError> {
    let (host, state) = (HostLock::take(layout)?, HostState::read(layout).await?);
    // The caller passes the real address to `prepare_joining`.
    let address = MemberAddress::of_peer(state.configured_address().unwrap_or("localhost"), 1)?;
    let choices = Choices { replaced, is_fresh, is_forced: true, ..Choices::default() };
    if state.queue == Default::default() {
        return Ok(None);
    }
    let (mut decision, material) = host.plan_join((&address, token), &choices, &state).await?;
    decision.steps.retain(|it| !matches!(it, Step::Certify | Step::Configure));
    Ok(host.apply(&decision, material).await?.previous)
}

/// Copies the credentials of the member in the data directory `from` to the first member of a new cluster in `to`.
/// Returns false if it has none.
pub fn inherit_credentials(from: &Path, to: &Path) -> Result<bool, SetupError> {
    let old = bare(from);
    let steps = ask(&old, |state| Ok(plan::inherited_keys(state, &offer(false))))?;
    let has_any = !steps.is_empty();
    take(&bare(to), steps, Material { source: Some(old.credentials()), ..Material::default() })
        .map(|_| has_any)
}

/// A backup that is restored in place of a member's data. [`HostLock::plan_restore`] makes all of these decisions.
#[derive(Debug)]
pub struct Restore<'a> {
    layout: &'a Layout,
    name: (&'a str, u64),
}

impl<'a> Restore<'a> {
    /// For the backup of `cluster` that ends with this log entry.
    pub fn new(layout: &'a Layout, cluster: &'a str, entry: u64) -> Self {
        Self { layout, name: (cluster, entry) }
    }

    /// Whether this backup was restored here before. `has_key` says that the recovery key is given now.
    pub fn is_repeated(&self, has_key: bool) -> Result<bool, SetupError> {
        ask(self.layout, |state| {
            plan::is_restored(
                &Backup { is_unsealed: has_key, ..backup(self.name, None, None) },
                state,
            )
        })
    }

    /// Completes the files of a repeated restore.
    pub fn resume(
        &self,
        address: &MemberAddress,
        certificate_seconds: u32,
    ) -> Result<(), SetupError> {
        let steps = ask(self.layout, |state| plan::resumed_restore(address, state))?;
        complete(self.layout, steps, address, certificate_seconds)
    }

    /// The base port that is configured here, or else the one that `host` or another member has among the `old` addresses.
    pub fn old_port(&self, host: &str, old: &[String]) -> Option<u16> {
        plan::old_port(host, old, &HostState::read_files(self.layout).unwrap_or_default())
    }

    /// Whether this host has the keys of the backup's cluster, or newer ones. `ca` is the fingerprint in the backup.
    pub fn has_local_keys(&self, ca: Option<&str>) -> bool {
        self.is_local(&backup(self.name, ca, None))
    }

    /// Whether this host has keys that have replaced those of the backup, or are replacing them.
    pub fn has_newer_keys(&self, unsealed: &KeyFiles) -> bool {
        self.is_local(&backup(self.name, None, Some(unsealed)))
    }

    fn is_local(&self, backup: &Backup) -> bool {
        HostState::read_files(self.layout)
            .is_ok_and(|state| plan::key_source(backup, &state) == KeySource::Local)
    }

    /// Writes the credentials of the new data directory `to`.
    pub fn write_credentials(&self, keys: &Keys, to: &Path) -> Result<(), SetupError> {
        let (source, unsealed) = match keys {
            Keys::Unsealed(files) => (KeySource::Backup, Some(files)),
            Keys::Local => (KeySource::Local, None),
            Keys::New => (KeySource::New, None),
            Keys::Trial => (KeySource::Trial, None),
        };
        let backup = backup(self.name, None, unsealed);
        let offered = Offered { backup: Some(backup.clone()), ..offer(false) };
        let steps =
            ask(self.layout, |state| Ok(plan::restored_keys(source, &backup, state, &offered)))?;
        take(
            &bare(to),
            steps,
            Material { source: Some(self.layout.credentials()), ..Material::of_backup(unsealed) },
        )
        .map(drop)
    }
}

/// A [`HostLock`] with a draft. Unless that is committed, dropping this leaves the directory as it was.
#[derive(Debug)]
pub struct Replacement(HostLock);

impl Replacement {
    /// Creates the empty [`Self::draft`], unless a server or another command uses the directory.
    pub fn begin(layout: &Layout) -> Result<Self, SetupError> {
        let host = HostLock::require_no_server(layout).and_then(|()| HostLock::take(layout))?;
        host.new_draft().map(|_| Self(host))
    }

    /// The same as [`HostLock::is_interrupted`].
    pub fn is_interrupted(dir: &Path) -> bool {
        HostLock::is_interrupted(dir)
    }

    /// The ids of the clusters whose data has made way for the present queue.
    pub fn former_clusters(&self) -> Vec<u128> {
        HostState::read_files(&self.0.layout).unwrap_or_default().former_clusters().collect()
    }

    /// The directory for the new contents.
    pub fn draft(&self) -> PathBuf {
        self.0.draft()
    }

    /// Moves the draft into place. Returns where the previous contents are, if there were any.
    pub fn commit(self) -> Result<Option<PathBuf>, SetupError> {
        self.0.commit()
    }
}

/// This is exported too. The lock does the work.
impl Drop for Replacement {
    fn drop(&mut self) {}
}

impl Layout {
    /// Refuses to restore a member over a manual set-up, and a trial over any member or queue.
    pub fn check_for_restore(&self, is_trial: bool) -> Result<(), SetupError> {
        ask(self, |state| plan::require_restorable(is_trial, state))
    }
}

pub(crate) fn start_over(layout: &Layout, keeps_data: bool) -> Result<Option<PathBuf>, SetupError> {
    let _alone = HostLock::take(layout)?;
    Ok(take(layout, plan::emptying(keeps_data), Material::default())?.previous)
}

fn ask<T>(
    layout: &Layout,
    decide: impl FnOnce(&HostState) -> Result<T, Refusal>,
) -> Result<T, SetupError> {
    decide(&HostState::read_files(layout)?).map_err(|it| it.explain(layout))
}

fn take(layout: &Layout, steps: Vec<Step>, material: Material<'_>) -> Result<Applied, SetupError> {
    HostLock::held_by_caller(layout).apply_now(&Decision { steps, ..Decision::default() }, material)
}

fn complete(
    layout: &Layout,
    steps: Vec<Step>,
    address: &MemberAddress,
    certificate_seconds: u32,
) -> Result<(), SetupError> {
    let decision = Decision { steps, address: Some(address.clone()), ..Decision::default() };
    HostLock::held_by_caller(layout)
        .apply_now(&decision, Material { certificate_seconds, ..Material::default() })
        .map(drop)
}

/// A data directory without a configuration file.
fn bare(dir: &Path) -> Layout {
    Layout { config: PathBuf::new(), data_dir: dir.to_owned(), is_service: false }
}
