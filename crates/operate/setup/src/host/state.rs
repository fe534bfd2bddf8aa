//! All that a decision may know about the files of a host.

use std::collections::{BTreeMap, BTreeSet};

use crate::trust::Lineage;
use beanpole_declared::Fate;

/// In this file, a declared member records what its next start has to do with the data.
pub(crate) const FATE: &str = "fate";

/// The values of [`Mark::Origin`].
pub(super) const CREATE: &str = "create";
pub(super) const JOIN: &str = "join";

/// Ends [`Mark::RestoredFrom`] if the member got the old keys.
pub(super) const WITH_KEYS: &str = " with its keys";

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct HostState {
    pub(super) queue: Queue,
    /// Its server has found that the directory is an old copy.
    pub(super) is_rolled_back: bool,
    pub(super) credentials: Credentials,
    pub(super) config: Config,
    pub(super) server: Server,
    /// `beanpole member` has run here.
    pub(super) is_declared: bool,
    pub(super) fate: Option<Fate>,
    /// The cluster and the CA of each queue that was set aside.
    pub(super) previous: Vec<(u128, Option<String>)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Queue {
    #[default]
    None,
    /// There is a log, but no identity file.
    Orphaned,
    /// The identity file cannot be read.
    Corrupt,
    Of {
        cluster: u128,
        member: u64,
        /// It was restored, and no server has run with it, so nobody knows its address.
        is_unstarted: bool,
    },
}

/// The directory `credentials`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Credentials {
    pub(super) ca: Option<String>,
    /// The CAs that rotations have replaced; `None` without a CA key.
    pub(super) ca_key: Option<Vec<String>>,
    /// The secret is written last and removed first, so with it, the other keys belong together.
    pub(super) has_secret: bool,
    /// It has the member's own key, its certificate and the tokens file.
    pub(super) has_certificate: bool,
    pub(super) is_rotating: bool,
    pub(super) marks: BTreeMap<Mark, String>,
    /// The invitations that this host may have used.
    pub(super) claims: BTreeSet<String>,
}

/// A file with one line among the credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Mark {
    /// Whether the member is the first of its cluster, or has joined.
    Origin,
    /// The invitation with which it began.
    Invitation,
    /// The last backup that was restored here. Like the invitation, it outlasts other commands, because a supervisor
    /// may still repeat the one that has written it.
    RestoredFrom,
    /// The member address for which the certificate was issued.
    Address,
    Generation,
    /// The queue may have the tokens of hosts that were invited under another CA.
    NewCa,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Config {
    #[default]
    Missing,
    /// That of a single server without TLS or tokens.
    Plain,
    /// It has this key of a manual setup.
    Manual(String),
    Created {
        address: Option<String>,
        /// It names another data directory, as on a disk that is mounted elsewhere.
        is_moved: bool,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Server {
    #[default]
    Stopped,
    Running {
        /// It runs with the settings of a member.
        is_member: bool,
        /// It is the systemd unit, which the command can restart.
        is_unit: bool,
    },
    /// The command would start the unit, but another server runs.
    InPlaceOfUnit,
}

impl Mark {
    pub(super) const ALL: [Self; 6] = [
        Self::Origin,
        Self::Invitation,
        Self::RestoredFrom,
        Self::Address,
        Self::Generation,
        Self::NewCa,
    ];

    pub(crate) fn file(self) -> &'static str {
        match self {
            Self::Origin => "origin",
            Self::Invitation => "invitation",
            Self::RestoredFrom => "restored-from",
            Self::Address => "address",
            Self::Generation => beanpole_tls::KeyFiles::GENERATION,
            Self::NewCa => "new-ca",
        }
    }
}

impl HostState {
    /// Whether a server has created or joined a queue here.
    pub(super) fn has_identity(&self) -> bool {
        matches!(self.queue, Queue::Corrupt | Queue::Of { .. })
    }

    pub(super) fn cluster(&self) -> Option<u128> {
        if let Queue::Of { cluster, .. } = self.queue { Some(cluster) } else { None }
    }

    /// Whether other members may know its address.
    pub(super) fn has_started(&self) -> bool {
        matches!(self.queue, Queue::Corrupt | Queue::Of { is_unstarted: false, .. })
    }

    pub(super) fn mark(&self, mark: Mark) -> Option<&str> {
        self.credentials.marks.get(&mark).map(String::as_str)
    }

    /// `None` if its file is corrupt.
    pub(super) fn generation(&self) -> Option<u64> {
        self.mark(Mark::Generation).map_or(Some(0), |it| it.trim().parse().ok())
    }

    pub(super) fn lineage(&self) -> Option<Lineage> {
        let Credentials { ca, ca_key, .. } = &self.credentials;
        let (former, generation) =
            (ca_key.clone().unwrap_or_default(), self.generation().unwrap_or(0));
        Some(Lineage { ca: ca.clone()?, former, generation, is_declared: false })
    }

    pub(super) fn has_keys(&self) -> bool {
        matches!(
            self.credentials,
            Credentials { ca: Some(_), ca_key: Some(_), has_secret: true, .. }
        )
    }

    pub(super) fn configured_address(&self) -> Option<&str> {
        if let Config::Created { address, .. } = &self.config { address.as_deref() } else { None }
    }

    /// The clusters whose data has made way for the present queue.
    pub(super) fn former_clusters(&self) -> impl Iterator<Item = u128> {
        let clusters = self.previous.iter().map(|(cluster, _)| *cluster);
        clusters.filter(|it| self.cluster().is_some_and(|present| present != *it))
    }
}
