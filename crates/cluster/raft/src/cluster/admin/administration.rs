//! Dispatches operators' requests (`beanpole cluster`).
//!
//! A follower forwards changes to the leader. There each change runs in its own task, so that it
//! completes even if the operator disconnects. `membership` executes changes, and `report` answers
//! queries. Requests about tubes and jobs are handled by the server: see `handle`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::cluster::refusal::{POLL, Refusal, until};
use crate::cluster::rpc::messages::kind;
use crate::cluster::rpc::queries::ask_admin;
use beanpole_link::{Caller, Purpose};
use beanpole_protocol::admin::{
    LimitsRequest, REQUEST_LIMIT, Reply, Request, SetupReply, SetupRequest, ShareRequest,
};
use beanpole_queue::{Level, LimitsChange};
use beanpole_system::task;

/// The timeout for a status request to another member.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The most retries while there is no leader. At intervals of [`POLL`], they take two seconds.
const ATTEMPTS_MAX: u32 = 200;

impl Cluster {
    /// Answers a request about the cluster.
    pub(super) async fn administer(self: &Arc<Self>, request: Request) -> Reply {
        let reply = match request {
            Request::Init { .. } => return Reply::refused(self.init_refusal()),
            Request::Status => return Reply::Status(self.status().await),
            Request::Check => return self.check().await,
            Request::Memory => return self.memory_status(),
            Request::Usage => return self.usage().await,
            Request::Findings => return Reply::Findings(self.findings().await),
            Request::History => return self.history_status().await,
            Request::Checkpoint(request) => self.checkpoint(request).await,
            Request::Setup(SetupRequest::FinishUpgrade) => {
                match self.require_floor().and(self.require_newest_members().await) {
                    Ok(()) => self.ask_leader_patiently(&request, true).await,
                    Err(refusal) => Err(refusal),
                }
            }
            Request::Limits(change) if change.is_empty() => {
                return Reply::Limits(self.limits_status());
            }
            Request::Limits(_) => self.ask_leader_patiently(&request, true).await,
            Request::Add { .. }
            | Request::Remove { .. }
            | Request::Replace { .. }
            | Request::Transfer { .. } => self.ask_about_members(&request).await,
            _ => return Reply::refused("this request is not a cluster operation"),
        };
        reply.unwrap_or_else(Reply::from)
    }

    async fn ask_about_members(self: &Arc<Self>, request: &Request) -> Result<Reply, Refusal> {
        if !self.meets_others() {
            return Err(Refusal::NoTable);
        }
        match self.ask_leader_patiently(request, true).await {
            Err(refusal @ (Refusal::NoLeader | Refusal::NoMajority(_))) => {
                self.execute_alone(request, refusal).await
            }
            done => done,
        }
    }

    /// Asks all members for their usage. Those that are unreachable are left out.
    async fn usage(&self) -> Reply {
        let ask = async |(member, address): (u64, String)| {
            let reply = ask_admin(self, (member, &address), &Request::Usage).await?;
            let Reply::Usage { members } = reply else { return None };
            members.first().copied()
        };
        let others = join_all(self.others().into_iter().map(ask)).await;
        Reply::Usage { members: others.into_iter().flatten().chain([self.own_usage()]).collect() }
    }

    fn init_refusal(&self) -> &'static str {
        match self.meets_others() {
            true => "this member already belongs to a cluster",
            false => {
                "this server is already initialized: give it a [cluster] table (listen, \
                 secret_file), restart it, and `add` the others"
            }
        }
    }

    /// Sends a request to the leader, with retries, because there is briefly none after a start or
    /// during a failover. A partly executed change resumes where it stopped.
    pub(in crate::cluster) async fn ask_leader_patiently(
        self: &Arc<Self>,
        request: &Request,
        is_repeatable: bool,
    ) -> Result<Reply, Refusal> {
        let mut answered = self.ask_leader(request, is_repeatable).await;
        let mut may_have_begun = false;
        for _ in 0..ATTEMPTS_MAX {
            // An unresponsive leader may have died, in which case its successor continues the
            // change.
            let is_over = !matches!(
                answered,
                Err(Refusal::Moved | Refusal::NoLeader | Refusal::LeaderSilent(_))
            );
            if is_over {
                break;
            }
            may_have_begun |= is_repeatable && !matches!(answered, Err(Refusal::NoLeader));
            tokio::time::sleep(POLL).await;
            answered = self.ask_leader(request, is_repeatable).await;
        }
        if let Ok(Reply::JobsChanged(changed)) = &mut answered {
            changed.is_lower_bound |= may_have_begun;
        }
        answered
    }

    async fn ask_leader(
        self: &Arc<Self>,
        request: &Request,
        is_repeatable: bool,
    ) -> Result<Reply, Refusal> {
        match self.leads() {
            true => self.change(request).await,
            false => self.forward_to_leader(request, is_repeatable).await,
        }
    }

    /// Handles a request that another member has forwarded. `None` if it cannot be decoded, or
    /// needs the leader and this member does not lead.
    pub(in crate::cluster) async fn serve_admin(self: &Arc<Self>, body: &[u8]) -> Option<Vec<u8>> {
        let reply = match beanpole_json::decode_request(body).ok()? {
            Request::Status => Reply::Status(self.own_status()),
            Request::Usage => Reply::Usage { members: vec![self.own_usage()] },
            Request::Findings => Reply::Findings(self.findings().await),
            Request::Setup(SetupRequest::DowngradeWindow) => {
                Reply::Setup(SetupReply::DowngradeWindow {
                    seconds_left: self.store.downgrade_window().map(|it| it.as_secs()),
                })
            }
            Request::Share(ShareRequest::Findings) => Reply::Findings(self.known_findings()),
            request if request.properties().is_between_members => {
                let delegate = self.delegate.get().and_then(Weak::upgrade)?;
                delegate.change(&request).await.unwrap_or_else(Reply::from)
            }
            // A request is never forwarded a second time.
            _ if !self.leads() => return None,
            request => match self.change(&request).await {
                Err(Refusal::Moved) => return None,
                changed => changed.unwrap_or_else(Reply::from),
            },
        };
        beanpole_json::encode_reply(&reply).ok()
    }

    pub(super) async fn forward_to_leader(
        &self,
        request: &Request,
        is_repeatable: bool,
    ) -> Result<Reply, Refusal> {
        let known = self.other_leader().filter(|_| self.leadership.has_leader());
        let (leader, address) = known.ok_or(Refusal::NoLeader)?;
        // A request that is not idempotent must not be retried once the leader may have received
        // it.
        let silent = || match is_repeatable {
            true => Refusal::LeaderSilent(leader),
            false => Refusal::Uncertain,
        };
        let twin = beanpole_json::encode_twin(request).map_err(|_| silent())?;
        let body = match twin.filter(|_| self.level() < Level::REQUEST_FIELDS) {
            Some(twin) => twin,
            None => beanpole_json::encode_request(request).map_err(|_| silent())?,
        };
        let answer = match request {
            // Use a pooled link: between distant members, opening a new one takes longer than the
            // timeout.
            Request::Status => {
                let asked = self.links.ask((leader, &address), Purpose::Control, kind::ADMIN, body);
                timeout(STATUS_TIMEOUT + self.pace().round_trip * 2, asked).await.ok().flatten()
            }
            _ => {
                self.require_floor()?;
                let dialled = self.links.dial(leader, &address, Purpose::Control).await;
                let link = dialled.map_err(|_| Refusal::LeaderSilent(leader))?;
                let mut caller = Caller::new(link);
                // A frozen leader never answers. One that hands over for this request answers soon after.
                let deposed = async {
                    self.leader_changed(leader).await;
                    tokio::time::sleep(self.leader_limit()).await;
                };
                tokio::select! {
                    answer = caller.call(kind::ADMIN, &body, REQUEST_LIMIT) => answer.ok(),
                    () = deposed => None,
                }
            }
        };
        let answer = answer.ok_or_else(silent)?;
        if answer.kind != kind::ADMIN {
            return Err(Refusal::Moved);
        }
        beanpole_json::decode_reply(&answer.body).map_err(|_| silent())
    }

    /// Executes a change on the leader, in a task that completes even if the caller is cancelled.
    async fn change(self: &Arc<Self>, request: &Request) -> Result<Reply, Refusal> {
        let (cluster, request) = (Arc::clone(self), request.clone());
        let changed = task::spawn(async move { cluster.change_members(&request).await });
        changed.await.expect("a change does not panic and is not aborted")
    }

    async fn change_members(&self, request: &Request) -> Result<Reply, Refusal> {
        // A new leader may not have had contact with the others yet.
        until(self.leader_limit(), || !self.leads() || self.leads_a_majority()).await;
        if !self.leads_a_majority() {
            return Err(match self.leads() {
                true => Refusal::NoMajority(self.member()),
                false => Refusal::Moved,
            });
        }
        let text = match request {
            Request::Add { address } => self.add(address).await?,
            Request::Remove { member } => self.remove(*member).await?,
            Request::Replace { member, address } => self.replace(*member, address).await?,
            Request::Transfer { to } => self.hand_over(*to).await?,
            Request::Setup(SetupRequest::FinishUpgrade) => self.finish_upgrade().await?,
            Request::Limits(limits) => {
                self.set_limits(change_of(*limits)).await?;
                return Ok(Reply::Limits(self.limits_status()));
            }
            other => {
                let delegate = self.delegate.get().and_then(Weak::upgrade).ok_or(Refusal::Moved)?;
                return delegate.change(other).await;
            }
        };
        if !matches!(request, Request::Transfer { .. }) {
            self.wait_until_committed().await?;
        }
        tracing::info!(target: "beanpole", "{text}");
        Ok(Reply::Done { text })
    }
}

fn change_of(request: LimitsRequest) -> LimitsChange {
    let LimitsRequest { tubes, watches, held, sessions } = request;
    LimitsChange { tubes, watches, reserved_jobs: held, sessions }
}
