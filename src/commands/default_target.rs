//! Finds the servers that a command can mean if nothing names its target.
//!
//! A command that only looks takes the first of them. All others need there to be only one, because a wrong guess would
//! change, back up or vouch for another cluster.

use std::fmt;
use std::io::ErrorKind;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};

use beanpole_config::{PORT_DEFAULT, default_data_dirs, read_file};
use beanpole_protocol::admin::SOCKET_NAME;
use beanpole_server::Address;
use beanpole_setup::{Layout, Profile, Service, state_dir};
use beanpole_system::disk::read_small_file;

const PORT_FILE_BYTES_MAX: u64 = 16;

/// One of the servers that a command can mean.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Candidate {
    /// A server with this data directory.
    Local(PathBuf),
    /// The cluster of the default profile.
    Login,
    /// A server on the default port, whose data directory is unknown.
    Unlocated,
}

/// What this host has at the default paths.
#[derive(Debug, Default)]
pub(super) struct Host {
    places: Vec<Place>,
    has_login: bool,
    has_server_on_default_port: bool,
}

/// A default data directory.
#[derive(Debug)]
struct Place {
    dir: PathBuf,
    state: State,
    /// `create`, `join` or a declaration has set it up.
    is_member: bool,
    /// The login is to this member's cluster.
    is_in_login: bool,
    has_default_port: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// So is a member that has crashed, because its unit is about to restart it.
    Running,
    Stopped,
    /// This user may not look.
    Hidden,
}

/// Lets commands see a server at this address, until the result is dropped.
pub(super) fn mark_server(listen: &Address) -> Option<UnixDatagram> {
    let has_default_port = matches!(listen, Address::Tcp { port: PORT_DEFAULT, .. });
    has_default_port.then(|| UnixDatagram::bind_addr(&mark()).ok())?
}

impl Host {
    /// `login` is the directory of the default profile, if there is one.
    pub(super) fn read(login: Option<PathBuf>) -> Self {
        let has_login = login.is_some();
        let profile = login.and_then(|dir| Profile::open(dir).ok());
        let members = profile.map(|it| it.member_addresses()).unwrap_or_default();
        let places = default_dirs().into_iter().filter_map(|dir| Place::read(dir, &members));
        let marked = UnixDatagram::unbound().and_then(|socket| socket.connect_addr(&mark()));
        Self { places: places.collect(), has_login, has_server_on_default_port: marked.is_ok() }
    }

    /// One for each cluster, beginning with the likeliest.
    pub(super) fn candidates(&self) -> Vec<Candidate> {
        let running = Vec::from_iter(self.places.iter().filter(|it| it.state == State::Running));
        let is_login_distinct = self.has_login && !running.iter().any(|it| it.is_in_login);
        let is_unlocated =
            self.has_server_on_default_port && !running.iter().any(|it| it.has_default_port);
        // A server that has stopped must not hand its commands to another queue. But it does not stand in the way
        // of a member or of the default port: someone may have typed `beanpole` once.
        let has_main_server = running.iter().any(|it| it.is_member || it.has_default_port);
        let counts = |it: &&Place| if it.is_member { !it.is_in_login } else { !has_main_server };
        let stopped = self.places.iter().filter(|it| it.state == State::Stopped).filter(counts);
        let local = |place: &Place| Candidate::Local(place.dir.clone());
        (running.into_iter().map(local))
            .chain(is_login_distinct.then_some(Candidate::Login))
            .chain(stopped.map(local))
            .chain(is_unlocated.then_some(Candidate::Unlocated))
            .collect()
    }

    pub(super) fn has_member(&self) -> bool {
        self.places.iter().any(|it| it.is_member)
    }

    /// The first candidate that can be asked. Without one, a directory that may have a server.
    pub(super) fn first(&self) -> Option<Candidate> {
        let found = self.candidates().into_iter().find(|it| *it != Candidate::Unlocated);
        let hidden = self.places.iter().find(|it| it.state == State::Hidden);
        found.or_else(|| hidden.map(|it| Candidate::Local(it.dir.clone())))
    }

    /// The data directory of a stopped member, if something that is no member takes its place.
    pub(super) fn bypassed_member(&self) -> Option<PathBuf> {
        let has_running_member =
            self.places.iter().any(|it| it.is_member && it.state == State::Running);
        let stopped = self.places.iter().find(|it| it.is_member && it.state == State::Stopped);
        let stopped = stopped.filter(|_| !has_running_member)?.dir.clone();
        (self.first() != Some(Candidate::Local(stopped.clone()))).then_some(stopped)
    }
}

impl Place {
    /// `None` if no server has been there, or only a trial restore that has ended. `members` are the addresses of the login's cluster.
    fn read(dir: PathBuf, members: &[String]) -> Option<Self> {
        let is_trial = Layout::is_trial(&dir);
        let is_member = Layout::has_credentials(&dir) && !is_trial;
        let port = read_small_file(&dir.join("port"), PORT_FILE_BYTES_MAX);
        let has_default_port =
            port.is_ok_and(|it| it.bytes == format!("{PORT_DEFAULT}\n").as_bytes());
        let socket = dir.join(SOCKET_NAME);
        let state = match socket.try_exists() {
            Ok(true) if is_member || !is_stale(&socket) => State::Running,
            Ok(_) if is_trial => return None,
            Ok(_) if is_member || dir.join("identity").exists() => State::Stopped,
            Ok(_) => return None,
            Err(_) => State::Hidden,
        };
        let is_in_login =
            is_member && Layout::address_of(&dir).is_some_and(|it| members.contains(&it));
        Some(Self { dir, state, is_member, is_in_login, has_default_port })
    }
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(dir) if Layout::is_trial(dir) => {
                write!(f, "the trial restore in {}", dir.display())
            }
            Self::Local(dir) => write!(f, "the server in {}", dir.display()),
            Self::Login => f.write_str("the cluster of your login"),
            Self::Unlocated => write!(f, "the server on port {PORT_DEFAULT}"),
        }
    }
}

/// The data directories that a server with default paths may have. Those of members come first.
fn default_dirs() -> Vec<PathBuf> {
    let configured = Layout::default_configs().filter_map(|it| read_file(&it).ok()?.data_dir);
    // The configuration file may have become invalid, and a declared member has none.
    let usual = [Some(Service::MEMBER.dir()), state_dir("member")].into_iter().flatten();
    let all = Layout::declared_dir().into_iter().chain(configured).chain(usual);
    let real = |dir: &Path| dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let mut dirs: Vec<PathBuf> = Vec::new();
    for dir in all.chain(default_data_dirs()) {
        if !dirs.iter().any(|known| real(known) == real(&dir)) {
            dirs.push(dir);
        }
    }
    dirs
}

/// Whether no process has bound the socket. A live one rejects a datagram for its type, even if its server hangs.
fn is_stale(socket: &Path) -> bool {
    let connected = UnixDatagram::unbound().and_then(|it| it.connect(socket));
    connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// A server on the default port binds this abstract socket, because its data directory may be anywhere, and the port alone
/// does not tell it from an agent. The name ends with the process, and is for the commands with the same state directory.
fn mark() -> SocketAddr {
    let state = state_dir("").unwrap_or_default();
    let name = format!("beanpole/{:08x}", crc32fast::hash(state.as_os_str().as_encoded_bytes()));
    SocketAddr::from_abstract_name(name).expect("the name is short")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A word is a directory with its properties, `login`, or `port` for a server on the default port.
    fn host(words: &str) -> Host {
        let mut host = Host::default();
        for word in words.split_whitespace() {
            let has = |part| word.contains(part);
            let state = match (has("stopped"), has("hidden")) {
                (true, _) => State::Stopped,
                (_, true) => State::Hidden,
                _ => State::Running,
            };
            match word {
                "login" => host.has_login = true,
                "port" => host.has_server_on_default_port = true,
                _ => host.places.push(Place {
                    dir: word.into(),
                    state,
                    is_member: has("member"),
                    is_in_login: has("same"),
                    has_default_port: has("11300"),
                }),
            }
        }
        host
    }

    #[test]
    fn each_host_has_its_target_and_its_number_of_clusters() {
        // The host, the first choice, the number of candidates, and the bypassed member.
        for (words, first, count, bypassed) in [
            ("", "", 0, ""),
            ("11300 port", "11300", 1, ""),
            ("stopped", "stopped", 1, ""),
            ("hidden port", "hidden", 1, ""),
            ("hidden 11300 port", "11300", 1, ""),
            ("login", "login", 1, ""),
            ("stopped login", "login", 2, ""),
            ("stopped-11300 11400", "11400", 2, ""),
            ("11300 stopped-11400 port", "11300", 1, ""),
            ("member stopped-11300", "member", 1, ""),
            ("hidden login", "login", 1, ""),
            ("11300 port login", "11300", 2, ""),
            ("port login", "login", 2, ""),
            ("11300 11400 port", "11300", 2, ""),
            ("11400 port", "11400", 2, ""),
            ("member", "member", 1, ""),
            ("member login", "member", 2, ""),
            ("same-member login", "same-member", 1, ""),
            ("member 11300 port", "member", 2, ""),
            ("stopped-member", "stopped-member", 1, ""),
            ("stopped-member member", "member", 2, ""),
            ("stopped-member 11300 port", "11300", 2, "stopped-member"),
            ("stopped-member login", "login", 2, "stopped-member"),
            ("stopped-same-member login", "login", 1, "stopped-same-member"),
        ] {
            let host = host(words);
            let chosen = match host.first() {
                Some(Candidate::Local(dir)) => dir,
                Some(_) => "login".into(),
                None => PathBuf::new(),
            };
            let found = (chosen, host.candidates().len(), host.bypassed_member());
            let bypassed = (!bypassed.is_empty()).then(|| bypassed.into());
            assert_eq!(found, (first.into(), count, bypassed), "{words}");
        }
    }
}
