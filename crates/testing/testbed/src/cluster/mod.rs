//! Clusters of real processes.
//!
//! Members are named by their index, from 0. Their ids in the cluster begin with 1, and a replaced member
//! gets a new one. `member` is one process, `asking` sends requests to members, `trouble` disturbs them, and
//! `network` connects them. This file writes a manual setup, and `created` lets the server's own commands do that.

mod admin;
mod asking;
mod clocks;
mod cloned;
mod copies;
mod created;
mod member;
mod network;
mod options;
mod production;
mod sample;
mod site;
mod switch;
mod syncs;
mod trouble;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::clock::now;
use crate::{Certificates, Client, DnsAnswer, LoopDisk, MemoryGroup, PATIENCE, Random, Tokens};
use member::Member;
use network::Network;

pub use admin::{AppliedView, Asked, MemberView, ProblemView, Status};
pub use clocks::{can_have_clocks, clock_of_yesterday};
pub use cloned::ClonedMember;
pub use network::enter_network;
pub use network::{Cut, Hosts, can_have_cables, can_worsen};
pub use options::ClusterOptions;
pub use production::{Production, can_have_production, host_name};
pub use sample::{MemberSample, Watch};
pub use site::{Machine, Site};
pub use switch::Way;
pub use syncs::SyncFault;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long it may take until all members serve. That is long, because debug builds share few cores.
const TOGETHER_WITHIN: Duration = Duration::from_secs(30);
/// A part of the answer of a member that has lost the leadership.
const NOT_THE_LEADER: &str = "has to forward request";
/// How often a process is added, and the pause between two attempts.
const TAKE_IN_ATTEMPTS: u32 = 5;
const TAKE_IN_PAUSE: Duration = Duration::from_millis(500);
/// A member counts as in step if it lags at most this many entries behind.
const LAG_ENTRIES_MAX: u64 = 64;
const SECRET: &str = "a secret of the tests, not of anybody";

/// A cluster. All its processes are killed with SIGKILL when it is dropped.
#[derive(Debug)]
pub struct Cluster {
    options: ClusterOptions,
    // Fields are dropped in this order: the processes have to end before their network is removed.
    members: Vec<Member>,
    production: Option<Production>,
    tokens: Option<Tokens>,
    network: Network,
    home: TempDir,
    watch: Watch,
}

impl Cluster {
    /// Starts members, forms a cluster, and waits until all serve.
    ///
    /// # Errors
    ///
    /// What this machine lacks for the options.
    ///
    /// # Panics
    ///
    /// They do not form a cluster. The message has their logs.
    pub fn start_with(options: ClusterOptions) -> Result<Self, String> {
        let count = usize::from(options.members);
        let mut cluster = Self::unformed(options)?;
        cluster.come_together(count).unwrap_or_else(|why| panic!("{why}"));
        Ok(cluster)
    }

    /// Like [`Self::start_with`], but does not panic.
    ///
    /// # Errors
    ///
    /// What this machine lacks for the options, or that the members do not form a cluster, with their logs.
    pub fn try_start(options: ClusterOptions) -> Result<Self, String> {
        let count = usize::from(options.members);
        let mut cluster = Self::unformed(options)?;
        match cluster.come_together(count) {
            Ok(()) => Ok(cluster),
            Err(why) => Err(format!("{why}\n{}", cluster.logs())),
        }
    }

    /// The members of a created cluster do not run before they are set up.
    fn unformed(options: ClusterOptions) -> Result<Self, String> {
        if options.is_created { Self::without_members(options) } else { Self::waiting(options) }
    }

    fn come_together(&mut self, count: usize) -> Result<(), String> {
        if self.options.is_created {
            return self.create(count);
        }
        self.init(0).map_err(|why| format!("init: {why}"))?;
        self.wait_until("the first member to serve", TOGETHER_WITHIN, |it| it.serves(0))?;
        for member in 1..count {
            self.take_in(member).map_err(|why| format!("add of {member}: {why}"))?;
        }
        self.wait_until("all members in step", TOGETHER_WITHIN, |it| it.in_step(count))
    }

    /// Adds a process to the cluster. Tries again if the leader has changed meanwhile, as happens on a busy
    /// machine.
    fn take_in(&mut self, member: usize) -> Result<(), String> {
        let mut attempts = TAKE_IN_ATTEMPTS;
        loop {
            let leader = self.leader_now().unwrap_or(0);
            attempts -= 1;
            match self.add(leader, member) {
                Err(why) if attempts > 0 && why.contains(NOT_THE_LEADER) => {
                    thread::sleep(TAKE_IN_PAUSE)
                }
                taken => return taken,
            }
        }
    }

    /// Starts processes that wait to become a cluster.
    ///
    /// # Errors
    ///
    /// What this machine lacks for the network, or the options ask for a created cluster.
    pub fn waiting(options: ClusterOptions) -> Result<Self, String> {
        let mut cluster = Self::without_members(options)?;
        for _ in 0..cluster.options.members {
            cluster.new_member(SECRET)?;
        }
        Ok(cluster)
    }

    fn without_members(options: ClusterOptions) -> Result<Self, String> {
        let mut network = if options.has_cables {
            Network::cables(options.members)?
        } else {
            Network::loopback(Random::new(Random::fresh_seed()))?
        };
        if options.distance != Way::default() {
            network.set_distance(options.distance)?;
        }
        // The name is short, because the path of a Unix socket has at most 107 bytes.
        let mut builder = tempfile::Builder::new();
        let builder = builder.prefix("bp-");
        let home = match &options.place {
            Some(place) => builder.tempdir_in(place),
            None => builder.tempdir(),
        };
        let home = home.map_err(|error| error.to_string())?;
        let set_up = || Production::set_up(home.path(), &mut network);
        let production = options.is_production.then(set_up).transpose()?;
        let has_token_files = options.is_production && !options.is_created;
        let tokens = has_token_files.then(|| Tokens::create(&options.program, home.path()));
        let tokens = tokens.transpose().map_err(|error| format!("tokens: {error}"))?;
        let (members, watch) = Default::default();
        Ok(Self { options, members, production, tokens, network, home, watch })
    }

    /// Starts one more process that waits to be added, and returns its index.
    ///
    /// # Panics
    ///
    /// It does not start.
    pub fn newcomer(&mut self) -> usize {
        self.try_newcomer().expect("one more member can be had")
    }

    /// Like [`Self::newcomer`], but returns the error.
    ///
    /// # Errors
    ///
    /// What this machine lacks, or that the process does not start.
    pub fn try_newcomer(&mut self) -> Result<usize, String> {
        self.new_member(SECRET)
    }

    /// Like [`Self::newcomer`], with another secret.
    ///
    /// # Panics
    ///
    /// It does not start.
    pub fn stranger(&mut self) -> usize {
        let stranger = self.new_member("not the secret of the others at all");
        stranger.expect("one more member can be had")
    }

    fn new_member(&mut self, secret: &str) -> Result<usize, String> {
        if self.options.is_created {
            return Err("no process waits for a created cluster: a new host has to join".to_owned());
        }
        let place = self.new_host()?;
        let tls = self.options.has_tls.then(|| self.tls_settings(place)).transpose()?;
        let tokens = self.tokens.as_ref().map(|it| format!("tokens = {:?}", it.server_file()));
        let name = format!("address = {:?}", self.member_address(place));
        let name = self.options.is_production.then_some(name);
        let settings = [
            &self.common_settings(place, self.options.has_metrics),
            tls.as_deref().unwrap_or_default(),
            tokens.as_slice(),
            &["[cluster]".to_owned()],
            name.as_slice(),
            &self.options.settings,
        ];
        self.members[place].configure(secret, &settings.concat());
        self.spawn(place);
        self.wait_until_it_answers(place)?;
        Ok(place)
    }

    /// Prepares a host, and samples it from now on. Returns its index.
    fn new_host(&mut self) -> Result<usize, String> {
        self.prepare_host().inspect(|&place| self.watch.add(self.members[place].watched()))
    }

    /// Gives a future member its directory, disk, address, name and memory limit. Returns its index.
    fn prepare_host(&mut self) -> Result<usize, String> {
        let place = self.members.len();
        let home = self.home.path().join((place + 1).to_string());
        if let Some((_, elsewhere)) = self.options.apart.as_ref().filter(|(it, _)| *it == place) {
            member::lay_data_elsewhere(&home, elsewhere);
        }
        let mount = |bytes| LoopDisk::mount_with(self.options.file_system, bytes);
        let disk = self.options.disk_size.map(mount).transpose()?;
        if let Some(disk) = &disk {
            member::lay_data_elsewhere(&home, &disk.path().join("data"));
        }
        self.network.connect(number(place))?;
        let address = self.ip(place);
        if let Some(production) = &self.production {
            production.set_dns(place, DnsAnswer::Address(address, Duration::ZERO));
        }
        let mut member = Member::new(home, address, self.options.program.clone());
        member.disk = disk;
        if let Some(bytes) = self.options.memory_limit {
            member.limit_memory(bytes);
        }
        self.members.push(member);
        Ok(place)
    }

    /// The lines of a member's configuration that have nothing to do with the cluster.
    fn common_settings(&self, place: usize, has_metrics: bool) -> Vec<String> {
        let segments = self.options.segment_size.map(|bytes| format!("segment_size_max = {bytes}"));
        let metrics = has_metrics.then(|| format!("metrics = \"{}\"", self.metrics_address(place)));
        segments.into_iter().chain(metrics).collect()
    }

    /// Makes a certificate for a member, and the settings with which it accepts nothing else.
    fn tls_settings(&self, place: usize) -> Result<Vec<String>, String> {
        let name = format!("member-{}", place + 1);
        let address = self.network.address(number(place));
        let certificates = self.certificates();
        certificates.add(&[&format!("{name}={}", self.host(place))])?;
        let files = certificates.settings(&name).into_iter();
        let files = files.map(|(key, path)| format!("{key} = {path:?}"));
        let listen = format!("tls_listen = \"{}\"", member::tls_address(address));
        let others = [listen, "tls_verify_clients = true".to_owned(), "tls_only = true".to_owned()];
        Ok(files.chain(others).collect())
    }

    /// The resolver.
    ///
    /// # Errors
    ///
    /// The options do not ask for them.
    pub fn production(&self) -> Result<&Production, String> {
        self.production.as_ref().ok_or_else(|| "members have no DNS names".to_owned())
    }

    /// The token files of a manual production setup.
    ///
    /// # Errors
    ///
    /// The cluster has another setup.
    pub fn tokens(&self) -> Result<&Tokens, String> {
        self.tokens.as_ref().ok_or_else(|| "members have no token files".to_owned())
    }

    /// The program that members are first started with.
    pub fn program(&self) -> &Path {
        &self.options.program
    }

    /// Whether members accept nothing but TLS.
    pub fn has_tls(&self) -> bool {
        self.options.has_tls
    }

    /// The authority of all members, if the options ask for TLS.
    pub fn certificates(&self) -> Certificates {
        Certificates::at(&self.options.program, &self.home.path().join("tls"))
    }

    /// The address of a member for clients with TLS, also if it does not exist yet.
    pub fn tls_address(&self, place: usize) -> SocketAddr {
        member::tls_address(self.network.address(number(place)))
    }

    /// How many members were started, running or not.
    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// The client address of a member. One of a created cluster does not listen there.
    pub fn address(&self, member: usize) -> SocketAddr {
        self.members[member].client_address()
    }

    /// The address of a member for others, as `add` needs it.
    pub fn member_address(&self, member: usize) -> String {
        let port =
            if self.options.is_created { member::CREATED_MEMBER_PORT } else { member::MEMBER_PORT };
        format!("{}:{port}", self.host(member))
    }

    /// The host by which others reach a member.
    pub fn host(&self, member: usize) -> String {
        if self.options.is_production { host_name(member) } else { self.ip(member).to_string() }
    }

    /// The IP address of a member.
    pub fn ip(&self, member: usize) -> Ipv4Addr {
        self.network.address(number(member))
    }

    /// The address at which a member serves metrics, if the options ask for that.
    pub fn metrics_address(&self, member: usize) -> SocketAddr {
        member::metrics_address(self.network.address(number(member)))
    }

    /// The client address of the member with this index, which may not exist yet.
    pub fn address_at(&self, place: usize) -> SocketAddr {
        member::client_address(self.network.address(number(place)))
    }

    /// The client addresses of all members but one.
    pub fn addresses_without(&self, member: usize) -> Vec<SocketAddr> {
        let others = (0..self.members.len()).filter(|&other| other != member);
        others.map(|other| self.address(other)).collect()
    }

    /// The data directory of a member.
    pub fn data(&self, member: usize) -> PathBuf {
        self.members[member].data()
    }

    /// The id of a member's process.
    pub fn pid(&self, member: usize) -> u32 {
        self.members[member].pid()
    }

    /// The control group that limits a member's memory.
    ///
    /// # Errors
    ///
    /// The reason why there is none.
    pub fn memory_group(&self, member: usize) -> Result<&MemoryGroup, &str> {
        self.members[member].memory_group()
    }

    /// Everything that a member has written to stderr.
    pub fn log(&self, member: usize) -> String {
        self.members[member].log()
    }

    /// The last lines of all logs, for a message.
    pub fn logs(&self) -> String {
        self.members.iter().map(Member::log_tail).collect::<Vec<_>>().join("\n")
    }

    // ---- Clients

    /// Opens a connection to a member. Waits until it serves.
    ///
    /// # Panics
    ///
    /// That takes too long.
    pub fn client(&self, member: usize) -> Client {
        let deadline = now() + PATIENCE;
        loop {
            match self.try_client(member) {
                Ok(client) => return client,
                Err(error) => {
                    let logs = || self.members[member].log_tail();
                    assert!(now() < deadline, "member {member}: {error}\n{}", logs());
                    thread::sleep(POLL_INTERVAL);
                }
            }
        }
    }

    /// One attempt to connect to a member.
    ///
    /// # Errors
    ///
    /// The error of the system.
    pub fn try_client(&self, member: usize) -> io::Result<Client> {
        if self.options.is_created {
            return Client::unix(&self.data(member).join(member::CLIENT_SOCKET));
        }
        Client::to(self.address(member))
    }

    /// Whether a member's port for clients refuses connections.
    pub fn refuses(&self, member: usize) -> bool {
        let attempt = self.try_client(member);
        attempt.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }

    // ---- Processes

    /// Sets the program of a member for its next start.
    pub fn set_program(&mut self, member: usize, program: &Path) {
        program.clone_into(&mut self.members[member].program);
    }

    /// An administrative command on the host of a member, with its program and its configuration.
    pub fn command(&self, member: usize, arguments: &[&str]) -> Command {
        let mut command = self.network.command(number(member), &self.members[member].program);
        command.args(arguments).arg("--config").arg(self.members[member].config());
        command
    }

    /// Starts the process of a member, without waiting for it.
    pub fn spawn(&mut self, member: usize) {
        self.spawn_with(member, &[], &self.options.flags.clone());
    }

    /// Starts `beanpole SUBCOMMAND --config FILE FLAGS` as the process of a member.
    fn spawn_with(&mut self, member: usize, subcommand: &[String], flags: &[String]) {
        let mut command = self.network.command(number(member), &self.members[member].program);
        command.args(subcommand);
        let clock_file = self.members[member].clock_file();
        let clock = self.options.has_clocks.then(|| clocks::environment(&clock_file));
        let mut environment =
            [self.options.environment.clone(), clock.unwrap_or_default()].concat();
        if let Some(production) = &self.production {
            production.preload(&mut environment);
        }
        self.members[member].start(command, flags, &environment);
    }

    /// Starts the process of a member and waits until it serves.
    pub fn restart(&mut self, member: usize) {
        self.spawn(member);
        self.wait_serving(member);
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, member: usize) {
        self.members[member].kill();
    }

    /// Freezes a member with SIGSTOP.
    pub fn freeze(&mut self, member: usize) {
        self.members[member].signal(Signal::STOP);
        self.members[member].is_frozen = true;
    }

    /// Lets a frozen member go on.
    pub fn thaw(&mut self, member: usize) {
        self.members[member].signal(Signal::CONT);
        self.members[member].is_frozen = false;
    }

    /// Lets a member go on if it is frozen and its process exists.
    pub fn thaw_if_frozen(&mut self, member: usize) {
        if self.members[member].is_frozen && self.is_running(member) {
            self.thaw(member);
        }
    }

    /// Stops a member with SIGTERM, and waits for its end.
    ///
    /// # Panics
    ///
    /// It does not end.
    pub fn terminate(&mut self, member: usize) -> ExitStatus {
        self.members[member].signal(Signal::TERM);
        let ended = self.wait_for_end(member, PATIENCE);
        ended.unwrap_or_else(|| panic!("it does not end\n{}", self.members[member].log_tail()))
    }

    /// Sends a signal to a member.
    pub fn signal(&self, member: usize, signal: Signal) {
        self.members[member].signal(signal);
    }

    /// Waits until a member ends by itself. Returns `None` if it has not after `limit`.
    pub fn wait_for_end(&mut self, member: usize, limit: Duration) -> Option<ExitStatus> {
        self.members[member].wait_for_end(limit)
    }

    /// Whether a member runs, is not frozen, and can sync its log.
    pub fn is_at_work(&mut self, member: usize) -> bool {
        self.is_running(member) && !self.members[member].is_frozen && !self.spoils_syncs(member)
    }

    /// Whether the process of a member exists, frozen or not.
    pub fn is_running(&mut self, member: usize) -> bool {
        self.members[member].is_running()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            // The output of a failed test is shown.
            eprintln!("{}", self.logs());
        }
    }
}

fn number(place: usize) -> u8 {
    u8::try_from(place).expect("a cluster has few members")
}
