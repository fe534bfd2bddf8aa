//! What the production setup adds to a cluster with TLS: DNS names and a 2 ms fsync.
//!
//! The resolver listens inside the cluster's network. Members and agents find it through a `resolv.conf` that
//! is mounted only in the mount namespace of the run.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::time::Duration;

use super::network::{Network, can_have_cables};
use crate::resolver::{DnsAnswer, Resolver};
use crate::{owner, run, slow_fsync};

const DNS_PORT: u16 = 53;
const FSYNC: Duration = Duration::from_millis(2);

/// The services and files around the members.
#[derive(Debug)]
pub struct Production {
    /// The router of the cluster's network. It runs the resolver, and refuses TCP connections.
    pub router: Ipv4Addr,
    resolver: Resolver,
    slow_fsync: PathBuf,
}

/// Whether this machine can run the production setup.
///
/// # Errors
///
/// What this machine or this user lacks.
pub fn can_have_production() -> Result<(), String> {
    run(Command::new("cc").arg("--version"))?;
    run(Command::new("openssl").arg("version"))?;
    can_have_cables()
}

/// The DNS name of a member. RFC 2606 reserves `.test`.
pub fn host_name(member: usize) -> String {
    format!("member-{}.beanpole.test", member + 1)
}

impl Production {
    pub(super) fn set_up(home: &Path, network: &mut Network) -> Result<Self, String> {
        let (router, resolver) = start_dns(home, network)?;
        Ok(Self { router, resolver, slow_fsync: slow_fsync(home, FSYNC)? })
    }

    /// Sets how the resolver answers queries for a member's name.
    pub fn set_dns(&self, member: usize, answer: DnsAnswer) {
        self.resolver.set(host_name(member), answer);
    }

    /// Adds the library that slows down fsync to a member's environment.
    pub(super) fn preload(&self, environment: &mut Vec<(String, String)>) {
        let library = self.slow_fsync.display();
        match environment.iter_mut().find(|(name, _)| name == "LD_PRELOAD") {
            Some((_, others)) => *others = format!("{others}:{library}"),
            None => environment.push(("LD_PRELOAD".to_owned(), library.to_string())),
        }
    }
}

/// Starts a resolver in the router of a network, and makes it that of the run. Returns it with its address.
pub(super) fn start_dns(
    home: &Path,
    network: &mut Network,
) -> Result<(Ipv4Addr, Resolver), String> {
    // Only the first process of a run's namespaces can be sure that its mounts are private.
    if !owner::is_elsewhere() || process::id() != 1 {
        return Err("cannot set up DNS: the run has no mount namespace of its own".to_owned());
    }
    let (router, socket) = network.bind_in_router(DNS_PORT)?;
    let resolver = Resolver::start(socket).map_err(|error| format!("resolver: {error}"))?;
    mount_in_etc(home, "resolv.conf", &format!("nameserver {router}\n"))?;
    // Otherwise the C library may ask systemd-resolved, which is outside the run.
    if Path::new("/etc/nsswitch.conf").exists() {
        mount_in_etc(home, "nsswitch.conf", "hosts: files dns\n")?;
    }
    Ok((router, resolver))
}

fn mount_in_etc(home: &Path, name: &str, text: &str) -> Result<(), String> {
    let file = home.join(name);
    fs::write(&file, text).map_err(|error| format!("{name}: {error}"))?;
    run(Command::new("mount").args(["-n", "--bind"]).arg(file).arg(Path::new("/etc").join(name)))
}
