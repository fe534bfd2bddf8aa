//! Runs the server, from the checked settings to a clean stop.

use std::sync::Arc;
use std::time::Duration;

use nix::unistd::{Gid, Uid, User};
use tokio::task::JoinHandle;

use super::door::{Door, Port};
use super::facts::MemberFacts;
use super::figures::keep_posted;
use super::hub::Hub;
use super::listener::{BindError, Bound};
use super::operator::Operator;
use super::process::{OPEN_SOCKET, RunError, ServerSignals, random};
use super::slots::Slots;
use super::tubes::keep_copied;
use super::waiting;
use crate::admin::AdminSocket;
use crate::config::{Config, Extras, TlsConfig};
use crate::console::Console;
use crate::metrics::{Board, MetricsPort, PHASE_ENDING};
use beanpole_link::MemberPort;
use beanpole_protocol::admin::{Administrator, PHASE_REPLAYING, PHASE_WAITING};
use beanpole_raft::{
    CheckpointLimits, ClusterOptions, Durability, LeaseState, Node, OpenError, OpenOptions, Opened,
    StartError, first_member,
};
use beanpole_storage::{Owner, identity};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk, read_small_file};
use beanpole_system::memory::Memory;
use beanpole_system::open_files;

/// How long a clean stop waits for another leader, and for the last replies.
const STOP_MAX: Duration = Duration::from_secs(5);

/// The kernel's boot id is 36 characters and the end of a line.
const BOOT_ID_BYTES_MAX: u64 = 64;

/// If the server is not ready after this time, it logs a warning.
const READY_WARNING_AFTER: Duration = Duration::from_secs(5);

/// Changes with each boot of the machine.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Serves clients until a signal stops the process.
///
/// When it returns `Ok`, all accepted commands are answered, unless a client did not read its replies, or the
/// member was not part of a majority.
///
/// # Errors
///
/// [`RunError`]. None of them loses an acknowledged job.
pub fn run(config: Config) -> Result<(), RunError> {
    run_with(config, &Extras::default())
}

/// Like [`run`], with the settings that are not in [`Config`].
///
/// # Errors
///
/// As [`run`].
pub fn run_with(config: Config, extras: &Extras) -> Result<(), RunError> {
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(RunError::cannot("start the runtime"))?;
    runtime.block_on(serve(config, extras))
}

async fn serve(config: Config, extras: &Extras) -> Result<(), RunError> {
    let mut signals = ServerSignals::new(&config).map_err(RunError::cannot("catch signals"))?;
    let Bounds { bound, with_tls, port, metrics } = Bounds::new(&config).await?;
    if let Some(user) = &config.user {
        become_user(user)?;
    }
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new(boot_id().as_deref()));
    let board = Arc::new(Board::new(Arc::clone(&clock)));
    let console = serve_metrics(&config, metrics, &board, &clock)?;
    let waits = config.cluster.is_some() && !config.must_exist && is_empty(&config, disk.as_ref())?;
    if waits {
        board.enter(PHASE_WAITING);
        make_data_dir(&config, disk.as_ref())?;
        write_port_file(&config, &bound, disk.as_ref());
    }
    let newcomer = match (&config.cluster, &port) {
        (Some(cluster), Some(port)) if waits => {
            match waiting::member(&config, cluster, port, &mut signals).await? {
                Some(newcomer) => newcomer,
                None => return Ok(()),
            }
        }
        _ => first_member(),
    };
    board.enter(PHASE_REPLAYING);
    let cluster = port.map(|port| cluster_options(&config, &bound, port)).transpose()?;
    let memory = Arc::new(Memory::new(config.memory, config.data_dir.is_some()));
    let options = open_options(&config, &disk, &clock, newcomer, &memory);
    let opened = Opened::open(options, cluster)?;
    let facts = MemberFacts::new(&config, extras, random(), opened.gauges(), clock);
    write_port_file(&config, &bound, disk.as_ref());
    let admin = admin_socket(&config)?;
    let lease = opened.lease();
    let short_lives = opened.short_lives();
    let hub = Arc::new(Hub::new(&opened, facts, memory, Slots::of(&config), config.names.clone()));
    let starting = opened.start(Arc::clone(&hub) as _);
    let gate = Arc::clone(&hub);
    drop(tokio::spawn(async move { gate.admit().await }));
    let mut node = tokio::select! {
        node = starting => node?,
        () = signals.stop(|| hub.drain()) => return Ok(()),
    };
    let operator = Operator { hub: Arc::clone(&hub), member: node.administration() };
    serve_operators(Arc::new(operator), admin, console);
    tokio::select! {
        ready = until_ready(&mut node) => ready?,
        () = signals.stop(|| hub.drain()) => return Ok(()),
    }
    node.warn_of_limits();
    if hub.recovers(short_lives) {
        let careful = Arc::clone(&hub);
        drop(tokio::spawn(async move { careful.recover().await }));
    }
    hub.count_from(node.counters());
    let ports = [Port::new(bound, None)].into_iter().chain(with_tls).collect();
    let door = Door { config: &config, hub: Arc::clone(&hub), lease, ports };
    serve_clients(door, node, signals, board).await
}

/// Serves metrics, and the console if there is to be one.
fn serve_metrics(
    config: &Config,
    port: Option<MetricsPort>,
    board: &Arc<Board>,
    clock: &Arc<dyn Clock>,
) -> Result<Option<Arc<Console>>, RunError> {
    let Some(port) = port else { return Ok(None) };
    let console = config.console.then(|| {
        let password = config.console_password.clone();
        Arc::new(Console::new(Arc::clone(board), Arc::clone(clock), password))
    });
    port.start(Arc::clone(board), config.tls.clone(), console.clone())
        .map_err(RunError::cannot("serve metrics"))?;
    Ok(console)
}

/// Lets operators ask this member, by the admin socket and by the console.
fn serve_operators(
    administrator: Arc<dyn Administrator>,
    admin: Option<AdminSocket>,
    console: Option<Arc<Console>>,
) {
    if let Some(console) = console {
        console.connect(Arc::clone(&administrator));
    }
    if let Some(admin) = admin {
        drop(tokio::spawn(admin.run(administrator)));
    }
}

/// Waits until clients can be served: the log is replayed, and the member is part of a majority.
async fn until_ready(node: &mut Node) -> Result<(), RunError> {
    let mut ready = std::pin::pin!(node.ready());
    let mut pause = READY_WARNING_AFTER;
    loop {
        tokio::select! {
            () = &mut ready => return Ok(()),
            ended = node.failed() => return Err(ended.into()),
            () = tokio::time::sleep(pause) => {
                tracing::warn!(
                    target: "beanpole",
                    "not serving yet: reading the log, or waiting for a leader. Is a majority of the \
                     members running?"
                );
                pause = READY_WARNING_AFTER * 6;
            }
        }
    }
}

async fn serve_clients(
    mut door: Door<'_>,
    mut node: Node,
    mut signals: ServerSignals,
    board: Arc<Board>,
) -> Result<(), RunError> {
    door.open()?;
    let posting = door.config.metrics.is_some().then(|| {
        let (hub, lease) = (Arc::clone(&door.hub), Arc::clone(&door.lease));
        let tubes = keep_copied(Arc::clone(&board), Arc::clone(&hub), node.administration());
        let figures = keep_posted(Arc::clone(&board), hub, node.administration(), lease);
        tokio::spawn(async { tokio::join!(tubes, figures) })
    });
    tracing::info!(target: "beanpole", "ready, listening on {}", door.names());
    let mut lease_state = door.lease.watch();
    let hub = Arc::clone(&door.hub);
    let mut stop = std::pin::pin!(signals.stop(|| hub.drain()));
    loop {
        tokio::select! {
            ended = node.failed() => return Err(ended.into()),
            () = &mut stop => break,
            changed = lease_state.changed() => {
                changed.expect("the lease exists as long as the node");
                let now = *lease_state.borrow_and_update();
                door.lease_changed(now).await?;
            }
        }
    }
    tracing::info!("shutting down: finishing in-flight commands");
    posting.iter().for_each(JoinHandle::abort);
    board.enter(PHASE_ENDING);
    door.close();
    answer_the_rest(&door, &node).await;
    node.stop().await;
    Ok(())
}

/// Hands the leadership to another member, and waits until all commands are answered. Without a majority
/// nothing can be answered: then it returns at once, so that clients go to another member.
async fn answer_the_rest(door: &Door<'_>, node: &Node) {
    let answered = async {
        if node.leads_others() {
            node.hand_over().await;
        }
        door.hub.stop().await;
    };
    let mut lease_state = door.lease.watch();
    tokio::select! {
        biased;
        () = answered => {}
        _ = lease_state.wait_for(|lease_state| *lease_state == LeaseState::Expired) => {
            tracing::warn!("no quorum: in-flight commands get no reply");
        }
        () = tokio::time::sleep(STOP_MAX) => {
            tracing::warn!("some clients did not read their replies in time");
        }
    }
}

fn open_options(
    config: &Config,
    disk: &Arc<dyn Disk>,
    clock: &Arc<dyn Clock>,
    newcomer: Owner,
    memory: &Arc<Memory>,
) -> OpenOptions {
    let durability = match &config.data_dir {
        None => {
            tracing::warn!(
                "no data directory (-b): jobs are kept in memory only and end with the process"
            );
            Durability::Memory
        }
        Some(dir) => Durability::Disk {
            disk: Arc::clone(disk),
            dir: dir.clone(),
            must_exist: config.must_exist,
            sync: config.sync,
            segment_size_max: config.segment_size_max,
            free_min: config.disk_free_min,
        },
    };
    OpenOptions {
        durability,
        clock: Arc::clone(clock),
        newcomer,
        checkpoints: CheckpointLimits {
            log_bytes_min: config.checkpoint_log_min,
            replay_ops_max: config.checkpoint_ops_max,
        },
        hot_bytes_max: memory.has_cold().then_some(memory.hot.limit / 8 * 7),
        memory: Arc::clone(memory),
    }
}

/// The ports, which nobody can connect to yet.
struct Bounds {
    bound: Bound,
    with_tls: Option<Port>,
    port: Option<MemberPort>,
    metrics: Option<MetricsPort>,
}

impl Bounds {
    async fn new(config: &Config) -> Result<Self, RunError> {
        Ok(Self {
            bound: Bound::new(&config.listen)?,
            with_tls: tls_port(config)?,
            port: member_port(config).await?,
            metrics: metrics_port(config)?,
        })
    }
}

/// Binds the port for other members.
async fn member_port(config: &Config) -> Result<Option<MemberPort>, RunError> {
    let Some(cluster) = &config.cluster else { return Ok(None) };
    let bound = MemberPort::bind(&cluster.listen).await;
    let port =
        bound.map_err(|source| BindError::Bind { address: cluster.listen.clone(), source })?;
    let encryption = config.tls.as_ref().map(TlsConfig::of_members).unwrap_or_default();
    Ok(Some(port.encrypted(encryption)))
}

/// Binds the port for clients with TLS, if there is to be one.
fn tls_port(config: &Config) -> Result<Option<Port>, BindError> {
    let Some(tls) = &config.tls else { return Ok(None) };
    let Some(address) = &tls.listen else { return Ok(None) };
    Ok(Some(Port::new(Bound::tcp(address)?, Some(tls.clone()))))
}

/// Binds the port for metrics, if there is to be one.
fn metrics_port(config: &Config) -> Result<Option<MetricsPort>, RunError> {
    let Some(address) = &config.metrics else { return Ok(None) };
    let bound = MetricsPort::bind(address);
    Ok(Some(bound.map_err(|source| BindError::Bind { address: address.clone(), source })?))
}

/// The addresses at which this member and the others reach each other.
fn cluster_options(
    config: &Config,
    bound: &Bound,
    port: MemberPort,
) -> Result<ClusterOptions, RunError> {
    let cluster = config.cluster.as_ref().expect("only a member of a cluster has a member port");
    let address = cluster.address.clone().unwrap_or_else(|| port.local_addr().to_string());
    let client_address = cluster.client_address.clone().unwrap_or_else(|| bound.name().to_owned());
    tracing::info!(target: "beanpole", "members reach this one at {address}");
    Ok(ClusterOptions {
        port,
        address,
        client_address,
        secret: cluster.secret.clone(),
        timing: cluster.timing.clone(),
    })
}

fn is_empty(config: &Config, disk: &dyn Disk) -> Result<bool, RunError> {
    let Some(dir) = &config.data_dir else { return Ok(true) };
    if identity::is_there(disk, dir).map_err(RunError::cannot("read the data directory"))? {
        return Ok(false);
    }
    identity::refuse_foreign_data(disk, dir).map_err(OpenError::from).map_err(StartError::from)?;
    Ok(true)
}

fn make_data_dir(config: &Config, disk: &dyn Disk) -> Result<(), RunError> {
    let dir = config.data_dir.as_ref().expect("a member of a cluster has a data directory");
    disk.create_dir(dir).map_err(RunError::cannot("make the data directory"))
}

/// Opens the admin socket. A server that is no member of a cluster can do without.
fn admin_socket(config: &Config) -> Result<Option<AdminSocket>, RunError> {
    let Some(dir) = &config.data_dir else { return Ok(None) };
    match AdminSocket::bind(dir) {
        Ok(socket) => Ok(Some(socket)),
        Err(source) if config.cluster.is_some() => Err(RunError::cannot(OPEN_SOCKET)(source)),
        Err(error) => {
            tracing::warn!(%error, "no admin.sock: `beanpole cluster` cannot connect to this server");
            Ok(None)
        }
    }
}

fn become_user(name: &str) -> Result<(), RunError> {
    let found = User::from_name(name).ok().flatten();
    let User { uid, gid, .. } = found.ok_or_else(|| RunError::NoSuchUser(name.to_owned()))?;
    drop_to(uid, gid).map_err(|source| RunError::Become { user: name.to_owned(), source })
}

fn drop_to(uid: Uid, gid: Gid) -> nix::Result<()> {
    if uid == Uid::current() && gid == Gid::current() {
        return Ok(());
    }
    nix::unistd::setgroups(&[gid])?;
    nix::unistd::setgid(gid)?;
    nix::unistd::setuid(uid)
}

fn boot_id() -> Option<String> {
    let file = read_small_file(BOOT_ID.as_ref(), BOOT_ID_BYTES_MAX).ok()?;
    String::from_utf8(file.bytes).ok()
}

/// Writes the port into the data directory, for scripts that let the system choose it.
fn write_port_file(config: &Config, bound: &Bound, disk: &dyn Disk) {
    let (Some(dir), Some(port)) = (&config.data_dir, bound.port()) else { return };
    let contents = format!("{port}\n");
    if let Err(error) = beanpole_system::disk::replace_file(disk, dir, "port", contents.as_bytes())
    {
        tracing::warn!(%error, "cannot write the port file");
    }
}
