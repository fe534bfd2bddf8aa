//! Finds what would keep a server with valid settings from starting on this host.
//!
//! These are only warnings, because a configuration is often checked before its user and its volume exist.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;

use nix::unistd::User;

use super::exit::say;
use beanpole_config::Config;
use beanpole_server::Address;
use beanpole_setup::check_new_dir;
use beanpole_system::chain::Chain;
use beanpole_system::disk::RealDisk;
use beanpole_wal::identity;

/// Changes nothing, and binds none of its ports, because the server may be running.
pub(super) fn warn(config: &Config, member_listen: Option<&String>) {
    let of_dir =
        config.server.data_dir.iter().flat_map(|dir| obstacles_in(dir, config.server.must_exist));
    for obstacle in obstacles(config, member_listen).into_iter().chain(of_dir) {
        say(&format!("warning: the server would not start on this host: {obstacle}"));
    }
}

/// Those outside of the data directory.
pub(super) fn obstacles(config: &Config, member_listen: Option<&String>) -> Vec<String> {
    let mut found = Vec::new();
    if let Some(name) = config.user.as_ref().filter(|it| matches!(User::from_name(it), Ok(None))) {
        found.push(format!("the user {name} does not exist"));
    }
    let listeners = listeners(config, member_listen);
    for (at, (key, address)) in listeners.iter().enumerate() {
        if let Some((other, _)) = listeners[..at].iter().find(|it| collide(it.1, *address)) {
            found.push(format!("{other} and {key} both use port {}", address.port()));
        }
        if UdpSocket::bind((address.ip(), 0))
            .is_err_and(|it| it.kind() == ErrorKind::AddrNotAvailable)
        {
            found.push(format!("{key} has {}, which is not an address of this host", address.ip()));
        }
    }
    found
}

fn obstacles_in(dir: &Path, must_exist: bool) -> Vec<String> {
    if let Some(file) = dir.ancestors().find(|it| it.exists() && !it.is_dir()) {
        return vec![format!("{} is not a directory", file.display())];
    }
    let mut found = Vec::new();
    let Ok(is_there) = identity::is_there(&RealDisk, dir) else { return found };
    let opened = match is_there {
        true => identity::read(&RealDisk, dir).map(drop),
        false => identity::refuse_foreign_data(&RealDisk, dir),
    };
    found.extend(opened.err().map(|error| Chain(&error).to_string()));
    if !is_there {
        found.extend(
            must_exist.then(|| format!("must_exist is set, but {} has no data", dir.display())),
        );
        found.extend(check_new_dir(dir).err().map(|error| error.to_string()));
    }
    found
}

/// Those with a host name are left out, so that the check needs no DNS.
fn listeners(config: &Config, member_listen: Option<&String>) -> Vec<(&'static str, SocketAddr)> {
    let clients = match &config.server.listen {
        Address::Tcp { host, port } => {
            host.parse::<IpAddr>().ok().map(|ip| ("listen", (ip, *port).into()))
        }
        Address::Unix(_) => None,
    };
    let others = [
        ("metrics", config.metrics.as_ref()),
        ("tls_listen", config.server.tls.as_ref().and_then(|it| it.listen.as_ref())),
        ("cluster.listen", member_listen),
    ];
    let others =
        others.into_iter().filter_map(|(key, address)| Some((key, address?.parse().ok()?)));
    clients.into_iter().chain(others).collect()
}

fn collide(one: SocketAddr, other: SocketAddr) -> bool {
    let covers = |wide: IpAddr, ip: IpAddr| {
        wide == ip || wide.is_unspecified() && (wide.is_ipv6() || ip.is_ipv4())
    };
    one.port() != 0
        && one.port() == other.port()
        && (covers(one.ip(), other.ip()) || covers(other.ip(), one.ip()))
}
