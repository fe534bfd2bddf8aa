//! Three members with shared agents and an application's host, on one switch. The addresses are those of docs/deploy/shared-agents.md,
//! so the packaged configurations run as they are.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::thread;

use beanpole_system::random;
use beanpole_testbed::{enter_network, run};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::support::{
    Client, MEMBER, Machine, PATIENCE, Process, Target, left_out, wait_for_log, wait_until,
};

pub(super) const MEMBERS: [usize; 3] = [0, 1, 2];
/// The application's host, which also runs HAProxy.
pub(super) const APP: usize = 3;

const FLOATING: &str = "10.0.0.100";
const SHARED_AGENT: &str = "0.0.0.0:11300 from=10.0.0.0/24 put=* work=* look=*";

/// How clients find the agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    List,
    HaProxy,
    Keepalived,
}

/// A process with its children, which are killed when this is dropped.
pub(super) struct Group(Process);

pub(super) struct Host {
    pub(super) member: Option<Group>,
    pub(super) agent: Option<Group>,
    pub(super) balancer: Option<Group>,
    pub(super) machine: Machine,
}

pub(super) struct Lan {
    pub(super) way: Way,
    pub(super) hosts: Vec<Host>,
    /// The namespace of the switch. Those of the hosts add a number.
    name: String,
}

impl Lan {
    /// Returns when clients are served, or `None` if this machine lacks something.
    pub(super) fn start(way: Way) -> Option<Self> {
        let mut lan =
            Self { way, hosts: Vec::new(), name: format!("bp-lan-{:x}", random::number()) };
        let balancer = match way {
            Way::List => Ok(()),
            Way::HaProxy => run(Command::new("haproxy").arg("-v")),
            Way::Keepalived => run(Command::new("keepalived").arg("-v")),
        };
        if let Err(why) = balancer.and_then(|()| ip(&format!("netns add {}", lan.name))) {
            left_out(&format!("shared agents on a network, with {way:?}: {why}"));
            return None;
        }
        lan.connect_hosts();
        for host in MEMBERS {
            lan.start_member(host);
        }
        MEMBERS.into_iter().for_each(|host| lan.start_agent(host));
        match way {
            Way::List => {}
            Way::HaProxy => lan.start_haproxy(),
            Way::Keepalived => MEMBERS.into_iter().for_each(|host| lan.start_keepalived(host)),
        }
        wait_until("a client is served", PATIENCE, || lan.try_client().is_some());
        Some(lan)
    }

    /// What the application is configured with.
    pub(super) fn addresses(&self) -> Vec<String> {
        match self.way {
            Way::List => MEMBERS.map(|host| format!("{}:11300", address(host))).to_vec(),
            Way::HaProxy => vec![format!("{}:11300", address(APP))],
            Way::Keepalived => vec![format!("{FLOATING}:11300")],
        }
    }

    /// A connection from the application's host to its first address, if an agent answers there.
    pub(super) fn try_client(&self) -> Option<Client> {
        let mut client = self.connect(&self.addresses()[0])?;
        client.ask("list-tube-used").is_ok().then_some(client)
    }

    pub(super) fn connect(&self, address: &str) -> Option<Client> {
        let (namespace, address) =
            (self.namespace(APP), address.parse().expect("it is an address"));
        let connect = move || enter_network(&namespace).and_then(|()| Client::to(address)).ok();
        thread::spawn(connect).join().expect("connecting does not panic")
    }

    /// The hosts that have the floating address.
    pub(super) fn holders(&self) -> Vec<usize> {
        let shown = |host| {
            let output = Command::new("ip").args(["-n", &self.namespace(host), "address"]).output();
            String::from_utf8(output.expect("ip runs").stdout).expect("it prints text")
        };
        MEMBERS.into_iter().filter(|host| shown(*host).contains(FLOATING)).collect()
    }

    /// The first command of a host creates or joins the cluster. It is also the one with which it restarts.
    pub(super) fn start_member(&mut self, host: usize) {
        let machine = &self.hosts[host].machine;
        let is_new = !machine.data().exists();
        let mut command = match host {
            _ if !is_new => machine.command("--config beanpole/member/config.toml"),
            0 => machine.command("cluster create"),
            _ => machine.command(&format!("join {}", self.hosts[0].machine.invite(MEMBER))),
        };
        if is_new {
            command.args([
                "--foreground",
                "--address",
                &address(host),
                "--shared-agent",
                SHARED_AGENT,
            ]);
        }
        self.hosts[host].member = Some(self.spawn(host, &mut command, "log"));
        if is_new {
            wait_for_log(|| self.log(host, "log"), "The shared agent");
        }
    }

    pub(super) fn start_agent(&mut self, host: usize) {
        let mut command = self.hosts[host].machine.command("agent");
        self.hosts[host].agent = Some(self.spawn(host, &mut command, "agent.log"));
        wait_for_log(|| self.log(host, "agent.log"), "connected to a member");
    }

    /// Starts a command of this host's machine, with its output in the file `log`.
    pub(super) fn spawn(&self, host: usize, command: &mut Command, log: &str) -> Group {
        let log =
            File::create(self.hosts[host].machine.path(log)).expect("the directory is writable");
        Group::start(command.stdout(log.try_clone().expect("descriptors are left")).stderr(log))
    }

    pub(super) fn log(&self, host: usize, name: &str) -> String {
        fs::read_to_string(self.hosts[host].machine.path(name)).unwrap_or_default()
    }

    /// Plugs a host's cable into the switch, or pulls it. The host keeps its carrier, as it does behind a hypervisor.
    pub(super) fn set_plugged(&self, host: usize, is_plugged: bool) {
        let master = if is_plugged { "master switch" } else { "nomaster" };
        ip(&format!("-n {} link set port{host} {master}", self.name))
            .expect("the namespaces exist");
    }

    /// Drops the packets between a host and the other members without an error, or stops doing so.
    pub(super) fn set_cut_from_members(&self, host: usize, is_cut: bool) {
        let others = MEMBERS.into_iter().filter(|it| *it != host);
        for (from, to) in others.flat_map(|other| [(host, other), (other, host)]) {
            let (verb, nobody) =
                if is_cut { ("replace", "lladdr 02:00:00:00:00:99") } else { ("del", "") };
            let (from, to) = (self.namespace(from), address(to));
            ip(&format!("-n {from} neighbor {verb} {to} dev eth0 {nobody}"))
                .expect("the namespaces exist");
        }
    }

    fn connect_hosts(&mut self) {
        let switch = self.name.clone();
        ip(&format!("-n {switch} link add switch up type bridge")).expect("the namespaces exist");
        for host in 0..=APP {
            let own = self.namespace(host);
            let mut machine = Machine::new();
            machine.wrapper = ["ip", "netns", "exec", &own].map(Into::into).to_vec();
            self.hosts.push(Host { member: None, agent: None, balancer: None, machine });
            for line in [
                format!("netns add {own}"),
                format!(
                    "-n {switch} link add port{host} master switch up type veth peer eth0 netns {own}"
                ),
                format!("-n {own} address add {}/24 dev eth0", address(host)),
                format!("-n {own} link set eth0 up"),
                format!("-n {own} link set lo up"),
            ] {
                ip(&line).expect("the namespaces exist");
            }
        }
    }

    fn start_haproxy(&mut self) {
        let mut command = self.hosts[APP].machine.program(Path::new("haproxy"));
        command.args(["-db", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/haproxy.cfg")]);
        self.hosts[APP].balancer = Some(self.spawn(APP, &mut command, "balancer.log"));
    }

    /// Its scripts run as `nobody`, who may be unable to reach the program where it was built.
    fn start_keepalived(&mut self, host: usize) {
        let machine = &self.hosts[host].machine;
        let (built, program) =
            (Target::Beanpole.program().expect("it was built"), machine.path("program"));
        fs::hard_link(&built, &program)
            .or_else(|_| fs::copy(&built, &program).map(drop))
            .expect("it can be copied");
        fs::set_permissions(machine.path(""), fs::Permissions::from_mode(0o711))
            .expect("it is ours");
        let text = include_str!("../../../packaging/keepalived.conf");
        let config = machine.path("keepalived.conf");
        fs::write(
            &config,
            text.replace("/usr/bin/beanpole", program.to_str().expect("it is text")),
        )
        .expect("the directory is writable");
        let mut command = machine.program(Path::new("keepalived"));
        command.args(["--dont-fork", "--log-console", "--no-syslog", "--vrrp", "-f"]).arg(config);
        command.arg("-p").arg(machine.path("main.pid")).arg("-r").arg(machine.path("vrrp.pid"));
        self.hosts[host].balancer = Some(self.spawn(host, &mut command, "balancer.log"));
    }

    fn namespace(&self, host: usize) -> String {
        format!("{}-{host}", self.name)
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        for host in (0..self.hosts.len()).filter(|_| thread::panicking()) {
            let [agent, balancer] = ["agent.log", "balancer.log"].map(|it| self.log(host, it));
            eprintln!("host {host}:\n{agent}{balancer}");
        }
        let hosts = std::mem::take(&mut self.hosts).len();
        for name in (0..hosts).map(|host| self.namespace(host)).chain([self.name.clone()]) {
            drop(ip(&format!("netns delete {name}")));
        }
    }
}

impl Host {
    pub(super) fn signal_all(&self, signal: Signal) {
        [&self.member, &self.agent, &self.balancer]
            .into_iter()
            .flatten()
            .for_each(|it| it.signal(signal));
    }
}

impl Group {
    pub(super) fn start(command: &mut Command) -> Self {
        std::os::unix::process::CommandExt::process_group(command, 0);
        Self(Process::start(command).expect("the program can be started"))
    }

    pub(super) fn signal(&self, signal: Signal) {
        let group = Pid::from_raw(self.0.pid().cast_signed()).expect("it is a pid");
        // It may have ended by itself.
        let _ = kill_process_group(group, signal);
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.0.ended().is_some()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

pub(super) fn address(host: usize) -> String {
    format!("10.0.0.{}", host + 1)
}

fn ip(line: &str) -> Result<(), String> {
    run(Command::new("ip").args(line.split_whitespace()))
}
