//! Reads the files of a host. An I/O error is never taken for a missing file.

use std::io::ErrorKind;
use std::path::Path;

use toml::Value;

use super::exchange::{PREVIOUS, is_in_use};
use super::state::{Config, Credentials, FATE, HostState, Mark, Queue, Server};
use crate::cluster::CLAIM_SUFFIX;
use crate::configuration::{self, CA, CA_KEY, CERTIFICATE, DECLARED_CONFIG, KEY, SECRET, TOKENS};
use crate::error::{SetupError, cannot};
use crate::files::Directory;
use crate::layout::{Layout, Service};
use crate::retries::Patience;
use crate::rotation_files::ROTATION;
use beanpole_admin::ask_within;
use beanpole_declared::Fate;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, MetricsReply, MetricsRequest, PHASE_WAITING, Reply, Request,
};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_tls::{KeyFiles, certificates, fingerprint, predecessors};
use beanpole_wal::identity;

const FATES: [(Fate, &str); 5] = [
    (Fate::Removed, "removed"),
    (Fate::RolledBack, "rolled-back"),
    (Fate::Superseded, "superseded"),
    (Fate::Recover, "recover"),
    (Fate::DamagedLog, "damaged-log"),
];

/// How long the local server may take to say what it is.
const ASK_LIMIT: std::time::Duration = std::time::Duration::from_secs(5);

impl HostState {
    /// Leaves out the server, which a check may ignore.
    pub(super) fn read_files(layout: &Layout) -> Result<Self, SetupError> {
        layout.require_own_credentials()?;
        let dir = &layout.data_dir;
        let (names, credentials) = (list(dir)?, Credentials::read(&layout.credentials())?);
        let has = |name: &str| names.iter().any(|it| it == name);
        let queue = match identity::read(&RealDisk, dir) {
            Ok(Some(it)) => Queue::Of {
                cluster: it.owner.cluster,
                member: it.owner.member,
                // A restore counts as the first incarnation.
                is_unstarted: (it.incarnation, it.owner.member) == (1, 1)
                    && credentials.marks.contains_key(&Mark::RestoredFrom),
            },
            Ok(None) if has("wal") => Queue::Orphaned,
            Ok(None) => Queue::None,
            // Salvaging or replacing it must be possible after a bad sector too.
            Err(_) => Queue::Corrupt,
        };
        let line = Directory(dir.clone()).find_lossy(FATE)?;
        let is_recorded = |fate: &Fate| matches!(queue, Queue::Of { cluster, member, .. } if line == Some(fate_line(*fate, (cluster, member))));
        // These are only hints, and an operator may be deleting them.
        let previous =
            names.iter().filter(|it| it.starts_with(PREVIOUS)).map(|it| dir.join(it)).filter_map(
                |dir| {
                    let ca = KeyFiles::read(&dir).ok().flatten().map(|it| fingerprint(it.ca()));
                    Some((identity::read(&RealDisk, &dir).ok()??.owner.cluster, ca))
                },
            );
        Ok(Self {
            queue,
            is_rolled_back: has("rolled-back"),
            credentials,
            config: Config::read(layout)?,
            server: Server::Stopped,
            is_declared: has(DECLARED_CONFIG),
            fate: FATES.into_iter().map(|it| it.0).find(is_recorded),
            previous: previous.collect(),
        })
    }

    /// Waits for the end of a server that is stopping.
    pub(super) async fn read(layout: &Layout) -> Result<Self, SetupError> {
        let answer = is_running_as_member(layout).await;
        let server = match answer.is_some() || is_in_use(&layout.data_dir)? {
            false => Server::Stopped,
            true if layout.is_service && !Service::MEMBER.is_active() => Server::InPlaceOfUnit,
            true => Server::Running { is_member: answer == Some(true), is_unit: layout.is_service },
        };
        Ok(Self { server, ..Self::read_files(layout)? })
    }
}

impl Credentials {
    fn read(dir: &Directory) -> Result<Self, SetupError> {
        let names = list(&dir.0)?;
        let has = |name: &str| names.iter().any(|it| it == name);
        let mark =
            |mark: Mark| dir.find_lossy(mark.file()).map(|text| Some((mark, text?))).transpose();
        let has_certificate =
            dir.find_lossy(CERTIFICATE)?.is_some_and(|it| certificates(&it).next().is_some());
        Ok(Self {
            ca: dir.find_lossy(CA)?.map(|it| fingerprint(&it)),
            ca_key: dir.find_lossy(CA_KEY)?.map(|it| predecessors(&it).map(fingerprint).collect()),
            has_secret: has(SECRET),
            has_certificate: has_certificate && has(KEY) && has(TOKENS),
            is_rotating: has(ROTATION),
            marks: Mark::ALL.into_iter().filter_map(mark).collect::<Result<_, _>>()?,
            claims: names
                .iter()
                .filter_map(|it| it.strip_suffix(CLAIM_SUFFIX))
                .map(str::to_owned)
                .collect(),
        })
    }
}

impl Config {
    fn read(layout: &Layout) -> Result<Self, SetupError> {
        if layout.config.ends_with(DECLARED_CONFIG) {
            // That file is generated. A packaged one from before a conversion may be unreadable for the member.
            let created = Layout::of_member(None, Some(layout.data_dir.clone()), true);
            return Ok(created.and_then(|it| Self::read(&it)).unwrap_or_default());
        }
        let Some(table) = configuration::find(&layout.config)? else { return Ok(Self::Missing) };
        if table.contains_key("tls_ca_key") {
            let address =
                table.get("cluster").and_then(|it| it.get("address")).and_then(Value::as_str);
            return Ok(Self::Created {
                address: address.map(str::to_owned),
                is_moved: layout.is_moved(),
            });
        }
        let is_manual = |key: &&String| {
            ["cluster", "tokens"].contains(&key.as_str()) || key.starts_with("tls_")
        };
        Ok(table.keys().find(is_manual).cloned().map_or(Self::Plain, Self::Manual))
    }
}

/// The contents of the file [`FATE`]. They name the member, so that they never apply to later data.
pub(crate) fn fate_line(fate: Fate, (cluster, member): (u128, u64)) -> String {
    let word = FATES.iter().find(|it| it.0 == fate).map_or("", |it| it.1);
    format!("{word} {cluster:032x} {member}\n")
}

/// Whether the server in this layout runs with the settings that were written for it; `None` if none runs.
/// It waits for the end of a server that is stopping.
async fn is_running_as_member(layout: &Layout) -> Option<bool> {
    let ask = |request| async move { ask_within(&layout.data_dir, &request, ASK_LIMIT).await.ok() };
    let if_ending = |reply: &Option<Reply>| match reply {
        Some(Reply::Metrics(MetricsReply::Summary(it))) if it.is_ending => Some(it.health.clone()),
        _ => None,
    };
    Patience::FAILOVER.retry(if_ending, || ask(Request::Metrics(MetricsRequest::Summary))).await?;
    if matches!(ask(Request::Status).await?, Reply::Status(status) if status.phase == PHASE_WAITING)
    {
        return Some(true);
    }
    let members = ask(Request::Access(AccessRequest::Members)).await?;
    Some(matches!(
        members,
        Reply::Access(AccessReply::Members { certificate_seconds: Some(_), .. })
    ))
}

fn list(dir: &Path) -> Result<Vec<String>, SetupError> {
    match RealDisk.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.map_err(cannot("list", dir)),
    }
}
