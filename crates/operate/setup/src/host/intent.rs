//! The input and the output of the planner.

use super::state::Mark;
use crate::configuration::MemberAddress;
use crate::trust::Lineage;
use beanpole_protocol::admin::ClusterStatus;

/// What a command wants.
#[derive(Clone, Debug)]
pub(super) enum Intent {
    Create(MemberAddress),
    Join(Join),
    /// `restore --address`.
    Restore(MemberAddress, Choices),
    /// `restore --config`, for a single server or a manual setup.
    RestoreData,
    /// `cluster recover`, with the cluster whose loss the operator has confirmed.
    Recover {
        confirmed: Option<u128>,
    },
    /// `recover --to` and `cluster recover --to`. The steps apply to the new directory.
    Copy,
    /// The start of a declared member, before it meets its peers.
    Declared {
        address: MemberAddress,
        /// It is the only peer, so nobody dials its old address.
        is_alone: bool,
        /// A recorded recovery is still wanted.
        may_recover: bool,
    },
    /// An empty peer forms a cluster, or joins the offered one.
    DeclaredKeys,
}

#[derive(Clone, Debug)]
pub(super) struct Join {
    pub(super) address: MemberAddress,
    pub(super) invitation: String,
    pub(super) replaced: Option<u64>,
    pub(super) is_fresh: bool,
}

/// The flags of the commands. Each uses its own.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    /// `--force`.
    pub is_forced: bool,
    /// `join --replace`.
    pub replaced: Option<u64>,
    /// `join --fresh`.
    pub is_fresh: bool,
    /// `restore --port`. Otherwise, the port of the address is only the last resort.
    pub is_port_given: bool,
    /// `restore --trial`.
    pub is_trial: bool,
    /// `restore --again`.
    pub is_again: bool,
    /// `restore --no-start`: `beanpole member` will start it.
    pub is_declared: bool,
}

/// What the world outside of the host offers. The planner asks for a part when it needs that.
#[derive(Clone, Debug, Default)]
pub(super) struct Offered {
    /// The cluster to join.
    pub(super) cluster: Option<Lineage>,
    /// Its members, if it has shown them.
    pub(super) status: Option<ClusterStatus>,
    pub(super) backup: Option<Backup>,
    pub(super) neighbors: Option<Neighbors>,
    /// The operator accepts the harm to a running cluster.
    pub(super) is_forced: bool,
    /// Milliseconds since 1970.
    pub(super) now_ms: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Backup {
    pub(super) cluster: String,
    pub(super) entry: u64,
    /// `None` in a backup from before 0.4.0. Without the recovery key, only the CA is known.
    pub(super) lineage: Option<Lineage>,
    pub(super) is_unsealed: bool,
    pub(super) addresses: Vec<String>,
}

/// The members that run at the addresses in a backup or in the host's queue.
#[derive(Clone, Debug, Default)]
pub(super) struct Neighbors {
    pub(super) answers: Vec<Neighbor>,
    /// The address of a member that has not told its cluster and its quorum.
    pub(super) unknown: Option<String>,
    /// The IP address of a member that looks for a peer on this host.
    pub(super) caller: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Neighbor {
    pub(super) address: String,
    pub(super) cluster: String,
    pub(super) lineage: Lineage,
    pub(super) has_quorum: bool,
}

/// A command can be interrupted after each step, and is then planned anew.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Spends a use of the invitation, and fetches the cluster's keys.
    Redeem {
        /// The host still has a queue that did not come with this invitation. The claim is then saved outside the
        /// credentials, because a repeated command would otherwise take that queue for the inviting cluster's.
        has_other_data: bool,
    },
    /// Saves the claim on the invitation.
    Claim,
    StopUnit,
    /// The following steps write to the draft, in which the caller may have put a queue.
    Draft {
        has_queue: bool,
    },
    /// The draft replaces the contents of the data directory, which are set aside.
    Commit,
    DeletePrevious,
    CopyCredentials,
    /// Removes the secret, and an unfinished rotation.
    InvalidateKeys,
    RemoveCredentials,
    NewKey(Key),
    /// Writes a key of the offered cluster or backup.
    OfferedKey(Key),
    Write(Mark, String),
    Remove(Mark),
    Certify,
    Configure,
    ForgetFate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Signing,
    Ca,
    Secret,
}

/// Where a restored member gets its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeySource {
    Backup,
    Local,
    New,
    Trial,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) steps: Vec<Step>,
    /// For [`Step::Certify`] and [`Step::Configure`].
    pub(super) address: Option<MemberAddress>,
    /// False if a server already runs with these files.
    pub(super) must_start: bool,
    /// The member was restored or recovered after it had joined with this invitation.
    pub(super) has_left: bool,
    pub(super) keys: Option<KeySource>,
}

impl Key {
    /// In the order in which they are written.
    pub(super) const ALL: [Self; 3] = [Self::Signing, Self::Ca, Self::Secret];
}
