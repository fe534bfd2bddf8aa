//! Writes the configuration file of a member. Comments and unrelated settings are kept.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::{IpAddr, ToSocketAddrs, UdpSocket};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use rustix::net::{AddressFamily, SocketType};
use toml::{Table, Value};
use toml_edit::TomlError;

use super::error::SetupError;
use super::files::{find_text, give_to_owner_of, replace};
use super::open_dir::OpenDir;
use super::toml_editor::Edit;
use beanpole_protocol::format_seconds;
use beanpole_tls::{KeyFiles, certificate_host};

/// The files in a member's credentials directory.
pub(crate) const CA: &str = "ca.pem";
pub(crate) const CA_KEY: &str = "ca.key";
pub(crate) const CERTIFICATE: &str = "member.pem";
pub(crate) const KEY: &str = "member.key";
pub(crate) const SECRET: &str = "secret";
pub(crate) const TOKENS: &str = "tokens";

/// The generated configuration file of a declared member, in its data directory.
pub(crate) const DECLARED_CONFIG: &str = "declared.toml";

/// The Unix socket for local clients, in the data directory.
pub const CLIENT_SOCKET: &str = "client.sock";

/// The member port, from the base port.
pub const MEMBER_PORT_OFFSET: u16 = 90;
pub(crate) const TLS_PORT_OFFSET: u16 = 1;
const METRICS_PORT_OFFSET: u16 = 80;

/// Settings of a single server that a member cannot have, and the older name of `tls_ca`.
const DROPPED: [&str; 4] = ["port", "sync_every", "never_sync", "tls_authority"];

const HEADING: &str = "Written by `beanpole cluster create` or `beanpole join`. You may edit it.";

/// How other hosts reach a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    /// As in its certificate.
    pub(crate) host: String,
    base_port: u16,
}

impl MemberAddress {
    /// `host` is a DNS name or an IP address. The member's ports follow from `base_port`.
    ///
    /// # Errors
    ///
    /// Other hosts cannot connect to that.
    pub fn new(host: &str, base_port: u16) -> Result<Self, SetupError> {
        let invalid = |why: &str| SetupError::Invalid(format!("invalid --address {host:?}: {why}"));
        if host == "HOST" {
            return Err(invalid("replace this placeholder with the host's DNS name or IP address"));
        }
        let name = certificate_host(host).filter(|it| !it.starts_with('*'));
        let name = name.ok_or_else(|| invalid("expected a DNS name or an IP address"))?;
        if host.contains(':') && host.trim_matches(['[', ']']).parse::<IpAddr>().is_err() {
            return Err(invalid("leave out the port, and use --port to change it"));
        }
        if name.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
            return Err(invalid("expected the address that other hosts connect to"));
        }
        if !(1..=u16::MAX - MEMBER_PORT_OFFSET).contains(&base_port) {
            return Err(SetupError::Invalid(format!(
                "invalid --port: expected 1 to {}",
                u16::MAX - MEMBER_PORT_OFFSET
            )));
        }
        Ok(Self { host: name, base_port })
    }

    /// Its member address, HOST:PORT.
    pub fn member(&self) -> String {
        self.with_port(&self.host, MEMBER_PORT_OFFSET)
    }

    /// Its ports for TLS clients, metrics and members.
    pub fn ports(&self) -> [u16; 3] {
        [TLS_PORT_OFFSET, METRICS_PORT_OFFSET, MEMBER_PORT_OFFSET].map(|it| self.base_port + it)
    }

    /// The name of the token of this host's shared agent.
    pub fn shared_agent_name(&self) -> String {
        const USUAL_PORT: &str = ":11390";
        let member = self.member();
        let host = member.strip_suffix(USUAL_PORT).unwrap_or(&member);
        format!("shared.{}", host.replace(['[', ']'], "").replace(':', "_"))
    }

    /// Whether it resolves to an IP address of this machine. That takes a DNS lookup.
    pub fn is_local(&self) -> bool {
        UdpSocket::bind((self.host.as_str(), 0)).is_ok()
    }

    /// The address that its member port binds.
    pub fn member_listen(&self) -> String {
        self.with_port(&self.listened(), MEMBER_PORT_OFFSET)
    }

    /// The address of its HTTP port, unless the settings have another.
    pub fn default_metrics(&self) -> String {
        self.with_port("127.0.0.1", METRICS_PORT_OFFSET)
    }

    /// Reads HOST or HOST:PORT, with the member port, as peer lists have it. `default_port` is the base port.
    ///
    /// # Errors
    ///
    /// It is no such address.
    pub fn of_peer(text: &str, default_port: u16) -> Result<Self, SetupError> {
        let text = text.trim();
        let has_port = text.parse::<IpAddr>().is_err() && !text.ends_with(']');
        let address = match text.rsplit_once(':').filter(|_| has_port) {
            Some((host, _)) => base_port(text).and_then(|port| Self::new(host, port).ok()),
            None => Self::new(text, default_port).ok(),
        };
        address.ok_or_else(|| {
            SetupError::Invalid(format!(
                "invalid peer {text:?}: expected HOST, or HOST:PORT with the member port"
            ))
        })
    }

    pub(crate) fn on_port(&self, base_port: u16) -> Self {
        Self { host: self.host.clone(), base_port }
    }

    pub(crate) fn member_port(&self) -> u16 {
        self.base_port + MEMBER_PORT_OFFSET
    }

    fn with_port(&self, host: &str, offset: u16) -> String {
        let port = self.base_port + offset;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// All interfaces, because the address may belong to a NAT gateway. A name gets both IP versions: what it resolves to
    /// here, often a loopback address, says nothing about other hosts.
    fn listened(&self) -> String {
        match self.host.parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() => &self.host,
            Ok(IpAddr::V4(_)) => "0.0.0.0",
            Ok(IpAddr::V6(_)) => "::",
            Err(_) if has_dual_stack() || resolves_to_ipv6_only(&self.host) => "::",
            Err(_) => "0.0.0.0",
        }
        .to_owned()
    }
}

/// Whether a socket on `::` also accepts IPv4.
fn has_dual_stack() -> bool {
    let socket = rustix::net::socket(AddressFamily::INET6, SocketType::STREAM, None);
    socket.and_then(rustix::net::sockopt::ipv6_v6only) == Ok(false)
}

fn resolves_to_ipv6_only(host: &str) -> bool {
    let addresses: Vec<_> = (host, 0).to_socket_addrs().into_iter().flatten().collect();
    !addresses.is_empty() && addresses.iter().all(|it| it.is_ipv6())
}

pub(crate) fn find(path: &Path) -> Result<Option<Table>, SetupError> {
    find_text(path)?.map(|text| text.parse().map_err(|error| invalid(path, &error))).transpose()
}

fn read(path: &Path) -> Result<Table, SetupError> {
    Ok(find(path)?.unwrap_or_default())
}

fn invalid(path: &Path, error: &dyn Error) -> SetupError {
    SetupError::Invalid(format!("{}: {error}", path.display()))
}

pub(crate) fn data_dir(config: &Path) -> Result<Option<PathBuf>, SetupError> {
    Ok(read(config)?.get("data_dir").and_then(Value::as_str).map(PathBuf::from))
}

/// The member address that an earlier set-up has written.
pub(crate) fn address(config: &Path) -> Result<Option<String>, SetupError> {
    Ok(read(config)?.get("cluster").and_then(|it| it.get("address")?.as_str()).map(str::to_owned))
}

/// Whether `cluster create` or `join` has written the file.
pub(crate) fn is_created(config: &Path) -> bool {
    read(config).is_ok_and(|it| it.contains_key("tls_ca_key"))
}

/// The options of `cluster create` that keep the address in the file.
pub(crate) fn address_options(config: &Path) -> Result<String, SetupError> {
    let options = |address: String| {
        let port = base_port(&address)?;
        Some(format!("--address {} --port {port}", certificate_host(&address)?))
    };
    Ok(address(config)?.and_then(options).unwrap_or_else(|| "--address HOST".to_owned()))
}

/// The value of `--port` that gives this member address.
pub(crate) fn base_port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse::<u16>().ok()?.checked_sub(MEMBER_PORT_OFFSET)
}

/// Writes the file. An earlier one is saved beside it, because some of its settings are replaced.
pub(crate) fn write(
    config: &Path,
    data_dir: &Path,
    address: &MemberAddress,
    certificate_seconds: u32,
) -> Result<(), SetupError> {
    let (text, table) = (find_text(config)?, read(config)?);
    if let Some(text) = text.as_ref().filter(|_| !table.contains_key("tls_ca_key")) {
        replace_like(config, &config.with_added_extension("before-cluster"), text)?;
    }
    let file =
        |name| data_dir.join(KeyFiles::DIRECTORY).join(name).to_string_lossy().as_ref().into();
    let listened = address.listened();
    let mut settings = vec![
        ("data_dir", data_dir.to_string_lossy().as_ref().into()),
        ("listen", format!("unix:{}", data_dir.join(CLIENT_SOCKET).display()).into()),
        ("tls_listen", address.with_port(&listened, TLS_PORT_OFFSET).into()),
        ("tls_certificate", file(CERTIFICATE)),
        ("tls_key", file(KEY)),
        ("tls_ca", file(CA)),
        ("tls_ca_key", file(CA_KEY)),
        ("tls_certificate_life", format_seconds(certificate_seconds).into()),
        ("tls_verify_clients", true.into()),
        ("tls_only", true.into()),
        ("tokens", file(TOKENS)),
    ];
    // The default of an earlier set-up follows a new `--port`. The user's own value stays. `address` is deleted
    // to move a member with data, so the earlier port is read from `listen`.
    let listen = table.get("cluster").and_then(|it| it.get("listen")?.as_str());
    let earlier = listen.and_then(base_port).map(|base_port| {
        Value::from(MemberAddress { base_port, host: address.host.clone() }.default_metrics())
    });
    if table.get("metrics").is_none_or(|it| Some(it) == earlier.as_ref()) {
        settings.push(("metrics", address.default_metrics().into()));
    }
    let cluster = vec![
        ("listen", address.member_listen().into()),
        ("address", address.member().into()),
        ("client_address", address.with_port(&address.host, TLS_PORT_OFFSET).into()),
        ("secret_file", file(SECRET)),
    ];
    edit(config, settings, cluster)
}

/// Adds settings to the file. A key of the table `[cluster]` begins with `cluster.`.
pub(crate) fn add(config: &Path, values: &BTreeMap<&str, Value>) -> Result<(), SetupError> {
    let (mut settings, mut cluster) = (Vec::new(), Vec::new());
    for (key, value) in values {
        let value = value.to_string().parse().map_err(|it: TomlError| invalid(config, &it))?;
        match key.strip_prefix("cluster.") {
            Some(key) => cluster.push((key, value)),
            None => settings.push((*key, value)),
        }
    }
    edit(config, settings, cluster)
}

type Settings<'a> = Vec<(&'a str, toml_edit::Value)>;

fn edit<'a>(
    config: &Path,
    settings: Settings<'a>,
    cluster: Settings<'a>,
) -> Result<(), SetupError> {
    let edit = Edit { disabled: &DROPPED, settings, heading: HEADING, table: ("cluster", cluster) };
    let text = find_text(config)?.unwrap_or_default();
    let edited = edit.apply(&text).map_err(|error| invalid(config, &error))?;
    if edited == text {
        return Ok(());
    }
    // Configuration management tools often install the file as a link.
    let may_follow =
        config.parent().is_some_and(|dir| OpenDir::open(dir).is_ok_and(|it| it.is_trusted()));
    let target =
        config.canonicalize().ok().filter(|_| may_follow).unwrap_or_else(|| config.to_owned());
    replace_like(config, &target, &edited)
}

/// Writes `path` with the owner and mode of `model`, or else for the owner of its directory.
fn replace_like(model: &Path, path: &Path, text: &str) -> Result<(), SetupError> {
    let old = model.metadata().ok();
    replace(path, text, |draft| {
        let Some(old) = &old else { return give_to_owner_of(path.parent().unwrap_or(path), draft) };
        fchown(draft, Some(old.uid()), Some(old.gid()))?;
        Ok(rustix::fs::fchmod(draft, Mode::from_raw_mode(old.mode()))?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_belongs_to_the_owner_of_its_directory() {
        let dir = tempfile::tempdir().unwrap();
        // Only root can make a directory for another user.
        drop(std::os::unix::fs::chown(&dir, Some(1), Some(1)));
        let config = dir.path().join("config.toml");
        edit(&config, Vec::new(), Vec::new()).unwrap();
        assert_eq!(config.metadata().unwrap().uid(), dir.path().metadata().unwrap().uid());
    }
}
