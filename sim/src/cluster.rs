//! Starts, stops and asks the members and agents of a simulated cluster.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use beanpole_client::{Credentials, Options, Security};
use beanpole_datadir::FIRST_MEMBER;
use beanpole_declared::Peers;
use beanpole_link::Secret;
use beanpole_protocol::admin::{
    Administrator, ClusterStatus, PHASE_SERVING, PHASE_WAITING, Reply, Request, RulesChange,
};
use beanpole_queue::Level;
use beanpole_raft::{CheckpointLimits, Timing};
use beanpole_server::access::Names;
use beanpole_server::{Address, BoundServer, ClusterConfig, Restart, ServerError, Settings};
use beanpole_system::clock::SystemClock;
use beanpole_system::listener::Listener;
use beanpole_testing::sim::SimDisk;
use beanpole_wal::Owner;
use beanpole_wal::identity::DataDirectory;
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::client::{Client, PATIENCE};
use crate::declared;
pub use crate::declared::DATA_DIR;
use crate::world::{self, Ending, Machine, OUTSIDE, Process, dns, network, observer, sleep};

/// The machines beside those of members.
pub const SILENT_AGENT: usize = 5;
pub const DRAINED_AGENT: usize = 6;
pub const POOL_AGENT: usize = 7;
pub const AGENT: usize = 8;
pub const TENANT_AGENT: usize = 9;
pub const RESTORED: usize = 10;

pub const MEMORY_BUDGET: u64 = 96 << 20;
const CLIENT_PORT: u16 = 11_300;
const MEMBER_PORT: u16 = 11_400;
/// The pause between two checks of a condition, milliseconds.
const POLL: u64 = 50;

/// What all members are started with.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Members are on the machines with the lowest indexes.
    pub members: usize,
    pub has_dns: bool,
    pub tokens_file: Option<PathBuf>,
    pub latency_millis: (u64, u64),
    pub fsync_millis: Range<u64>,
    pub hot_bytes_max: Option<u64>,
    pub checkpoints: CheckpointLimits,
    pub timing: Timing,
    pub close_without_majority: bool,
    /// Members end for a repair, and the run has to start them again. Otherwise they only report damage.
    pub repairs: bool,
    /// The cluster begins at the level of the last release, and stays there unless its upgrade is finished.
    pub is_at_floor: bool,
}

/// The options of an agent.
#[derive(Clone, Copy, Debug)]
pub struct AgentFlags {
    /// `NAME TOKEN`.
    pub token: Option<&'static str>,
    /// `--lease`, seconds.
    pub lease: Option<u64>,
    pub fail_after: Option<Duration>,
}

impl AgentFlags {
    /// Those of `beanpole agent` without options.
    pub const DEFAULT: Self =
        Self { token: None, lease: None, fail_after: Some(Duration::from_secs(5)) };
    /// With `--fail-after off`, each command of a script has a known outcome.
    pub const PATIENT: Self = Self { fail_after: None, ..Self::DEFAULT };
}

impl Default for Setup {
    fn default() -> Self {
        Self::of(3)
    }
}

impl Setup {
    pub fn of(members: usize) -> Self {
        Self {
            members,
            has_dns: false,
            tokens_file: None,
            latency_millis: (0, 1),
            fsync_millis: 1..3,
            hot_bytes_max: None,
            timing: Timing::default(),
            close_without_majority: true,
            repairs: false,
            is_at_floor: false,
            checkpoints: CheckpointLimits { log_bytes_min: 256 << 20, replay_ops_max: 1_000_000 },
        }
    }
}

pub struct Cluster {
    pub setup: Setup,
    pub hosts: Vec<Host>,
}

/// A machine, and its last process.
pub struct Host {
    pub machine: Arc<Machine>,
    /// A fault allows its process to end by itself.
    pub may_exit: Cell<bool>,
    /// Its peer list, if it is a declared member.
    list: RefCell<Option<Vec<String>>>,
    running: RefCell<Option<Rc<Running>>>,
}

struct Running {
    process: Arc<Process>,
    administrator: Arc<Mutex<Option<Arc<dyn Administrator>>>>,
    stop: Arc<Notify>,
    names: Option<Arc<Names>>,
    peers: Option<Arc<Peers>>,
}

impl Cluster {
    /// Machines on which nothing runs yet.
    pub fn new(setup: Setup) -> Rc<Self> {
        network::change(|_, _| true, |way| way.millis = setup.latency_millis);
        let host = |index| {
            let machine = Machine::new(index);
            machine.state.lock().fsync_millis = setup.fsync_millis.clone();
            Host {
                machine,
                may_exit: Cell::new(false),
                list: RefCell::default(),
                running: RefCell::default(),
            }
        };
        Rc::new(Self { hosts: (0..OUTSIDE).map(host).collect(), setup })
    }

    /// Starts the first member, and adds others until there are `voters`.
    pub async fn start(setup: Setup, voters: usize) -> Result<Rc<Self>> {
        let cluster = Self::new(setup);
        if cluster.setup.is_at_floor {
            begin_old_directory(cluster.hosts[0].machine.disk())?;
        }
        cluster.spawn(0);
        if cluster.setup.members > 1 && !cluster.setup.is_at_floor {
            cluster.until_waiting(0).await?;
            cluster.order(0, Request::Init { addresses: Vec::new() }).await?;
        }
        cluster.until_serving(0).await?;
        for member in 1..voters {
            cluster.spawn(member);
            cluster.order(0, Request::Add { address: cluster.member_address(member) }).await?;
            cluster.until_serving(member).await?;
        }
        cluster.expect_first_level().await?;
        Ok(cluster)
    }

    /// Checks that the cluster is at the level that its setup asks for.
    pub async fn expect_first_level(&self) -> Result<()> {
        let wanted = if self.setup.is_at_floor { Level::FLOOR } else { Level::NEWEST };
        let is_there = async || self.status(0).await?.level.filter(|it| *it == wanted.0).map(drop);
        until(&format!("level {}", wanted.0), is_there).await
    }

    pub fn members(&self) -> Vec<usize> {
        (0..self.setup.members).collect()
    }

    pub fn others(&self, member: usize) -> Vec<usize> {
        (0..self.setup.members).filter(|other| *other != member).collect()
    }

    pub fn member_address(&self, member: usize) -> String {
        self.name(member, MEMBER_PORT)
    }

    fn name(&self, machine: usize, port: u16) -> String {
        match self.setup.has_dns {
            true => dns::name(machine, port),
            false => Machine::address(machine, port).to_string(),
        }
    }

    fn running(&self, machine: usize) -> Option<Rc<Running>> {
        self.hosts[machine].running.borrow().clone()
    }

    pub fn process(&self, machine: usize) -> Option<Arc<Process>> {
        self.running(machine).map(|it| Arc::clone(&it.process))
    }

    pub fn is_running(&self, machine: usize) -> bool {
        self.process(machine).is_some_and(|it| it.is_alive())
    }

    /// Gives a machine this peer list, at once if it is running.
    pub fn declare(&self, machine: usize, members: &[usize]) {
        let list: Vec<_> = members.iter().map(|it| self.member_address(*it)).collect();
        if let Some(peers) = self.running(machine).and_then(|it| it.peers.clone()) {
            peers.declare(Ok(declared::declaration(list.clone())));
        }
        self.hosts[machine].list.replace(Some(list));
    }

    /// A single voter that is down may have lost entries that it has applied.
    pub fn forget_entries_if_down(&self, machine: usize) {
        if self.setup.members == 1 && !self.is_running(machine) {
            observer::forget_entries();
        }
    }

    /// Starts the server on a machine, unless it is running.
    pub fn spawn(&self, machine: usize) {
        if self.is_running(machine) {
            return;
        }
        self.check_exit(machine);
        let host = &self.hosts[machine];
        let settings = self.settings(machine);
        let list = host.list.borrow().clone();
        let peers =
            list.map(|list| Peers::new(self.member_address(machine), declared::declaration(list)));
        let running =
            Running { peers: peers.clone(), ..Running::new(&host.machine, settings.names.clone()) };
        let boot_id = format!("{:x}", host.machine.state.lock().boot_id);
        let parts = beanpole_server::Machine {
            disk: Arc::new(host.machine.disk()),
            clock: Arc::new(SystemClock::new(Some(&boot_id))),
        };
        let (administrator, stop) = (running.administrator.clone(), running.stop.clone());
        running.process.spawn(async move {
            let disk = Arc::clone(&parts.disk);
            let started = match &peers {
                Some(peers) => declared::start(peers, settings, parts).await,
                None => {
                    let bound = BoundServer::bind_unchecked(settings, parts, None).await;
                    Ok(bound.expect("the machine has no other process").spawn())
                }
            };
            let mut server = match started {
                Ok(server) => server,
                Err(error) => return Process::current().exit(format!("{error:#}")),
            };
            *administrator.lock() = Some(server.administrator());
            let ended = tokio::select! {
                error = server.failed() => Err(error),
                () = stop.notified() => server.stop().await,
            };
            match (ended, peers) {
                (Ok(()), _) => Process::current().end(Ending::Kill),
                (Err(ServerError::Expelled(why)), Some(peers)) => {
                    declared::exit(&peers, &*disk, why).await
                }
                (Err(error), _) => {
                    Process::current().exit(format!("{:#}", anyhow::Error::new(error)))
                }
            }
        });
        host.running.replace(Some(Rc::new(running)));
    }

    fn settings(&self, machine: usize) -> Settings {
        let is_foreign = self.hosts[machine].machine.state.lock().is_foreign;
        let cluster = (self.setup.members > 1 && !is_foreign).then(|| ClusterConfig {
            listen: Machine::address(machine, MEMBER_PORT).to_string(),
            address: Some(self.member_address(machine)),
            client_address: None,
            secret: Secret::new(b"the secret of the simulation").expect("it is long enough"),
            timing: self.setup.timing.clone(),
            close_without_majority: self.setup.close_without_majority,
        });
        let names = self.setup.tokens_file.as_deref().map(Names::open);
        Settings {
            data_dir: Some(DATA_DIR.into()),
            listen: Address::Tcp { host: address(machine).ip().to_string(), port: CLIENT_PORT },
            names: names.map(|names| Arc::new(names.expect("the run has written the file"))),
            segment_size_max: 256 << 10,
            memory: Some(MEMORY_BUDGET),
            hot_bytes_max: self.setup.hot_bytes_max,
            disk_free_min: 1 << 20,
            checkpoints: self.setup.checkpoints,
            cluster,
            restart: self.setup.repairs.then(|| Arc::new(Exec) as _),
            ..Settings::default()
        }
    }

    /// Starts a [patient](AgentFlags::PATIENT) agent for all members. `token` is `NAME TOKEN`.
    pub async fn start_agent(&self, machine: usize, token: Option<&'static str>) -> Result<()> {
        let flags = AgentFlags { token, ..AgentFlags::PATIENT };
        self.start_agent_with(machine, flags, std::future::pending()).await
    }

    /// Starts an agent for all members. When `drain` completes, it drains without a time limit, and exits.
    pub async fn start_agent_with(
        &self,
        machine: usize,
        AgentFlags { token, lease, fail_after }: AgentFlags,
        drain: impl Future<Output = ()> + Send + 'static,
    ) -> Result<()> {
        let members: Vec<_> = self.members().iter().map(|it| self.name(*it, CLIENT_PORT)).collect();
        let mut security = Security::default();
        if let Some(token) = token {
            security = security.credentials(Credentials::new(token.as_bytes())?);
        }
        let running = Running::new(&self.hosts[machine].machine, None);
        let started = running.process.spawn(async move {
            let (listener, _) = Listener::bind(&address(machine).to_string()).await?;
            let mut options = Options::default();
            options.lease = lease.map_or(options.lease, Duration::from_secs);
            let client = beanpole_client::Client::for_proxy(options, fail_after)?;
            client.set_security(security);
            client.set_members(&members)?;
            let (drain, stop) = (Box::pin(drain.map(|()| None)), Box::pin(std::future::pending()));
            beanpole_system::task::spawn(async move {
                beanpole_agent::serve(listener, None, client, Arc::default(), drain, stop).await;
                Process::current().end(Ending::Kill);
            });
            Ok(())
        });
        self.hosts[machine].running.replace(Some(Rc::new(running)));
        started.await?
    }

    /// Fails the run if the process has ended by itself without a reason.
    pub fn check_exit(&self, machine: usize) {
        let reason = self.process(machine).and_then(|it| it.exit_reason());
        if let Some(reason) = reason.filter(|_| !self.hosts[machine].may_exit.get()) {
            observer::report(format!("member {machine} has ended by itself: {reason}"));
        }
    }

    pub fn end(&self, machine: usize, ending: Ending) {
        self.process(machine).inspect(|it| it.end(ending));
    }

    pub fn kill(&self, machine: usize) {
        self.end(machine, Ending::Kill);
    }

    pub fn set_frozen(&self, machine: usize, is_frozen: bool) {
        self.process(machine).inspect(|it| it.set_frozen(is_frozen));
    }

    /// Stops a member as SIGTERM does.
    pub async fn terminate(&self, member: usize) -> Result<()> {
        let Some(running) = self.running(member) else { return Ok(()) };
        running.stop.notify_one();
        until("the member to stop", async || (!running.process.is_alive()).then_some(())).await
    }

    pub fn lose_disk(&self, member: usize) {
        self.kill(member);
        let mut machine = self.hosts[member].machine.state.lock();
        (machine.disk, machine.vote) = (SimDisk::new(), (0, 0));
    }

    /// Has all members read the tokens file again.
    pub fn reload_tokens(&self) -> Result<()> {
        let all = self.members().into_iter().filter_map(|it| self.running(it)?.names.clone());
        all.map(|names| names.reload()).try_for_each(|it| Ok(it.map(drop)?))
    }

    /// Sends an operator's request. `None` if the member is down, ends meanwhile, or takes too long.
    pub async fn ask(&self, member: usize, request: Request) -> Option<Reply> {
        let running = self.running(member).filter(|it| it.process.is_alive())?;
        let administrator = running.administrator.lock().clone()?;
        let mut reply = running.process.spawn(async move { administrator.execute(request).await });
        let ended = until("its end", async || (!running.process.is_alive()).then_some(()));
        tokio::select! {
            biased;
            reply = &mut reply => reply.ok(),
            _ = ended => None,
        }
    }

    /// Repeats a request at one member until it is not refused.
    pub async fn order(&self, member: usize, request: Request) -> Result<Reply> {
        self.order_at(&[member], request).await
    }

    /// Repeats a request at any of these members until it is not refused.
    pub async fn order_at(&self, members: &[usize], request: Request) -> Result<Reply> {
        let mut last = None;
        let attempt = async || {
            last = self.ask(world::pick(members), request.clone()).await;
            last.clone().filter(|reply| !matches!(reply, Reply::Refused { .. }))
        };
        let done = until("a request to succeed", attempt).await;
        done.with_context(|| format!("{request:?} got {last:?}"))
    }

    /// Sets `KEY=VALUE` rules.
    pub async fn set_rules(&self, pattern: &str, rules: &[&str]) -> Result<()> {
        let values = rules.iter().filter_map(|rule| rule.split_once('='));
        let values = values.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let request = Request::ChangeRules(RulesChange { pattern: pattern.to_owned(), values });
        self.order_at(&self.members(), request).await.map(drop)
    }

    pub async fn status(&self, member: usize) -> Option<ClusterStatus> {
        let limit = std::time::Duration::from_millis(1_100);
        match timeout(limit, self.ask(member, Request::Status)).await {
            Ok(Some(Reply::Status(status))) => Some(status),
            _ => None,
        }
    }

    /// The id of a member in the cluster.
    pub async fn id(&self, member: usize) -> Result<u64> {
        let id = async || self.status(member).await.map(|it| it.this_member).filter(|id| *id > 0);
        until("a member to tell its id", id).await
    }

    pub async fn until_waiting(&self, member: usize) -> Result<()> {
        self.until_phase(member, PHASE_WAITING).await
    }

    pub async fn until_serving(&self, member: usize) -> Result<()> {
        self.until_phase(member, PHASE_SERVING).await?;
        until("a member to accept clients", async || self.client(member).await.ok().map(drop)).await
    }

    async fn until_phase(&self, member: usize, phase: &str) -> Result<()> {
        let is_there = async || self.status(member).await.filter(|it| it.phase == phase).map(drop);
        let reached = until(&format!("member {member} to be {phase}"), is_there).await;
        let exit = self.process(member).and_then(|it| it.exit_reason());
        reached.with_context(|| exit.unwrap_or_else(|| "no progress".to_owned()))
    }

    pub async fn until_all_serve(&self) -> Result<()> {
        for member in self.members() {
            self.until_serving(member).await?;
        }
        Ok(())
    }

    /// The member that serves and takes itself for the leader.
    pub async fn leader_now(&self) -> Option<usize> {
        for member in self.members() {
            let Some(status) = self.status(member).await else { continue };
            if status.leader == Some(status.this_member) && status.phase == PHASE_SERVING {
                return Some(member);
            }
        }
        None
    }

    pub async fn leader(&self) -> Result<usize> {
        until("a leader", async || self.leader_now().await).await
    }

    /// A connection to a member or an agent.
    pub async fn client(&self, machine: usize) -> Result<Client> {
        Client::connect(address(machine)).await
    }

    /// A client that waits for a job of `tube`.
    pub async fn waiter(&self, member: usize, tube: &str) -> Result<Client> {
        let mut client = self.client(member).await?;
        client.expect(&format!("watch {tube}"), "WATCHING").await?;
        client.send("reserve").await?;
        client.expect_silence(100).await?;
        Ok(client)
    }
}

/// Ends the process as `exec` does.
#[derive(Debug)]
struct Exec;

impl Restart for Exec {
    fn obstacle(&self) -> Option<String> {
        None
    }

    fn restart(&self) -> ! {
        // The process is dead by then, so the abort only unwinds, and does not count as an exit.
        Process::current().end(Ending::Kill);
        beanpole_system::stderr::abort()
    }
}

impl Running {
    fn new(machine: &Arc<Machine>, names: Option<Arc<Names>>) -> Self {
        let (administrator, stop) = Default::default();
        Self { process: Process::new(machine), administrator, stop, names, peers: None }
    }
}

/// Leaves what the last release writes before its log. A server that finds this waits a day before it raises the level.
fn begin_old_directory(disk: SimDisk) -> Result<()> {
    let owner = Owner { cluster: world::within(1..u64::MAX).into(), member: FIRST_MEMBER };
    let mut directory = DataDirectory::open(Arc::new(disk), DATA_DIR.as_ref(), owner, false)?;
    directory.raise_format(Level::FLOOR.0)?;
    directory.raise_incarnation()?;
    Ok(())
}

/// Where the member or agent on this machine accepts clients.
pub fn address(machine: usize) -> SocketAddr {
    Machine::address(machine, CLIENT_PORT)
}

/// Repeats `attempt` until it has a result, for [`PATIENCE`].
pub async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> Result<T> {
    let deadline = world::now().after(PATIENCE);
    while world::now() < deadline {
        if let Some(result) = attempt().await {
            return Ok(result);
        }
        sleep(POLL).await;
    }
    bail!("waited {PATIENCE:?} in vain for {what}")
}
