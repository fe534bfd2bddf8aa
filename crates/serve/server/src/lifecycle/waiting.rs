//! Waits until a process with a `[cluster]` table and an empty data directory becomes a member.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::control::{Control, Stage};
use crate::options::ClusterConfig;
use beanpole_admin::AdminSocket;
use beanpole_link::{DialError, ExpectedMember, LocalIdentity, MemberPort, Purpose, dial};
use beanpole_protocol::admin::{
    Administrator, ClusterStatus, PHASE_WAITING, Reply, Request, Setup,
};
use beanpole_raft::first_member;
use beanpole_wal::Owner;

/// How long a future member may take to answer before a cluster is created.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until an operator creates a cluster here, or another member adds this process. Returns `None` if the server is
/// told to stop. `is_created`: `cluster create` or `join` has set it up.
pub(super) async fn member(
    cluster: &ClusterConfig,
    is_created: bool,
    port: &MemberPort,
    admin: Option<AdminSocket>,
    control: &Control,
) -> Option<Owner> {
    let address = cluster.address.clone().unwrap_or_else(|| port.local_addr().to_string());
    let init = Arc::new(Notify::new());
    let first = first_member();
    let (secret, encryption) = (cluster.secret.clone(), port.encryption().clone());
    let us = LocalIdentity { cluster: first.cluster, member: first.member, secret, encryption };
    let expected = port.expected();
    let administrator =
        Arc::new(Waiting { init: Arc::clone(&init), us, address, expected, is_created });
    match is_created {
        // This is part of every `cluster create` and `join`.
        true => {
            tracing::info!(target: "beanpole", "waiting: this node has not joined a cluster yet")
        }
        false => tracing::info!(target: "beanpole", "waiting: {}", administrator.advice()),
    }
    control.answer_with(Some(Arc::clone(&administrator) as _));
    control.stage.send_replace(Stage::Joining);
    let begun = async {
        match &admin {
            Some(admin) => admin.run_until(administrator, init.notified()).await,
            None => init.notified().await,
        }
    };
    let owner = tokio::select! {
        () = begun => Some(first),
        owner = beanpole_raft::invited(port, &cluster.secret) => Some(owner),
        () = control.stopped(|| {}) => None,
    };
    control.answer_with(None);
    owner
}

/// Answers an operator's requests while the process waits.
struct Waiting {
    init: Arc<Notify>,
    /// The identity that this process would have as the first member of a new cluster.
    us: LocalIdentity,
    address: String,
    expected: ExpectedMember,
    is_created: bool,
}

impl Waiting {
    /// The next step for an operator.
    fn advice(&self) -> String {
        let address = &self.address;
        match self.expected.id() {
            Some(member) if self.is_created => format!(
                "a running cluster expects its member {member} at this address, but the data directory is empty. Put \
                 its data back, or {}",
                Setup::Created.how_to_replace(member)
            ),
            Some(member) => format!(
                "a running cluster expects its member {member} at this address, but the data \
                 directory is empty. Put its data back, or run \"beanpole cluster replace {member} \
                 {address}\" on another member"
            ),
            None if self.is_created => {
                "this node has not joined a cluster yet. If `cluster create` or `join` was \
                 interrupted, repeat it"
                    .to_owned()
            }
            None => format!(
                "this node has not joined a cluster. To create one, run `beanpole cluster init` \
                 here. To join one, run \"beanpole cluster add {address}\" on a member. If this was a \
                 member and lost its disk, run \"beanpole cluster replace ID {address}\" on another \
                 member"
            ),
        }
    }

    /// Creates a cluster, unless one of its future members may already belong to one. This process could be a member of
    /// that cluster which has lost its disk, and its clients would then put jobs into a second queue.
    async fn init(&self, addresses: Vec<String>) -> Reply {
        for address in &addresses {
            let Err(error) = dial(&self.us, 0, address, Purpose::Join, DIAL_TIMEOUT).await else {
                continue;
            };
            let cause = match error {
                DialError::WrongCluster { theirs, .. } => {
                    format!("{address} already belongs to cluster {theirs:032x}")
                }
                error => format!("cannot reach {address}: {error}. All members must be running"),
            };
            return Reply::refused(format!(
                "no cluster was created: {cause}. If this server was a member and has lost its data, \
                 run \"beanpole cluster replace ID {}\" on another member",
                self.address
            ));
        }
        if self.expected.id().is_some() {
            return Reply::refused(format!("no cluster was created: {}", self.advice()));
        }
        if self.is_created && self.expected.has_other_keys() {
            return Reply::refused(
                "no cluster was created: a running cluster expects a member at this address. If this host has lost \
                 its data, run \"beanpole cluster invite\" on another member, and `beanpole join TOKEN --address HOST \
                 --replace ID` here. Otherwise, stop the members of that cluster",
            );
        }
        self.init.notify_one();
        Reply::Done { text: "created a new cluster".to_owned() }
    }
}

impl Administrator for Waiting {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        let reply = match request {
            Request::Init { addresses } => return Box::pin(self.init(addresses)),
            Request::Status => Reply::Status(ClusterStatus {
                phase: PHASE_WAITING.to_owned(),
                advice: Some(self.advice()),
                ..ClusterStatus::default()
            }),
            _ => Reply::refused(format!("this node is not a member yet: {}", self.advice())),
        };
        Box::pin(async move { reply })
    }
}
