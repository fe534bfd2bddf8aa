//! A process with a `[cluster]` table and an empty data directory: it waits until it becomes a member.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::process::{OPEN_SOCKET, RunError, ServerSignals};
use crate::admin::AdminSocket;
use crate::config::{ClusterConfig, Config};
use beanpole_link::{DialError, MemberPort, Purpose, Us, dial};
use beanpole_protocol::admin::{Administrator, ClusterStatus, PHASE_WAITING, Reply, Request};
use beanpole_raft::first_member;
use beanpole_storage::Owner;

/// How long a future member may take to answer before a cluster is created.
const DIAL_LIMIT: Duration = Duration::from_secs(5);

/// Waits until an operator begins a cluster here, or another member adds this process. Returns `None` if a
/// signal stops the process.
///
/// # Errors
///
/// [`RunError`], if there is no admin socket.
pub(super) async fn member(
    config: &Config,
    cluster: &ClusterConfig,
    port: &MemberPort,
    signals: &mut ServerSignals,
) -> Result<Option<Owner>, RunError> {
    let dir = config.data_dir.as_ref().expect("a process with a cluster has a data directory");
    let admin = AdminSocket::bind(dir).map_err(RunError::cannot(OPEN_SOCKET))?;
    let address = cluster.address.clone().unwrap_or_else(|| port.local_addr().to_string());
    tracing::info!(
        target: "beanpole",
        "waiting: this process is no member yet. To begin a cluster: `beanpole cluster init` here. To join \
         one: `beanpole cluster add {address}` at a member. If this was a member and lost its disk: \
         `beanpole cluster replace ID {address}` at another"
    );
    let init = Arc::new(Notify::new());
    let first = first_member();
    let (secret, encryption) = (cluster.secret.clone(), port.encryption().clone());
    let us = Us { cluster: first.cluster, member: first.member, secret, encryption };
    let administrator = Arc::new(Waiting { init: Arc::clone(&init), us, address });
    let begun = admin.run_until(administrator, init.notified());
    tokio::select! {
        () = begun => Ok(Some(first)),
        owner = beanpole_raft::invited(port, &cluster.secret) => Ok(Some(owner)),
        () = signals.stop(|| {}) => Ok(None),
    }
}

/// Answers an operator's requests while the process waits.
struct Waiting {
    init: Arc<Notify>,
    /// This process as the first member of the cluster that it would create.
    us: Us,
    address: String,
}

impl Waiting {
    /// Creates a cluster, unless one of its future members may belong to another. This process could be a
    /// member of that one which has lost its disk, and its clients would put jobs into a second queue.
    async fn init(&self, addresses: Vec<String>) -> Reply {
        for address in &addresses {
            let Err(error) = dial(&self.us, 0, address, Purpose::Join, DIAL_LIMIT).await else {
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
                 run `beanpole cluster replace ID {}` on another member",
                self.address
            ));
        }
        self.init.notify_one();
        Reply::Done { text: "a cluster begins here".to_owned() }
    }
}

impl Administrator for Waiting {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        let reply = match request {
            Request::Init => return Box::pin(self.init(Vec::new())),
            Request::InitWith { addresses } => return Box::pin(self.init(addresses)),
            Request::Status => Reply::Status(ClusterStatus {
                phase: PHASE_WAITING.to_owned(),
                ..ClusterStatus::default()
            }),
            _ => {
                Reply::refused("this node is not a member yet: run `init` to create a cluster here")
            }
        };
        Box::pin(async move { reply })
    }
}
