//! Each command reads the state, plans until nothing is missing, and applies the plan.

use std::path::{Path, PathBuf};

use super::apply::{Applied, Keys, Material};
use super::intent::{Backup, Choices, Decision, Intent, Join, KeySource, Offered, Step};
use super::lock::HostLock;
use super::neighbors;
use super::plan::plan;
use super::refusal::{Refusal, start_command};
use super::state::{HostState, Queue};
use crate::cluster::Cluster;
use crate::configuration::{CA, MemberAddress, TOKENS};
use crate::error::SetupError;
use crate::files::{Directory, find_text};
use crate::layout::Layout;
use crate::retries::Patience;
use crate::token::JoinToken;
use crate::trust::Lineage;
use beanpole_admin::membership::is_conclusive;
use beanpole_declared::Fate;
use beanpole_protocol::admin::{ClusterStatus, Reply, SealedKeys, Setup};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::RealDisk;
use beanpole_tls::KeyFiles;
use beanpole_wal::identity;

/// Reads the member addresses from the queue in a data directory.
type ReadMembers = fn(&Path) -> Vec<String>;

/// A decision for which the caller may have to write a queue, before [`HostLock::carry_out`].
#[derive(Debug)]
pub struct Plan {
    decision: Decision,
    unsealed: Option<KeyFiles>,
    /// The host whose credentials a new directory gets.
    source: Option<Layout>,
    /// The queue comes from a cluster that could tolerate a failure.
    was_redundant: bool,
    /// The address of a member of the backup's cluster that is running without a quorum.
    pub survivor: Option<String>,
}

impl Plan {
    /// Plans a new directory with the queue and the keys of `old`, which is only read.
    ///
    /// # Errors
    ///
    /// Its server is running, or its cluster has a quorum.
    pub async fn copy(
        old: &Layout,
        is_forced: bool,
        members: ReadMembers,
    ) -> Result<Self, SetupError> {
        let plan =
            decide(old, &Intent::Copy, &HostState::read(old).await?, offer(is_forced), members)
                .await?;
        Ok(Self { source: Some(old.clone()), ..plan })
    }

    /// Whether the draft must get a queue. Otherwise the command is a repetition, or only removes data.
    pub fn needs_queue(&self) -> bool {
        self.decision.steps.contains(&Step::Draft { has_queue: true })
    }

    /// The member address and the keys of a restore that is no repetition.
    pub fn restored(&self) -> Option<(String, Keys)> {
        let keys = match self.decision.keys? {
            KeySource::Backup => Keys::Unsealed(self.unsealed.clone()?),
            KeySource::Local => Keys::Local,
            KeySource::New => Keys::New,
            KeySource::Trial => Keys::Trial,
        };
        Some((self.decision.address.as_ref()?.member(), keys))
    }
}

/// Each of these fails before it has changed anything, unless a file cannot be written.
impl HostLock {
    /// Prepares the first member of a new cluster. The jobs in its data directory are kept.
    pub async fn create(
        &self,
        address: &MemberAddress,
        certificate_seconds: u32,
    ) -> Result<Applied, SetupError> {
        let plan =
            self.decide(Intent::Create(address.clone()), offer(false), |_| Vec::new()).await?;
        self.carry_out(&plan, certificate_seconds)
    }

    /// Prepares a member with the keys of the cluster that has invited it, and sets obsolete data aside.
    pub async fn join(
        &self,
        (address, token): (&MemberAddress, &JoinToken),
        choices: &Choices,
        certificate_seconds: u32,
    ) -> Result<Applied, SetupError> {
        let state = HostState::read(&self.layout).await?;
        let (decision, material) = self.plan_join((address, token), choices, &state).await?;
        self.apply(&decision, Material { certificate_seconds, ..material }).await
    }

    async fn plan_join<'a>(
        &self,
        (address, token): (&MemberAddress, &'a JoinToken),
        choices: &Choices,
        state: &HostState,
    ) -> Result<(Decision, Material<'a>), SetupError> {
        let (layout, &Choices { replaced, is_fresh, is_forced, .. }) = (&self.layout, choices);
        let intent = Intent::Join(Join {
            address: address.clone(),
            invitation: token.name(),
            replaced,
            is_fresh,
        });
        match plan(&intent, state, &offer(is_forced)) {
            Err(Refusal::NeedsCluster) => {}
            planned => return Ok((planned.map_err(|it| it.explain(layout))?, Material::default())),
        }
        let cluster = match state.queue {
            Queue::None => Cluster::find(token).await?,
            _ if is_fresh => Cluster::find_once(token).await?,
            _ => Cluster::find_once(token).await.map_err(|error| {
                SetupError::Refused(format!(
                    "cannot check the data in {} against the token's cluster: {error}. To start it as it is, run `{}`",
                    layout.data_dir.display(),
                    start_command(layout)
                ))
            })?,
        };
        let offered = Offered { cluster: Some(cluster.lineage().await), ..offer(is_forced) };
        let judge = |status| plan(&intent, state, &Offered { status, ..offered.clone() });
        let is_certain = |it: &ClusterStatus| is_conclusive(it, replaced);
        let mut certain = None;
        let if_unsettled = |status: &Option<ClusterStatus>| {
            certain = status.clone().filter(is_certain).or(certain.take());
            let is_in_doubt = certain.is_none() && replaced.is_some() && !is_forced;
            let is_refused = matches!(
                judge(certain.clone()),
                Err(Refusal::AddressInUse(_) | Refusal::Replacement(_))
            );
            (is_in_doubt || is_refused).then(String::new)
        };
        let last = Patience::DETECTION.retry(if_unsettled, || cluster.members()).await;
        let status = last.clone().filter(is_certain).or(certain).or(last);
        let decision = judge(status).map_err(|it| it.explain(layout))?;
        Ok((decision, Material { invitation: Some((token, cluster)), ..Material::default() }))
    }

    /// Makes the refusals that need no backup, and returns the draft in which to open one.
    pub async fn begin_restore(
        &self,
        address: &MemberAddress,
        choices: &Choices,
    ) -> Result<PathBuf, SetupError> {
        let intent = Intent::Restore(address.clone(), choices.clone());
        match plan(&intent, &HostState::read(&self.layout).await?, &offer(false)) {
            Ok(_) | Err(Refusal::NeedsBackup) => self.new_draft(),
            Err(refusal) => Err(refusal.explain(&self.layout)),
        }
    }

    /// Plans the first member of a cluster from the backup with this cluster id, last log entry and keys.
    pub async fn plan_restore(
        &self,
        (address, choices): (&MemberAddress, &Choices),
        (cluster, entry, sealed): (&str, u64, Option<&SealedKeys>),
        unsealed: Option<KeyFiles>,
        members: ReadMembers,
    ) -> Result<Plan, SetupError> {
        let addresses = sealed.map(|it| it.addresses.clone()).unwrap_or_default();
        let backup = Backup {
            addresses,
            ..backup((cluster, entry), sealed.map(|it| it.ca.as_str()), unsealed.as_ref())
        };
        let offered = Offered { backup: Some(backup), ..offer(choices.is_forced) };
        let intent = Intent::Restore(address.clone(), choices.clone());
        Ok(Plan { unsealed, ..self.decide(intent, offered, members).await? })
    }

    /// Plans a restore for a single server or a manual setup.
    pub async fn plan_data_restore(&self, is_forced: bool) -> Result<Plan, SetupError> {
        self.decide(Intent::RestoreData, offer(is_forced), |_| Vec::new()).await
    }

    /// Plans a new cluster from this member's queue. `is_confirmed` tells whether the operator has given up a cluster.
    pub async fn plan_recovery(
        &self,
        is_confirmed: impl Fn(u128) -> bool,
        is_forced: bool,
        members: ReadMembers,
    ) -> Result<Plan, SetupError> {
        let state = HostState::read(&self.layout).await?;
        let confirmed = state.former_clusters().find(|it| is_confirmed(*it));
        decide(&self.layout, &Intent::Recover { confirmed }, &state, offer(is_forced), members)
            .await
    }

    /// Plans what the last process of a declared member has recorded for its data. `is_alone` says that it is the only
    /// listed peer.
    pub async fn plan_declared_start(
        &self,
        address: &MemberAddress,
        is_alone: bool,
        may_recover: bool,
    ) -> Result<Plan, SetupError> {
        let intent = Intent::Declared { address: address.clone(), is_alone, may_recover };
        self.decide(intent, offer(false), |_| Vec::new()).await
    }

    /// Gives an empty peer new keys, or those in the reply of a cluster with this CA and generation.
    pub(crate) fn take_declared_keys(
        &self,
        cluster: Option<(&str, u64, Reply)>,
    ) -> Result<(), SetupError> {
        let (mut offered, mut material) = (offer(false), Material::default());
        if let Some((ca, generation, reply)) = cluster {
            offered.cluster = Some(Lineage::of(ca, std::iter::empty(), generation));
            material.receive(ca.to_owned(), reply)?;
        }
        let planned = plan(&Intent::DeclaredKeys, &HostState::read_files(&self.layout)?, &offered);
        self.apply_now(&planned.map_err(|it| it.explain(&self.layout))?, material).map(drop)
    }

    /// Takes the steps of a plan. Only a new certificate needs `certificate_seconds`.
    pub fn carry_out(&self, plan: &Plan, certificate_seconds: u32) -> Result<Applied, SetupError> {
        if plan.was_redundant {
            // The new queue is in the draft, unless it is a copy. A repeated command has none.
            let copy = plan.source.as_ref().map(|_| self.layout.data_dir.clone());
            let dir = copy.or_else(|| plan.needs_queue().then(|| self.draft()));
            dir.into_iter().try_for_each(note_redundancy)?;
        }
        let source = plan.source.as_ref().map(Layout::credentials);
        let mut material = Material::of_backup(plan.unsealed.as_ref());
        // The backup's file would bring back the lines that have been deleted since.
        let tokens = plan.unsealed.as_ref().and_then(|keys| self.tokens_file_under(keys.ca()));
        material.files.extend(tokens.map(|text| (TOKENS.to_owned(), text)));
        self.apply_now(&plan.decision, Material { certificate_seconds, source, ..material })
    }

    /// The tokens file of this host, if it has that CA and the file is not lost.
    fn tokens_file_under(&self, ca: &str) -> Option<String> {
        let read = |name| self.layout.credentials().read(name).ok();
        read(CA).filter(|own| own == ca).and(read(TOKENS)).filter(|text| !text.is_empty())
    }

    async fn decide(
        &self,
        intent: Intent,
        offered: Offered,
        members: ReadMembers,
    ) -> Result<Plan, SetupError> {
        decide(&self.layout, &intent, &HostState::read(&self.layout).await?, offered, members).await
    }
}

async fn decide(
    layout: &Layout,
    intent: &Intent,
    state: &HostState,
    mut offered: Offered,
    members: ReadMembers,
) -> Result<Plan, SetupError> {
    if let Err(Refusal::NeedsNeighbors(own)) = plan(intent, state, &offered) {
        let own = own.or_else(|| manual_address(layout));
        let mut known = members(&layout.data_dir);
        known.extend(offered.backup.iter().flat_map(|it| it.addresses.clone()));
        offered.neighbors = Some(neighbors::find(own.as_ref(), known).await);
    }
    let decision = plan(intent, state, &offered).map_err(|it| it.explain(layout))?;
    let former_members = match intent {
        Intent::Recover { .. } | Intent::Copy => members(&layout.data_dir).len(),
        Intent::Restore(_, Choices { is_trial: false, is_declared: false, .. }) => {
            offered.backup.as_ref().map_or(0, |it| it.addresses.len())
        }
        _ => 0,
    };
    let answers = offered.neighbors.into_iter().flat_map(|it| it.answers);
    let mut survivors = answers.filter(|it| {
        !it.has_quorum && offered.backup.as_ref().is_some_and(|backup| backup.cluster == it.cluster)
    });
    Ok(Plan {
        decision,
        unsealed: None,
        source: None,
        was_redundant: former_members >= Setup::REDUNDANT_VOTERS_MIN,
        survivor: survivors.next().map(|it| it.address),
    })
}

/// Lets the new cluster in `dir` tell its lost members from a single server that is meant to be alone.
fn note_redundancy(dir: PathBuf) -> Result<(), SetupError> {
    let Ok(Some(identity)) = identity::read(&RealDisk, &dir) else { return Ok(()) };
    let notes = [(Setup::WAS_REDUNDANT.to_owned(), (0, "yes".to_owned()))].into();
    let cluster = format!("{:032x}", identity.owner.cluster);
    Directory(dir).write(Setup::NOTES_FILE, &Setup::notes_text(&cluster, &notes))
}

/// Makes the refusals of a declared start, whether or not the member is running. It changes nothing.
pub(crate) fn check_declared(
    layout: &Layout,
    address: &MemberAddress,
    is_alone: bool,
) -> Result<(), SetupError> {
    let intent = Intent::Declared { address: address.clone(), is_alone, may_recover: false };
    plan(&intent, &HostState::read_files(layout)?, &offer(false))
        .map(drop)
        .map_err(|it| it.explain(layout))
}

pub(crate) fn fate_of(layout: &Layout) -> Result<Option<Fate>, SetupError> {
    Ok(HostState::read_files(layout)?.fate)
}

pub(super) fn offer(is_forced: bool) -> Offered {
    Offered {
        is_forced,
        now_ms: SystemClock::new(None).wall_nanos() / 1_000_000,
        ..Offered::default()
    }
}

/// `ca` is the fingerprint in the backup.
pub(super) fn backup(
    (cluster, entry): (&str, u64),
    ca: Option<&str>,
    unsealed: Option<&KeyFiles>,
) -> Backup {
    let of_keys = |keys: &KeyFiles| {
        let generation = keys
            .files()
            .find(|it| it.0 == KeyFiles::GENERATION)
            .and_then(|it| it.1.trim().parse().ok());
        Lineage::of(keys.ca(), keys.former_cas(), generation.unwrap_or(0))
    };
    let lineage = unsealed
        .map(of_keys)
        .or_else(|| Some(Lineage { ca: ca?.to_owned(), ..Lineage::default() }));
    Backup {
        cluster: cluster.to_owned(),
        entry,
        lineage,
        is_unsealed: unsealed.is_some(),
        addresses: Vec::new(),
    }
}

/// The member address in a configuration that was written by hand.
fn manual_address(layout: &Layout) -> Option<MemberAddress> {
    let config: toml_edit::DocumentMut = find_text(&layout.config).ok()??.parse().ok()?;
    ["listen", "address"]
        .iter()
        .find_map(|key| MemberAddress::of_peer(config.get("cluster")?.get(key)?.as_str()?, 0).ok())
}
