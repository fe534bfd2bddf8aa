//! Machines with DNS names, on which a run starts its own programs.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::network::{Network, open_in};
use super::production::start_dns;
use super::switch::inside;
use crate::resolver::Resolver;
use crate::{Client, DnsAnswer};

/// A network with a resolver. Needs the namespaces of a run.
#[derive(Debug)]
pub struct Site {
    resolver: Resolver,
    network: Network,
    machines: u8,
}

/// A network namespace of a [`Site`].
#[derive(Clone, Debug)]
pub struct Machine {
    namespace: String,
}

impl Site {
    /// Keeps its files in `home`.
    pub fn new(home: &Path) -> Result<Self, String> {
        let mut network = Network::cables(1)?;
        let (_, resolver) = start_dns(home, &mut network)?;
        Ok(Self { resolver, network, machines: 0 })
    }

    /// Adds a machine with a new IP address, and gives it this name, which another may have had.
    pub fn add(&mut self, name: &str) -> Result<Machine, String> {
        let number = self.machines;
        self.network.connect(number)?;
        self.machines += 1;
        let address = self.network.address(number);
        self.resolver.set(name.to_owned(), DnsAnswer::Address(address, Duration::ZERO));
        Ok(Machine { namespace: self.network.namespace(number)? })
    }
}

impl Machine {
    /// A command that runs `program` here. The process of the command becomes that program.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        inside(&self.namespace, program)
    }

    /// Connects to a port of its loopback address.
    pub fn connect(&self, port: u16) -> io::Result<Client> {
        open_in(&self.namespace, || Client::tcp(port))
    }
}
