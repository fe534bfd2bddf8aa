//! The network of a cluster: addresses, and cables that can be cut.
//!
//! Without cables, each cluster has its own part of 127.0.0.0/8. So a restarted member keeps its address, and
//! no other process can take its ports meanwhile.
//!
//! With cables, each member has its own network namespace. One more namespace in the middle forwards packets.
//! A cut is a rule there, which drops packets from one address to another without an error, or has the middle
//! answer them itself: it resets and refuses connections, because no process listens there. If the network is
//! slow or lossy, all packets go through a device in the middle, see `switch`. The test itself is connected
//! to all members, and that connection is disturbed only on request.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;
use std::thread;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::switch::{Switch, Way, inside};
use crate::{Client, Random, run};

/// The most attempts to find free addresses: clusters that start at the same time may choose the same.
const ATTEMPTS_MAX: usize = 20;

/// The most members of a cluster, as many as there are addresses.
const MEMBERS_MAX: u8 = 60;
/// The UDP port that a cluster binds on its first loopback address, to claim all of them.
const CLAIM_PORT: u16 = 11399;
/// The routing table that leads into the switch.
const SWITCH_TABLE: &str = "77";
/// The routing table that leads into the middle itself.
const REFUSAL_TABLE: &str = "78";
/// The order of the routing rules: packets of a cut direction are dropped or refused; those from the switch, and those
/// from or to the test, are forwarded; all others go into the switch.
const CUT_PRIORITY: &str = "100";
const OUT_PRIORITY: &str = "200";
const TEST_PRIORITY: &str = "300";
const IN_PRIORITY: &str = "400";

/// The network between the members of a cluster and the test.
#[derive(Debug)]
pub(super) enum Network {
    Loopback {
        /// The second and third byte of the addresses in 127.0.0.0/8.
        net: [u8; 2],
        /// Keeps other clusters from choosing them, also those of other processes.
        _claim: UdpSocket,
    },
    Cables(Box<Cables>),
}

/// What happens to the packets of a direction that is cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// They are lost.
    Silent,
    /// The sender's connections are reset, and new ones refused.
    Refusing,
}

/// Namespaces, removed when dropped.
#[derive(Debug)]
pub(super) struct Cables {
    /// The beginning of the names of its namespaces and devices.
    name: String,
    /// The first three bytes of its addresses, from the range for benchmark tests (198.18.0.0/15).
    net: [u8; 3],
    members: u8,
    cuts: Vec<(u8, u8, Cut)>,
    /// The quality of all connections, also for later members.
    distance: Way,
    /// These members have worse connections in addition.
    worsened: Option<(Vec<u8>, Way)>,
    /// The device that delays and drops packets.
    switch: Option<Switch>,
    /// Whether packets go through the switch.
    is_led: bool,
}

/// Network namespaces that reach each other, for tests that start their own processes.
#[derive(Debug)]
pub struct Hosts(Network);

impl Hosts {
    /// Creates this many.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn new(count: u8) -> Result<Self, String> {
        Network::cables(count).map(Self)
    }

    /// Delays all packets, also those from and to the test.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn set_distance(&mut self, way: Way) -> Result<(), String> {
        self.0.set_distance(way)?;
        self.0.include_test()
    }

    /// The address of a host.
    pub fn address(&self, host: u8) -> Ipv4Addr {
        self.0.address(host)
    }

    /// A command that runs `program` in the network of a host.
    pub fn command(&self, host: u8, program: &Path) -> Command {
        self.0.command(host, program)
    }

    /// Connects from a host to `address`.
    ///
    /// # Errors
    ///
    /// The error of the system.
    pub fn connect(&self, host: u8, address: SocketAddr) -> io::Result<Client> {
        open_in(&self.cables().namespace(host), || Client::to(address))
    }

    /// Drops all packets between two hosts without an error, or stops doing so.
    ///
    /// # Errors
    ///
    /// The rule is refused.
    pub fn set_cut(&self, one: u8, other: u8, is_cut: bool) -> Result<(), String> {
        let verb = if is_cut { "add" } else { "del" };
        self.cables().rule(verb, one, other, Cut::Silent)?;
        self.cables().rule(verb, other, one, Cut::Silent)
    }

    fn cables(&self) -> &Cables {
        let Network::Cables(cables) = &self.0 else { unreachable!("hosts have cables") };
        cables
    }
}

/// Whether this machine can have partitions.
///
/// # Errors
///
/// What this machine or this user lacks.
pub fn can_have_cables() -> Result<(), String> {
    Network::cables(2).map(drop)
}

/// Whether this machine can have slow and lossy networks.
///
/// # Errors
///
/// What this machine or this user lacks.
pub fn can_worsen() -> Result<(), String> {
    let mut network = Network::cables(2)?;
    network.worsen(&[0], Way { lost_percent: 1, ..Way::default() })?;
    network.mend()
}

impl Network {
    /// A network of loopback addresses that no other cluster uses.
    ///
    /// # Errors
    ///
    /// No address can be bound.
    pub(super) fn loopback(mut random: Random) -> Result<Self, String> {
        let mut attempt = 1;
        loop {
            let bits = random.bits().to_le_bytes();
            let net = [bits[0].max(1), bits[1]];
            match UdpSocket::bind((Ipv4Addr::new(127, net[0], net[1], 1), CLAIM_PORT)) {
                Ok(claim) => return Ok(Self::Loopback { net, _claim: claim }),
                Err(error) if attempt == ATTEMPTS_MAX => {
                    return Err(format!("cannot claim loopback addresses: {error}"));
                }
                Err(_) => attempt += 1,
            }
        }
    }

    /// A network with cables for this many members.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub(super) fn cables(members: u8) -> Result<Self, String> {
        let mut random = Random::new(Random::fresh_seed());
        let mut attempt = 1;
        loop {
            match Cables::lay(members, &mut random) {
                Ok(cables) => return Ok(Self::Cables(Box::new(cables))),
                Err(why) if attempt == ATTEMPTS_MAX || !why.contains("exists") => return Err(why),
                Err(_) => attempt += 1,
            }
        }
    }

    /// The address of a member.
    pub(super) fn address(&self, member: u8) -> Ipv4Addr {
        match self {
            Self::Loopback { net: [b, c], .. } => Ipv4Addr::new(127, *b, *c, member + 1),
            Self::Cables(cables) => cables.address(member),
        }
    }

    /// A command that runs `program` in the network of the member.
    pub(super) fn command(&self, member: u8, program: &Path) -> Command {
        match self {
            Self::Loopback { .. } => Command::new(program),
            // The command replaces itself by the program, which so has the same process id.
            Self::Cables(cables) => inside(&cables.namespace(member), program),
        }
    }

    /// Connects a member, if it is not connected yet.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub(super) fn connect(&mut self, member: u8) -> Result<(), String> {
        match self {
            Self::Cables(cables) if member >= cables.members => cables.extend(member + 1),
            _ => Ok(()),
        }
    }

    /// Cuts the direction from one member to another. Returns false if it was cut before.
    ///
    /// # Errors
    ///
    /// There are no cables, or the rule is refused.
    pub(super) fn cut(&mut self, from: u8, to: u8, cut: Cut) -> Result<bool, String> {
        let cables = self.as_cables()?;
        if cables.place_of_cut(from, to).is_some() {
            return Ok(false);
        }
        cables.rule("add", from, to, cut)?;
        cables.cuts.push((from, to, cut));
        Ok(true)
    }

    /// Undoes one cut, if there is one.
    ///
    /// # Errors
    ///
    /// There are no cables, or the rule cannot be removed.
    pub(super) fn join(&mut self, from: u8, to: u8) -> Result<(), String> {
        let cables = self.as_cables()?;
        let Some(place) = cables.place_of_cut(from, to) else { return Ok(()) };
        cables.rule("del", from, to, cables.cuts[place].2)?;
        cables.cuts.swap_remove(place);
        Ok(())
    }

    /// Sets the quality of all connections between members, also for later members.
    ///
    /// # Errors
    ///
    /// There are no cables, or what this machine or this user lacks.
    pub(super) fn set_distance(&mut self, way: Way) -> Result<(), String> {
        let cables = self.as_cables()?;
        cables.distance = way;
        cables.route()
    }

    /// Gives the connections of the test the same distance as those between members, which must be set.
    ///
    /// # Errors
    ///
    /// There are no cables, or no distance.
    pub(super) fn include_test(&mut self) -> Result<(), String> {
        let middle = self.as_cables()?.middle();
        // There is one rule for each direction.
        (0..2).try_for_each(|_| in_namespace(&middle, &["rule", "del", "priority", TEST_PRIORITY]))
    }

    /// Makes the connections of these members worse.
    ///
    /// # Errors
    ///
    /// There are no cables, or what this machine or this user lacks.
    pub(super) fn worsen(&mut self, members: &[u8], way: Way) -> Result<(), String> {
        let cables = self.as_cables()?;
        cables.worsened = Some((members.to_vec(), way));
        cables.route()
    }

    /// Undoes all cuts, and [`worsen`](Self::worsen).
    ///
    /// # Errors
    ///
    /// A rule cannot be removed.
    pub(super) fn mend(&mut self) -> Result<(), String> {
        let Self::Cables(cables) = self else { return Ok(()) };
        while let Some(&(from, to, cut)) = cables.cuts.last() {
            cables.rule("del", from, to, cut)?;
            cables.cuts.pop();
        }
        self.better()
    }

    /// Whether [`worsen`](Self::worsen) is in effect.
    pub(super) fn is_worsened(&self) -> bool {
        matches!(self, Self::Cables(cables) if cables.worsened.is_some())
    }

    /// Undoes [`worsen`](Self::worsen).
    ///
    /// # Errors
    ///
    /// A rule cannot be removed.
    pub(super) fn better(&mut self) -> Result<(), String> {
        let Self::Cables(cables) = self else { return Ok(()) };
        cables.worsened = None;
        cables.route()
    }

    /// Resets all connections of a member.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub(super) fn reset(&self, member: u8) -> Result<(), String> {
        match self {
            Self::Loopback { .. } => {
                let address = self.address(member).to_string();
                run(Command::new("ss").args(["-K", "-t", "src", &address, "or", "dst", &address]))
            }
            Self::Cables(cables) => run(inside(&cables.namespace(member), "ss").args(["-K", "-t"])),
        }
    }

    /// Binds a UDP port in the namespace in the middle, and returns its address and the socket.
    ///
    /// # Errors
    ///
    /// There are no cables, or the namespace cannot be entered.
    pub(super) fn bind_in_router(&mut self, port: u16) -> Result<(Ipv4Addr, UdpSocket), String> {
        let cables = self.as_cables()?;
        let address = cables.end(2);
        let socket = open_in(&cables.middle(), || UdpSocket::bind((address, port)));
        Ok((address, socket.map_err(|error| format!("cannot bind {address}:{port}: {error}"))?))
    }

    /// The name of a member's namespace.
    ///
    /// # Errors
    ///
    /// There are no cables.
    pub(super) fn namespace(&mut self, member: u8) -> Result<String, String> {
        Ok(self.as_cables()?.namespace(member))
    }

    fn as_cables(&mut self) -> Result<&mut Cables, String> {
        match self {
            Self::Cables(cables) => Ok(cables),
            Self::Loopback { .. } => Err("members have no cables".to_owned()),
        }
    }
}

impl Cables {
    fn lay(members: u8, random: &mut Random) -> Result<Self, String> {
        let bits = random.bits().to_le_bytes();
        let name = format!("bp{:02x}{:02x}{:02x}", bits[0], bits[1], bits[2]);
        let net = [198, 18 + bits[3] % 2, bits[4]];
        let mut cables = Self {
            name,
            net,
            members: 0,
            cuts: Vec::new(),
            distance: Way::default(),
            worsened: None,
            switch: None,
            is_led: false,
        };
        let middle = cables.middle();
        ip(&["netns", "add", &middle])?;
        set(&middle, "ip_forward", "1")?;
        let here = format!("{}t", cables.name);
        let there = format!("{}c", cables.name);
        ip(&["link", "add", &here, "type", "veth", "peer", "name", &there, "netns", &middle])?;
        ip(&["addr", "add", &format!("{}/30", cables.end(1)), "dev", &here])?;
        ip(&["link", "set", &here, "up"])?;
        in_namespace(&middle, &["addr", "add", &format!("{}/30", cables.end(2)), "dev", &there])?;
        in_namespace(&middle, &["link", "set", &there, "up"])?;
        let refusal = ["route", "add", "local", "default", "dev", "lo", "table", REFUSAL_TABLE];
        in_namespace(&middle, &refusal)?;
        cables.extend(members)?;
        // Tests here whether the kernel has such rules.
        cables.rule("add", 0, members - 1, Cut::Silent)?;
        cables.rule("del", 0, members - 1, Cut::Silent)?;
        Ok(cables)
    }

    /// Connects further members, until there are this many.
    fn extend(&mut self, members: u8) -> Result<(), String> {
        if members > MEMBERS_MAX {
            return Err(format!("{members} members, and {MEMBERS_MAX} have addresses"));
        }
        while self.members < members {
            let member = self.members;
            // If `connect` fails, dropping this removes its namespace.
            self.members += 1;
            self.connect(member)?;
            let net = format!("{}/30", self.end(4 * (member + 1)));
            ip(&["route", "add", &net, "via", &self.end(2).to_string()])?;
        }
        Ok(())
    }

    fn connect(&self, member: u8) -> Result<(), String> {
        let (middle, namespace) = (self.middle(), self.namespace(member));
        let plug = self.plug(member);
        let end = |of: u8| self.end(4 * (member + 1) + of);
        ip(&["netns", "add", &namespace])?;
        in_namespace(&namespace, &["link", "set", "lo", "up"])?;
        let peer = ["link", "add", &plug, "type", "veth", "peer", "name", "eth0"];
        in_namespace(&middle, &[&peer[..], &["netns", &namespace]].concat())?;
        in_namespace(&middle, &["addr", "add", &format!("{}/30", end(1)), "dev", &plug])?;
        in_namespace(&middle, &["link", "set", &plug, "up"])?;
        // The middle can only refuse connections in the name of an address that it has itself. Without the
        // route, it still forwards packets to the member.
        let address = end(2).to_string();
        in_namespace(&middle, &["addr", "add", &format!("{address}/32"), "dev", "lo"])?;
        in_namespace(&middle, &["route", "del", "local", &address, "dev", "lo", "table", "local"])?;
        in_namespace(&namespace, &["addr", "add", &format!("{}/30", end(2)), "dev", "eth0"])?;
        in_namespace(&namespace, &["link", "set", "eth0", "up"])?;
        in_namespace(&namespace, &["route", "add", "default", "via", &end(1).to_string()])
    }

    fn place_of_cut(&self, from: u8, to: u8) -> Option<usize> {
        self.cuts.iter().position(|cut| (cut.0, cut.1) == (from, to))
    }

    fn rule(&self, verb: &str, from: u8, to: u8, cut: Cut) -> Result<(), String> {
        let plug = self.plug(from);
        let [from, to] = [from, to].map(|member| self.address(member).to_string());
        let rule = ["rule", verb, "priority", CUT_PRIORITY, "from", &from, "to", &to];
        let action = match cut {
            Cut::Silent => &["blackhole"][..],
            // The answers of the middle do not come from the plug.
            Cut::Refusing => &["iif", &plug, "lookup", REFUSAL_TABLE],
        };
        in_namespace(&self.middle(), &[&rule[..], action].concat())
    }

    /// Sets the routes and the switch for the current quality of the connections.
    fn route(&mut self) -> Result<(), String> {
        let is_plain = self.distance == Way::default() && self.worsened.is_none();
        if is_plain {
            // The switch stays, because it still has delayed packets.
            return if std::mem::take(&mut self.is_led) { self.lead("del") } else { Ok(()) };
        }
        let (ends, more) = self.worsened.clone().unwrap_or_default();
        let ends: Vec<Ipv4Addr> = ends.into_iter().map(|member| self.address(member)).collect();
        if self.switch.is_none() {
            self.switch = Some(self.new_switch()?);
        }
        let switch = self.switch.as_mut().expect("it was made");
        switch.set(self.distance, &ends, self.distance.and(more))?;
        if !self.is_led {
            self.lead("add")?;
            self.is_led = true;
        }
        Ok(())
    }

    /// Creates a switch that forwards all packets. No route leads to it yet.
    fn new_switch(&self) -> Result<Switch, String> {
        let (middle, device) = (self.middle(), format!("{}s", self.name));
        let switch = Switch::start(&middle, &device, Random::fresh_seed())?;
        set(&middle, &format!("conf/{device}/rp_filter"), "0")?;
        let test = format!("{}/30", self.end(0));
        for rule in [
            &["priority", OUT_PRIORITY, "iif", &device][..],
            &["priority", TEST_PRIORITY, "from", &test],
            &["priority", TEST_PRIORITY, "to", &test],
        ] {
            in_namespace(&middle, &[&["rule", "add"], rule, &["lookup", "main"]].concat())?;
        }
        in_namespace(&middle, &["route", "add", "default", "dev", &device, "table", SWITCH_TABLE])?;
        Ok(switch)
    }

    /// Adds or removes the rules that lead packets between members into the switch.
    fn lead(&self, verb: &str) -> Result<(), String> {
        let all = format!("{}/24", self.end(0));
        let rule = ["priority", IN_PRIORITY, "from", &all, "to", &all, "lookup", SWITCH_TABLE];
        in_namespace(&self.middle(), &[&["rule", verb], &rule[..]].concat())
    }

    fn address(&self, member: u8) -> Ipv4Addr {
        self.end(4 * (member + 1) + 2)
    }

    fn end(&self, last: u8) -> Ipv4Addr {
        let [a, b, c] = self.net;
        Ipv4Addr::new(a, b, c, last)
    }

    fn middle(&self) -> String {
        format!("{}m", self.name)
    }

    /// The device of the middle that leads to a member.
    fn plug(&self, member: u8) -> String {
        format!("{}p{member}", self.name)
    }

    fn namespace(&self, member: u8) -> String {
        format!("{}m{member}", self.name)
    }
}

impl Drop for Cables {
    fn drop(&mut self) {
        let members = (0..self.members).map(|member| self.namespace(member));
        for namespace in members.chain([self.middle()]) {
            // This fails for a namespace that was not created. Its devices are removed with it.
            drop(ip(&["netns", "del", &namespace]));
        }
    }
}

/// Moves this thread into the network namespace with this name.
pub fn enter_network(namespace: &str) -> io::Result<()> {
    let namespace = File::open(Path::new("/run/netns").join(namespace))?;
    Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
}

/// Opens a socket in a namespace. Only a new thread enters that, and the socket stays there.
pub(super) fn open_in<T: Send>(
    namespace: &str,
    open: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    thread::scope(|scope| {
        let opened = scope.spawn(|| enter_network(namespace).and_then(|()| open()));
        opened.join().expect("opening a socket does not panic")
    })
}

/// Sets a parameter of IPv4 in a namespace.
fn set(namespace: &str, name: &str, value: &str) -> Result<(), String> {
    let script = format!("echo {value} > /proc/sys/net/ipv4/{name}");
    run(inside(namespace, "sh").args(["-c", &script]))
}

fn in_namespace(namespace: &str, arguments: &[&str]) -> Result<(), String> {
    ip(&[&["-n", namespace], arguments].concat())
}

fn ip(arguments: &[&str]) -> Result<(), String> {
    run(Command::new("ip").args(arguments))
        .map_err(|what| format!("ip {}: {what}", arguments.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_that_draw_the_same_loopback_addresses_get_different_ones() {
        let [first, second] = [(); 2].map(|()| Network::loopback(Random::new(1)).unwrap());
        assert_ne!(first.address(0), second.address(0));
    }
}
