//! A server, perhaps an agent, and the host of an application, each in a network namespace.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;
use std::thread;

use beanpole_testbed::{Hosts, run};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::{Certificates, Client, PATIENCE, Process, Target, left_out, tube_command};

/// The hosts that the scenes of a network share. Each has its own ports there, and its own application host.
const SERVERS: u8 = 0;
const SHARED_AGENTS: u8 = 1;
const FIRST_APPLICATION: u8 = 2;

/// The most scenes of one network.
const SCENES_MAX: usize = 16;

/// How an application reaches its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Beanstalkd,
    Direct,
    Tls,
    LocalAgent,
    SharedAgent,
}

/// Where a scene is set up.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    hosts: &'a Hosts,
    host: u8,
}

pub(super) struct Scene<'a> {
    place: Place<'a>,
    route: Route,
    server: Option<Process>,
    agent: Option<Process>,
    /// The `openssl` processes through which the application speaks TLS.
    tunnels: Vec<Process>,
    scratch: TempDir,
}

/// Plays all cases at once, because they mostly wait. Returns `None` if this machine has no network namespaces.
pub(super) fn play_all<C: Sync, R: Send>(
    cases: &[C],
    play: impl Fn(&C, Place<'_>) -> R + Sync,
) -> Option<Vec<R>> {
    let network = |cases: &[C]| Hosts::new(FIRST_APPLICATION + cases.len() as u8);
    let networks: Result<Vec<Hosts>, String> = cases.chunks(SCENES_MAX).map(network).collect();
    let networks = networks.map_err(|why| left_out(&format!("hosts that fail: {why}"))).ok()?;
    let places = networks.iter().flat_map(|hosts| {
        (FIRST_APPLICATION..).take(SCENES_MAX).map(move |host| Place { hosts, host })
    });
    thread::scope(|scope| {
        let play = &play;
        let start = |(case, place)| scope.spawn(move || play(case, place));
        let threads: Vec<_> = cases.iter().zip(places).map(start).collect();
        Some(threads.into_iter().map(|it| it.join().expect("the case was played")).collect())
    })
}

impl<'a> Scene<'a> {
    pub(super) fn start(place: Place<'a>, route: Route) -> Self {
        let scratch = tempfile::tempdir().expect("a temporary directory can be made");
        fs::create_dir(scratch.path().join("data")).expect("the directory is writable");
        let mut scene =
            Self { place, route, server: None, agent: None, tunnels: Vec::new(), scratch };
        scene.start_server();
        scene.start_agent();
        scene
    }

    pub(super) fn set_rule(&self, rule: &str) {
        let mut command = tube_command(&self.scratch.path().join("data"), &["set", "*", rule]);
        run(&mut command).expect("the rule is valid");
    }

    /// Connects to the server from a host that never fails.
    pub(super) fn bystander(&self) -> io::Result<Client> {
        Client::to(self.server_address())
    }

    /// Connects as the application.
    pub(super) fn connect(&mut self) -> io::Result<Client> {
        let address = match self.route {
            Route::Beanstalkd | Route::Direct => self.server_address(),
            Route::LocalAgent | Route::SharedAgent => self.agent_address(),
            Route::Tls => return self.tunnel(),
        };
        self.place.hosts.connect(self.place.host, address)
    }

    /// Disconnects the application's host from the network, or connects it again.
    pub(super) fn set_cut(&self, is_cut: bool) {
        for other in [SERVERS, SHARED_AGENTS] {
            self.place.hosts.set_cut(self.place.host, other, is_cut).expect("the rule is valid");
        }
    }

    /// Pauses the application's host like a virtual machine, or lets it continue. The caller pauses the application.
    pub(super) fn set_frozen(&self, is_frozen: bool) {
        self.set_cut(is_frozen);
        if let Some(agent) = self.agent.as_ref().filter(|_| self.route == Route::LocalAgent) {
            let signal = if is_frozen { Signal::STOP } else { Signal::CONT };
            agent.signal(signal).expect("the agent runs");
        }
    }

    /// Kills what runs on the application's host beside the application.
    pub(super) fn kill_host(&mut self) {
        self.agent.take_if(|_| self.route == Route::LocalAgent);
        self.tunnels.clear();
    }

    /// Sends SIGTERM to the process that the application is connected to.
    pub(super) fn begin_restart(&self) {
        let process = self.agent.as_ref().or(self.server.as_ref()).expect("the server runs");
        process.signal(Signal::TERM).expect("it runs");
    }

    /// Starts again what has ended, as a service manager does.
    pub(super) fn supervise(&mut self) {
        if self.server.as_mut().is_some_and(|it| it.ended().is_some()) {
            self.start_server();
        }
        if self.agent.as_mut().is_some_and(|it| it.ended().is_some()) {
            self.start_agent();
        }
    }

    /// What the server and the agent have written.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.scratch.path().join("log")).unwrap_or_default()
    }

    fn start_server(&mut self) {
        let target =
            if self.route == Route::Beanstalkd { Target::Beanstalkd } else { Target::Beanpole };
        let (mut command, address) = (self.command(SERVERS, target), self.server_address());
        command.args(["-l", &address.ip().to_string(), "-p", &address.port().to_string(), "-b"]);
        command.arg(self.scratch.path().join("data"));
        if self.route == Route::Tls {
            let program = target.program().expect("the tests have built it");
            let holder = format!("server={}", address.ip());
            let made = Certificates::make(&program, &self.scratch.path().join("tls"), &[&holder]);
            command.args(made.expect("they are new").flags("server"));
            command.arg(format!("--tls-listen={}", self.tls_address()));
        }
        self.server = Some(self.launch(&mut command, SERVERS, address));
    }

    fn start_agent(&mut self) {
        let host = match self.route {
            Route::LocalAgent => self.place.host,
            Route::SharedAgent => SHARED_AGENTS,
            Route::Beanstalkd | Route::Direct | Route::Tls => return,
        };
        let (mut command, address) = (self.command(host, Target::Beanpole), self.agent_address());
        command.args(["agent", "--listen", &address.to_string()]);
        command.args(["--members", &self.server_address().to_string()]);
        self.agent = Some(self.launch(&mut command, host, address));
    }

    fn command(&self, host: u8, target: Target) -> Command {
        self.place.hosts.command(host, &target.program().expect("it is installed"))
    }

    /// Starts a process, and waits until it answers at `address`.
    fn launch(&self, command: &mut Command, host: u8, address: SocketAddr) -> Process {
        let log = File::options().create(true).append(true).open(self.scratch.path().join("log"));
        let mut process = log.and_then(|log| Process::logging(command, log)).expect("it starts");
        let answers = || {
            thread::sleep(PATIENCE / 300);
            self.place.hosts.connect(host, address).ok()?.ask("list-tube-used").ok()
        };
        process.wait_for(PATIENCE, answers).unwrap_or_else(|why| panic!("{why}\n{}", self.log()));
        process
    }

    fn tunnel(&mut self) -> io::Result<Client> {
        let path = self.scratch.path().join(format!("tunnel-{}", self.tunnels.len()));
        let listener = UnixListener::bind(&path)?;
        let client = Client::unix(&path)?;
        let mut command = self.place.hosts.command(self.place.host, Path::new("sh"));
        let script = format!("exec openssl s_client -quiet -connect {} <&1", self.tls_address());
        command.args(["-c", &script]).stdout(OwnedFd::from(listener.accept()?.0));
        self.tunnels
            .push(Process::start(command.stderr(File::create(path.with_extension("log"))?))?);
        Ok(client)
    }

    fn server_address(&self) -> SocketAddr {
        self.address(SERVERS, 0)
    }

    fn tls_address(&self) -> SocketAddr {
        self.address(SERVERS, 5)
    }

    fn agent_address(&self) -> SocketAddr {
        match self.route {
            Route::LocalAgent => ([127, 0, 0, 1], 11300).into(),
            _ => self.address(SHARED_AGENTS, 0),
        }
    }

    fn address(&self, host: u8, offset: u16) -> SocketAddr {
        (self.place.hosts.address(host), 12000 + 10 * u16::from(self.place.host) + offset).into()
    }
}
