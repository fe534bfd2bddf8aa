//! Runs a server from start to stop: it joins a cluster if necessary, opens its data directory, serves clients, and
//! shuts down.
//!
//! [`Lifecycle`] wires the other modules together. [`Control`] connects it to the [`Server`](crate::Server) handle, and
//! `waiting` covers the time before a process is a member, and `repairing` that in which it cannot open its files.

mod control;
mod repairing;
mod waiting;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

pub(super) use self::control::{Control, Stage};
use self::repairing::Repairing;
use crate::context::{MemberFacts, Recorder, ServerContext, Slots, watch_overdue};
use crate::error::{OPEN_SOCKET, ServerError};
use crate::listener::{Listeners, Port, Ports, once_there_is_space};
use crate::metrics::{keep_copied, keep_posted, keep_sampled};
use crate::operator::{Operator, Probes, Remote};
use crate::options::Machine;
use crate::settings::Settings;
use beanpole_admin::AdminSocket;
use beanpole_link::{Guests, MemberPort};
use beanpole_metrics::{Board, PHASE_ENDING};
use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::admin::{PHASE_REPLAYING, PHASE_WAITING};
use beanpole_raft::{
    ClusterOptions, Durability, LeaseState, Node, OpenOptions, Opened, first_member,
};
use beanpole_system::disk::{is_full, replace_file};
use beanpole_system::memory::Memory;
use beanpole_system::task;
use beanpole_wal::{Owner, identity};

/// How long a clean stop waits for the leadership transfer and the last replies.
const STOP_MAX: Duration = Duration::from_secs(5);

/// If the server is not ready after this time, it logs a warning.
const READY_WARNING_AFTER: Duration = Duration::from_secs(5);

pub(super) struct Lifecycle {
    settings: Settings,
    machine: Machine,
    control: Arc<Control>,
    board: Arc<Board>,
    /// Background tasks, which are aborted when the server ends.
    tasks: JoinSet<()>,
}

impl Drop for Lifecycle {
    fn drop(&mut self) {
        // The handle outlives the server, and its administrator would keep the data directory locked.
        self.control.answer_with(None);
    }
}

impl Lifecycle {
    pub(super) fn new(
        settings: Settings,
        machine: Machine,
        control: Arc<Control>,
        board: Arc<Board>,
    ) -> Self {
        settings.names.iter().for_each(|names| names.restart(settings.enrolment.is_some()));
        Self { settings, machine, control, board, tasks: JoinSet::new() }
    }

    /// Runs until the server is told to stop, or fails.
    pub(super) async fn run(mut self, ports: Ports) -> Result<(), ServerError> {
        let Some(owner) = self.owner(&ports).await? else { return Ok(()) };
        self.board.enter(PHASE_REPLAYING);
        let Ports { plain, with_tls, members } = ports;
        let remote = Remote::of(&self.settings);
        let guests = remote.clone().map(|remote| remote as Arc<dyn Guests>);
        let probes = self.settings.peers.clone().map(|peers| Probes::new(peers, guests.clone()));
        let members = members.map(|port| match probes.clone().map(|it| it as _).or(guests) {
            Some(guests) => port.with_guests(guests),
            None => port,
        });
        let cluster = members.map(|port| self.cluster_options(&plain, port));
        let memory = Arc::new(self.settings.memory_shares());
        let Some(opened) = self.open(self.open_options(owner, &memory), cluster).await? else {
            return Ok(());
        };
        let facts = MemberFacts::new(&self.settings, &opened, Arc::clone(&self.machine.clock));
        self.write_port_file(&plain);
        let admin = self.admin_socket()?;
        let short_lives = opened.short_lives();
        let (slots, names) = (Slots::of(&self.settings), self.settings.names.clone());
        let place = self.settings.data_dir.clone().map(|dir| (Arc::clone(&self.machine.disk), dir));
        let recorder = Recorder::open(&opened, Arc::clone(&memory), place);
        let server = Arc::new(ServerContext::new(&opened, facts, memory, slots, names, recorder));
        let starting = opened.start(Arc::clone(&server) as _);
        task::spawn_in(&mut self.tasks, Arc::clone(&server).admit());
        let mut node = tokio::select! {
            node = starting => node?,
            () = self.control.stopped(|| server.drain()) => return Ok(()),
        };
        let (member, disk) = (node.administration(), Arc::clone(&self.machine.disk));
        task::spawn_in(&mut self.tasks, Arc::clone(&server).follow_cluster(member.clone()));
        task::spawn_in(&mut self.tasks, watch_overdue(Arc::clone(&server)));
        let operator =
            Operator::new(Arc::clone(&server), member, disk, plain.name(), Arc::clone(&self.board));
        self.serve_guests(&operator, remote, probes);
        self.control.answer_with(Some(Arc::clone(&operator) as _));
        let (dir, handler) = (self.real_data_dir(), Arc::clone(&operator));
        task::spawn_in(&mut self.tasks, serve_admin(admin, dir, handler));
        self.control.stage.send_replace(Stage::Running);
        tokio::select! {
            ready = until_ready(&mut node) => ready?,
            () = self.control.stopped(|| server.drain()) => return Ok(()),
        }
        node.warn_of_limits();
        if server.recovers(short_lives) {
            task::spawn_in(&mut self.tasks, Arc::clone(&server).recover());
        }
        server.local.begin(node.counters());
        let closes = self.settings.cluster.as_ref().is_some_and(|it| it.close_without_majority)
            && !planted::is(Bug::ServesWithoutQuorum);
        let ports = [plain].into_iter().chain(with_tls).collect();
        self.serve_clients(Listeners { closes, server, ports }, node, operator).await
    }

    /// Opens the data directory. Returns `None` if the server is stopped during a repair.
    async fn open(
        &self,
        options: OpenOptions,
        cluster: Option<ClusterOptions>,
    ) -> Result<Option<Opened>, ServerError> {
        let (cluster, restart) = match (cluster, self.settings.restart.clone()) {
            (Some(cluster), Some(restart)) => (cluster, restart),
            (cluster, _) => return Ok(Some(Opened::open(options, cluster)?)),
        };
        let (report, mut problems) = watch::channel(Vec::new());
        let opening =
            Opened::open_and_repair(options, cluster, restart, self.settings.setup(), report);
        let answering = async {
            // Before the first report, the socket may belong to another server.
            if problems.changed().await.is_ok()
                && let Some(admin) = self.admin_socket()?
            {
                admin.run(Arc::new(Repairing(problems))).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            opened = opening => Ok(Some(opened?)),
            failed = answering => failed,
            () = self.control.stop.notified() => Ok(None),
        }
    }

    /// Starts to answer the connections to the member port that are no links.
    fn serve_guests(
        &mut self,
        operator: &Arc<Operator>,
        remote: Option<Arc<Remote>>,
        probes: Option<Arc<Probes>>,
    ) {
        task::spawn_in(&mut self.tasks, Arc::clone(operator).keep_notes_shared());
        task::spawn_in(&mut self.tasks, Arc::clone(operator).keep_surveyed());
        task::spawn_in(&mut self.tasks, Arc::clone(operator).keep_next_start_checked());
        if let Some(probes) = probes {
            task::spawn_in(&mut self.tasks, probes.answer_with(operator));
        }
        if let Some(remote) = remote {
            remote.answer_with(operator);
            task::spawn_in(&mut self.tasks, operator.member.clone().read_logged_credentials());
            task::spawn_in(&mut self.tasks, Arc::clone(operator).watch_fleets());
        }
    }

    /// The identity to give the data directory if it is new. A future member waits here until it creates or joins a
    /// cluster. Returns `None` if it is stopped meanwhile.
    async fn owner(&self, ports: &Ports) -> Result<Option<Owner>, ServerError> {
        let Settings { cluster: Some(cluster), data_dir: Some(dir), must_exist: false, .. } =
            &self.settings
        else {
            return Ok(Some(first_member()));
        };
        let disk = self.machine.disk.as_ref();
        if identity::is_there(disk, dir).map_err(ServerError::cannot("read the data directory"))? {
            return Ok(Some(first_member()));
        }
        identity::refuse_foreign_data(disk, dir)?;
        self.board.enter(PHASE_WAITING);
        identity::create(disk, dir)?;
        let _lock = identity::lock(disk, dir)?;
        self.write_port_file(&ports.plain);
        let port = ports.members.as_ref().expect("a member has a port for the others");
        let is_created = self.settings.enrolment.is_some();
        Ok(waiting::member(cluster, is_created, port, self.admin_socket()?, &self.control).await)
    }

    async fn serve_clients(
        &self,
        mut listeners: Listeners,
        mut node: Node,
        operator: Arc<Operator>,
    ) -> Result<(), ServerError> {
        listeners.open()?;
        let (mut posting, phase_changed) = (JoinSet::new(), Arc::new(Notify::new()));
        if self.settings.posts_metrics {
            task::spawn_in(&mut posting, keep_copied(Arc::clone(&operator)));
            task::spawn_in(
                &mut posting,
                keep_posted(Arc::clone(&operator), Arc::clone(&phase_changed)),
            );
            task::spawn_in(&mut posting, keep_sampled(operator));
        }
        tracing::info!(target: "beanpole", "ready, listening on {}", listeners.names());
        self.control.stage.send_replace(Stage::Ready);
        let mut lease_state = listeners.server.lease.watch();
        let server = Arc::clone(&listeners.server);
        let mut stop = std::pin::pin!(self.control.stopped(|| server.drain()));
        let mut restart_due = std::pin::pin!(node.restart_due());
        let restart = loop {
            tokio::select! {
                ended = node.failed() => return Err(ended.into()),
                () = &mut stop => break None,
                () = &mut restart_due => break self.settings.restart.as_ref(),
                changed = lease_state.changed() => {
                    changed.expect("the lease exists as long as the node");
                    let now = *lease_state.borrow_and_update();
                    listeners.lease_changed(now).await?;
                    phase_changed.notify_one();
                }
            }
        };
        tracing::info!("shutting down: finishing in-flight commands");
        drop(posting);
        self.board.enter(PHASE_ENDING);
        listeners.close();
        answer_the_rest(&listeners, &node).await;
        node.stop().await;
        server.recorder.save(server.facts.storage.free_and_kept_bytes().1).await;
        if let Some(restart) = restart
            && stop.now_or_never().is_none()
        {
            // A signal may have arrived during the shutdown.
            if let Some(why) = restart.obstacle() {
                return Err(ServerError::Restart(why));
            }
            tracing::warn!(target: "beanpole", "restarting to finish the repair of a damaged file");
            restart.restart();
        }
        Ok(())
    }

    fn open_options(&self, newcomer: Owner, memory: &Arc<Memory>) -> OpenOptions {
        let settings = &self.settings;
        let durability = match &settings.data_dir {
            None => {
                tracing::warn!(
                    "no data directory (-b): jobs are kept in memory only, and are lost when the \
                     process exits"
                );
                Durability::Memory
            }
            Some(dir) => Durability::Disk {
                disk: Arc::clone(&self.machine.disk),
                dir: dir.clone(),
                must_exist: settings.must_exist,
                sync: settings.sync,
                segment_size_max: settings.segment_size_max,
                free_min: settings.disk_free_min,
            },
        };
        OpenOptions {
            durability,
            clock: Arc::clone(&self.machine.clock),
            newcomer,
            checkpoints: settings.checkpoints,
            hot_bytes_max: memory
                .has_cold()
                .then(|| settings.hot_bytes_max.unwrap_or(memory.hot.limit / 8 * 7)),
            memory: Arc::clone(memory),
        }
    }

    /// Completes the cluster settings with the addresses that were actually bound.
    fn cluster_options(&self, clients: &Port, port: MemberPort) -> ClusterOptions {
        let cluster = self.settings.cluster.as_ref().expect("only a member has a member port");
        let address = cluster.address.clone().unwrap_or_else(|| port.local_addr().to_string());
        let client_address =
            cluster.client_address.clone().unwrap_or_else(|| clients.name().to_owned());
        let mut timing = cluster.timing.clone();
        timing.silent_release |= planted::is(Bug::SilenceIsDeath);
        if planted::is(Bug::DeadAtOnce) {
            timing.dead_after = Duration::from_millis(100);
        }
        tracing::info!(target: "beanpole", "advertised member address: {address}");
        ClusterOptions { port, address, client_address, secret: cluster.secret.clone(), timing }
    }

    fn real_data_dir(&self) -> Option<PathBuf> {
        self.machine.disk.machine_path(self.settings.data_dir.as_ref()?)
    }

    /// Opens the admin socket, unless the disk is simulated. A failure is fatal only for a cluster member, and not if its
    /// disk is full: XFS then creates no file at all, and workers may need this member.
    fn admin_socket(&self) -> Result<Option<AdminSocket>, ServerError> {
        let Some(dir) = self.real_data_dir() else { return Ok(None) };
        match AdminSocket::bind(&dir) {
            Ok(socket) => Ok(Some(socket)),
            Err(source) if self.settings.cluster.is_some() && !is_full(&source) => {
                Err(ServerError::cannot(OPEN_SOCKET)(source))
            }
            Err(error) => {
                tracing::warn!(%error, "no admin.sock: `cluster` commands cannot connect to this server");
                Ok(None)
            }
        }
    }

    /// Writes the port into the data directory, for scripts that let the system choose it.
    fn write_port_file(&self, clients: &Port) {
        let (Some(dir), Some(port)) = (&self.settings.data_dir, clients.number()) else { return };
        let contents = format!("{port}\n");
        if let Err(error) =
            replace_file(self.machine.disk.as_ref(), dir, "port", contents.as_bytes())
        {
            tracing::warn!(%error, "cannot write the port file");
        }
    }
}

/// Waits until clients can be served: the log is replayed, and the member is part of a quorum.
async fn until_ready(node: &mut Node) -> Result<(), ServerError> {
    let mut ready = std::pin::pin!(node.ready());
    let mut pause = READY_WARNING_AFTER;
    loop {
        tokio::select! {
            () = &mut ready => return Ok(()),
            ended = node.failed() => return Err(ended.into()),
            () = tokio::time::sleep(pause) => {
                tracing::warn!(
                    target: "beanpole",
                    "not serving yet: replaying the log, or waiting for a leader. Check that a \
                     majority of the members is running"
                );
                pause = READY_WARNING_AFTER * 6;
            }
        }
    }
}

/// Transfers the leadership, and waits until all accepted commands are answered. Without a quorum nothing can be
/// answered, so it returns at once and clients can fail over.
async fn answer_the_rest(listeners: &Listeners, node: &Node) {
    let answered = async {
        if node.leads_others() {
            node.hand_over().await;
        }
        listeners.server.stop().await;
    };
    let mut lease_state = listeners.server.lease.watch();
    tokio::select! {
        biased;
        () = answered => {}
        () = async { drop(lease_state.wait_for(|now| *now == LeaseState::Expired).await) } => {
            tracing::warn!("no quorum: in-flight commands get no reply");
        }
        () = tokio::time::sleep(STOP_MAX) => {
            tracing::warn!("some clients did not read their replies in time");
        }
    }
}

/// Answers on the admin socket. If a full disk has kept it from being opened in `dir`, that is tried again.
async fn serve_admin(admin: Option<AdminSocket>, dir: Option<PathBuf>, operator: Arc<Operator>) {
    let admin = match (admin, dir) {
        (None, Some(dir)) => once_there_is_space(move || AdminSocket::bind(&dir)).await.ok(),
        (admin, _) => admin,
    };
    if let Some(admin) = admin {
        admin.run(operator as _).await;
    }
}
