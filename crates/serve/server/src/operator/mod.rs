//! Answers admin requests to a running server, and passes those about the cluster itself on to `beanpole_raft`.
//!
//! `jobs` has the requests about jobs, tubes and rules, `access` those about tokens and keys, and `attention` the problems
//! and the advice. Changes arrive at the leader through [`Delegate`]. All share the `state`, and a caller sees only its
//! `visible` tubes. `files` serves remote backups. `clients` lists what is not replicated, and completes it from the other
//! members through `sharing`. `next_start` checks that the server could start again.

mod access;
mod attention;
mod clients;
mod files;
mod followers;
pub(crate) mod jobs;
mod last_backup;
mod metrics;
mod next_start;
mod notes;
mod sharing;
mod state;
mod tube_row;
mod visible;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;

use self::files::Checkpoints;
use self::last_backup::LastBackup;
use self::visible::Visible;
use super::context::ServerContext;
use beanpole_metrics::Board;
use beanpole_protocol::admin::{
    Administrator, AdviceKind, Barrier, Findings, RefusedPuts, Reply, Request, Setup, SetupRequest,
};
use beanpole_raft::{Administration, Delegate, Refusal, Scope};
use beanpole_system::disk::Disk;

pub(crate) use access::declared::Probes;
pub(crate) use access::remote::Remote;
pub use jobs::rule_checks::refusals_of_rules;
pub(crate) use state::Operator;

/// How long a quorum may take for [`Request::Confirm`]. It outlasts a failover.
const CONFIRM_LIMIT: Duration = Duration::from_secs(2);

impl Administrator for Operator {
    fn execute(&self, request: Request) -> BoxFuture<'_, Reply> {
        Box::pin(
            async move { self.answer(request, &Visible::All).await.unwrap_or_else(Reply::from) },
        )
    }
}

impl Delegate for Operator {
    fn findings(&self, member: u64) -> Findings {
        let mut findings = self.own_findings(member);
        findings.problems.extend(self.next_start.problem(member, &findings.problems));
        findings
    }

    fn level_obstacle(&self) -> Option<String> {
        let peers = self.peers.as_ref()?;
        let lacking = peers.check_exemptions(self).err();
        // Another member may declare other rules, which this one cannot check.
        lacking.or_else(|| {
            let problem = peers.problems().into_iter().next()?;
            Some(format!("resolve the problem of the declaration first: {problem}"))
        })
    }

    fn compare_rules(&self, addresses: Vec<String>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let Some(peers) = &self.peers else { return Ok(()) };
            peers.compare_rules(addresses).await
        })
    }

    fn setup(&self) -> Setup {
        self.setup
    }

    fn change<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Reply, Refusal>> {
        Box::pin(async move {
            match request {
                Request::ChangeJobs(change) => self.change_jobs(change).await,
                Request::Share(request) => self.share(request.clone()).await,
                Request::Access(request) => self.change_access(request).await,
                Request::Rotation(request) => self.rotation_for_member(request).await,
                Request::Setup(SetupRequest::Notes { notes }) => {
                    Ok(self.receive_notes(notes.clone()).await)
                }
                Request::Put(put) => self.put(put).await,
                Request::ChangeRules(change) => self.change_rules(change).await,
                Request::Staging(step) => self.take_step(step).await,
                Request::Pause(pause) => self.pause(pause).await,
                _ => Err(Refusal::Request("this request cannot be sent to the leader".to_owned())),
            }
        })
    }
}

impl Operator {
    /// While the result exists, it also carries out the changes that other members pass on.
    pub(crate) fn new(
        server: Arc<ServerContext>,
        member: Administration,
        disk: Arc<dyn Disk>,
        client_address: &str,
        board: Arc<Board>,
    ) -> Arc<Self> {
        let settings = &server.facts.settings;
        // Commands run in other working directories.
        let socket =
            client_address.strip_prefix("unix:").and_then(|it| std::path::absolute(it).ok());
        let client_address =
            socket.map_or_else(|| client_address.to_owned(), |it| format!("unix:{}", it.display()));
        let last_backup = LastBackup { disk: Arc::clone(&disk), dir: settings.data_dir.clone() };
        server.local.backed_up_at_ms.store(last_backup.read().unwrap_or(0), Ordering::Relaxed);
        let operator = Arc::new(Self {
            survey: parking_lot::Mutex::default(),
            serving_seconds: 0.into(),
            notes: notes::Notes::read(
                Arc::clone(&disk),
                settings.data_dir.clone(),
                member.local_status().cluster,
            ),
            server: Arc::clone(&server),
            member,
            board,
            first_enrolment: settings.enrolment.clone(),
            keyring: settings.keyring.clone(),
            peers: settings.peers.clone(),
            setup: settings.setup(),
            followers: followers::Followers::default(),
            rotating: tokio::sync::Mutex::default(),
            tls: settings.tls.as_ref().map(|config| Arc::clone(&config.tls)),
            settings: attention::findings::common_settings(settings),
            client_address,
            checkpoints: Checkpoints::new(disk, settings.data_dir.clone()),
            last_backup,
            next_start: next_start::NextStart::new(settings.settings_check.clone()),
            recently_refused: 0.into(),
            cached_pool_waits: parking_lot::Mutex::default(),
            changing_access: tokio::sync::Mutex::default(),
            changing_rules: tokio::sync::Mutex::default(),
        });
        operator.member.delegate_to(Arc::downgrade(&operator) as _);
        operator
    }

    /// The caller must have authorized the request.
    async fn answer(&self, request: Request, visible: &Visible) -> Result<Reply, Refusal> {
        if let Some(barrier) = request.properties().barrier {
            self.member
                .observe(if barrier == Barrier::Jobs { Scope::NOTHING } else { Scope::ALL })
                .await;
        }
        Ok(match request {
            Request::Access(request) => self.access(request).await?,
            Request::Checkpoint(_) => self.checkpoint_with_keys(request).await,
            Request::Files(request) => self.checkpoints.answer(request).await,
            Request::ClientAddress => Reply::ClientAddress { address: self.client_address.clone() },
            Request::ConsoleLink { users } => self.console_link(users),
            Request::Metrics(request) => self.metrics(request).await.map_err(Refusal::Request)?,
            Request::Rotation(request) => self.rotation(request).await?,
            Request::Status => self.status(visible).await,
            Request::Problems => {
                tokio::join!(self.next_start.check_now(), self.member.examine_all());
                let mut problems = self.problems_in(&self.member.known_findings());
                self.name_largest_tube(&mut problems, visible).await;
                Reply::Problems { problems }
            }
            Request::Findings => {
                self.next_start.check_now().await;
                self.member.administer(request).await
            }
            Request::Confirm => {
                Reply::Confirmation { is_current: self.is_current_within(CONFIRM_LIMIT).await }
            }
            Request::Check => self.check().await,
            Request::DependentAgents => Reply::Agents(self.dependent_agents().await),
            Request::Setup(request) => self.setup_request(request).await,
            Request::Refusals => self.refusals(visible),
            Request::BackedUp { at_ms } => {
                // A time in the future would silence the alert about old backups.
                let at_ms = at_ms.min(self.member.wall().as_millis() as u64);
                self.server.local.backed_up_at_ms.store(at_ms, Ordering::Relaxed);
                self.last_backup.save(at_ms).await;
                self.note_backup().await;
                Reply::Done { text: "noted".to_owned() }
            }
            Request::Stats { tubes } => self.stats(&tubes, visible)?,
            Request::Waits => self.longest_waits(visible).await,
            Request::Tubes(request) => self.tubes(&request, visible).await?,
            Request::Jobs(request) => self.jobs(&request, visible).await?,
            Request::Job(request) => self.job(request, visible).await,
            Request::Workers => self.workers(visible).await,
            Request::Finished(request) => Reply::Finished(self.finished(request, visible).await?),
            Request::Series { span } => Reply::Series(self.visible_series(span, visible)),
            Request::Clients { after } => Reply::Clients(self.clients(after).await),
            Request::Rules => self.rules(visible),
            Request::Failed(selection) => self.failed(&selection, visible).await?,
            Request::Schedules => self.schedules(visible).await,
            other => self.answer_change(other).await?,
        })
    }

    /// Adds drain mode to the check of the quorum.
    async fn check(&self) -> Reply {
        let reply = self.member.administer(Request::Check).await;
        let accepts_puts = |it: &Findings| !it.risks.contains_key(AdviceKind::Draining.name());
        let findings = self.member.known_findings();
        let accepting = findings.iter().filter(|(_, it)| accepts_puts(it)).map(|(id, _)| *id);
        // Without the findings of a quorum of others, as just after a start, an unknown member may accept puts.
        let is_last =
            findings.len() > self.member.voters().len() / 2 + 1 && accepting.eq([self.member.id()]);
        // Connected agents depend on this member then, and the caller's next request names them.
        let is_needed = is_last && self.connected_agents().count == 0;
        match reply {
            Reply::Check { can_stop: true, .. } if is_needed => {
                let reason = "all other members are draining, so they would refuse all puts";
                Reply::Check { can_stop: false, reason: reason.to_owned() }
            }
            other => other,
        }
    }

    /// Never completes.
    pub(crate) async fn keep_next_start_checked(self: Arc<Self>) {
        self.next_start.run(&self.member).await;
    }

    /// Answers a change of jobs, tubes or the cluster, or any other request about the cluster.
    async fn answer_change(&self, request: Request) -> Result<Reply, Refusal> {
        let job_size_max = self.server.job_size_max();
        Ok(match request {
            Request::Put(put) if put.body.0.len() as u64 > u64::from(job_size_max) => {
                Reply::refused(format!(
                    "the body exceeds the maximum job size of {job_size_max} bytes (-z)"
                ))
            }
            Request::ChangeJobs(_) | Request::Put(_) | Request::Staging(_)
                if self.server.awaits_peers() =>
            {
                Reply::refused(
                    "jobs cannot be changed until a second peer joins this restored member: start the others empty",
                )
            }
            Request::ChangeJobs(_)
            | Request::Put(_)
            | Request::Pause(_)
            | Request::ChangeRules(_) => self.ask_for_change(request).await?,
            Request::Staging(request) => self.staging(request).await?,
            other => self.member.administer(other).await,
        })
    }

    fn refusals(&self, visible: &Visible) -> Reply {
        let now = self.server.facts.uptime();
        let spells = self.server.admission.spells();
        let puts = spells.map(|(reason, spell)| RefusedPuts {
            reason: reason.to_owned(),
            count: spell.count,
            seconds: now.saturating_sub(spell.began).as_secs(),
        });
        let mut recent = self.server.local.refusals.recent();
        recent.iter_mut().for_each(|it| drop(it.tube.take_if(|tube| !visible.has(tube))));
        Reply::Refusals { puts: puts.collect(), recent }
    }
}
