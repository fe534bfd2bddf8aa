//! Why the planner has no steps, and what the operator should do instead.

use crate::configuration::MemberAddress;
use crate::error::SetupError;
use crate::layout::Layout;
use beanpole_system::shell;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The command has to fetch this part of what is offered, and to plan again.
    NeedsCluster,
    NeedsBackup,
    /// With the address at which members may look for this host.
    NeedsNeighbors(Option<MemberAddress>),

    /// A running member at this IP address looks for a peer here.
    Expected(String),
    ExpectedByManual(String),
    /// Like `Healthy`, for a command that starts nothing.
    CopyOfHealthy(String),
    /// The cluster that would be superseded has a quorum.
    Healthy {
        address: String,
        is_declared: bool,
    },
    /// The member at this address may have one.
    UnknownQuorum(String),
    /// The cluster's members rule out this join, for the given reason.
    AddressInUse(String),
    Replacement(String),
    ServerRunning,
    InPlaceOfUnit,
    Manual(String),
    ManualForRestore,
    AddressChanged(String),
    DeclaredAddressChanged(String),
    HasJoined,
    NoCaKey,
    Occupied,
    Superseded,
    TrialOverData,
    /// With the difference from the earlier restore.
    RestoredBefore(String),
    DeclaredForRestore,
    DeclaredForRecovery,
    DeclaredHasQueue,
    NoKeys,
    /// With the flag to pass.
    NoConfig(&'static str),
    Created,
    Moved,
}

const REJOIN: &str = "If this host has lost its data, run \"beanpole cluster invite\" on another member, and `beanpole join \
                      TOKEN --address HOST --replace ID` here";

impl Refusal {
    pub(super) fn explain(self, layout: &Layout) -> SetupError {
        let text = self.text(layout);
        match self {
            Self::DeclaredAddressChanged(_)
            | Self::DeclaredForRestore
            | Self::DeclaredForRecovery
            | Self::DeclaredHasQueue
            | Self::NoConfig(_)
            | Self::Created
            | Self::Moved => SetupError::Invalid(text),
            Self::AddressInUse(_) => SetupError::AddressInUse(text),
            _ => SetupError::Refused(text),
        }
    }

    #[expect(clippy::too_many_lines, reason = "a table of texts")]
    fn text(&self, layout: &Layout) -> String {
        let (dir, config) = (layout.data_dir.display(), layout.config.display());
        match self {
            Self::NeedsCluster | Self::NeedsBackup | Self::NeedsNeighbors(_) => format!("another command has changed {dir}: repeat this one"),
            Self::Expected(caller) => format!(
                "no cluster was created: a running cluster expects a member at this address, and calls it from \
                 {caller}. {REJOIN}. If that cluster has no quorum, \"beanpole cluster status\" on a member tells how \
                 to recover it. Otherwise, stop the members of that cluster"
            ),
            Self::Healthy { address, is_declared } => format!(
                "nothing was changed, because the cluster is running with a quorum at {address}. This command would \
                 start a second one, and agents would leave the newer jobs behind. {}. To replace the whole cluster, \
                 stop its members first, or pass --force",
                if *is_declared { "If this host has lost its data, start it with an empty data directory" } else { REJOIN }
            ),
            Self::UnknownQuorum(address) => format!(
                "nothing was changed, because the member at {address} does not say whether its cluster has a quorum. \
                 Repeat this command. To replace the whole cluster, stop its members first, or pass --force"
            ),
            Self::ExpectedByManual(caller) => format!(
                "nothing was changed, because a running member at {caller} expects its peer on this host, and agents \
                 would use both clusters. If this host has lost its data, start it empty, and run \"beanpole cluster \
                 replace ID ADDRESS\" on another member. To replace the whole cluster, stop its members first, or pass --force"
            ),
            Self::CopyOfHealthy(address) => format!(
                "nothing was written, because the cluster is running with a quorum at {address}. The copy would have its \
                 keys, and would take its agents when started as a member. Replace a damaged member instead, as \
                 `beanpole cluster status` explains. To make the copy anyway, pass --force"
            ),
            Self::AddressInUse(why) | Self::Replacement(why) => why.clone(),
            Self::ServerRunning => format!(
                "{dir} is in use, because a server is running in it: stop it{}, and repeat this command. Before a \
                 recovery, check `beanpole cluster status`, because a cluster that is serving needs none",
                if layout.is_service { format!(" with `systemctl stop {}`", crate::layout::Service::servers()) } else { String::new() }
            ),
            Self::InPlaceOfUnit => format!(
                "a server other than the unit beanpole is running in {dir}: disable it, and repeat this command. If it \
                 has replaced beanstalkd, run `apt remove beanpole-beanstalkd`, which keeps the jobs"
            ),
            Self::Manual(key) => format!(
                "{config} already sets `{key}`: remove the TLS, token and cluster settings, or keep the manual set-up \
                 and use `beanpole cluster init` and `add`"
            ),
            Self::ManualForRestore => format!("{config} has a manual set-up: restore with --config and without --address"),
            Self::AddressChanged(old) => format!(
                "this host is already set up as {old}: pass that address. To change it, replace the member; if it is \
                 the only one, stop it and delete `address` from {config}"
            ),
            Self::DeclaredAddressChanged(old) => format!(
                "{dir} has the data of the member {old}: pass that address, and list it. To rename the only member, start it \
                 once as the only peer, under its new name. Rename one of several only while the others have a quorum: \
                 list the new name on all hosts, and move the contents of its directory elsewhere. If all other members \
                 are lost, delete {dir}/credentials/address instead"
            ),
            Self::HasJoined => format!(
                "nothing was changed, because {dir} has joined a cluster, so this host is already a member: see `beanpole cluster \
                 status`. For a second cluster on this host, pass another --data-dir and --port"
            ),
            Self::NoCaKey => format!(
                "{dir}/credentials has a CA, but not its key: copy ca.key from another member. If there is none, \
                 delete ca.pem to get a new CA, and invite all hosts again"
            ),
            Self::Occupied => format!(
                "{dir} has the data of another queue: stop its server and pass --fresh to set that aside, or pass \
                 another --data-dir"
            ),
            Self::Superseded => format!(
                "the data in {dir} is from a restore or recovery that has superseded the token's cluster: stop the \
                 members of that cluster instead. To give up the newer data, pass --fresh"
            ),
            Self::TrialOverData => format!(
                "a trial must not replace the server in {dir}: pass a new --data-dir, and a --port that is free"
            ),
            Self::RestoredBefore(how) => format!(
                "this member was already restored {how}: pass --again to set its data aside and restore anew, or start \
                 it with `{}`",
                start_command(layout)
            ),
            Self::DeclaredForRestore => "this is a declared member: pass --address and --no-start, and see Lost disks in \
                 docs/deploy/declared.md. If it no longer is one, delete declared.toml in its data directory".to_owned(),
            Self::DeclaredForRecovery => "this is a declared member: start it, and start the lost peers empty or remove \
                 them from its peer list. It then logs the word for `recover` in its declaration. If it is too damaged \
                 to start, use --to DIR. If it no longer is one, delete declared.toml in its data directory".to_owned(),
            Self::DeclaredHasQueue => format!(
                "{dir} has a queue: stop all peers and move the contents of their data directories elsewhere before a restore, or pass --again"
            ),
            Self::NoKeys => format!(
                "{dir} has a queue, but not the keys of a cluster. If it is a single server's, run `beanpole cluster \
                 create --address HOST --data-dir {}` once. If it is a member's with a manual setup, use an empty \
                 directory, and `move` the jobs",
                shell::word(&dir)
            ),
            Self::NoConfig(flag) => format!("{config} does not exist: pass {flag}"),
            Self::Created => "this host was set up by `cluster create` or `join`: pass --address HOST".to_owned(),
            Self::Moved => format!(
                "{config} names another data directory than {dir}: move the directory back, or pass --to DIR"
            ),
        }
    }
}

/// The command that starts a member with the data that it has.
pub(super) fn start_command(layout: &Layout) -> String {
    match layout.is_service {
        true => "systemctl start beanpole".to_owned(),
        false => format!("beanpole --config {}", shell::word(layout.config.display())),
    }
}
