//! The files of a demo: a secret, and for each member a configuration file and a data directory. Existing
//! files are used again.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::{Path, PathBuf};

use tokio::net::TcpSocket;

use super::error::{DemoError, io_error};
use beanpole_config::{ClusterSettings, PORT_DEFAULT, Settings, read_file};
use beanpole_system::disk::{Disk, DiskLock, RealDisk, create_private_file, replace_file};
use beanpole_system::named_path;
use beanpole_system::text::hex;

/// How many members there are.
pub(super) const MEMBERS: u64 = 3;

/// Ports are chosen from this range. The system uses those from 32768 on for outgoing connections, which could
/// take the port of a member that was killed.
const CHOSEN_PORTS: Range<u16> = 20_000..32_000;

/// The most attempts to find a free port.
const CHOICES_MAX: u32 = 1000;

/// The length of the secret, bytes; it is written in hexadecimal.
const SECRET_BYTES: usize = 32;

/// The ports of the agent and the console, from the client port of the first member.
const AGENT_PORT_OFFSET: u16 = 3;
const CONSOLE_PORT_OFFSET: u16 = 80;

const CONFIG_NAME: &str = "config.toml";

/// The directory and the ports of a demo. Until this is dropped, the directory is locked, and no other demo chooses one of
/// the ports at random.
pub(super) struct Layout {
    pub(super) dir: PathBuf,
    pub(super) places: Vec<Place>,
    /// The demo also works without these two.
    pub(super) agent_port: Result<u16, DemoError>,
    pub(super) console_port: Result<u16, DemoError>,
    _ports: Ports,
    _lock: Box<dyn DiskLock>,
}

/// The files and ports of a member. All paths are absolute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// From 1. Its id in the cluster may be another.
    pub(super) number: u64,
    pub(super) config: PathBuf,
    pub(super) data: PathBuf,
    pub(super) log: PathBuf,
    pub(super) client_port: u16,
    pub(super) member_port: u16,
}

impl Place {
    pub(super) fn client_address(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }

    pub(super) fn member_address(&self) -> String {
        format!("127.0.0.1:{}", self.member_port)
    }
}

impl Layout {
    /// Makes the files that are missing. `port` is the client port of the first member. With 0 or `None`, the
    /// ports of an earlier demo are used; if there was none, 0 chooses free ones, and `None` means 11300.
    ///
    /// # Errors
    ///
    /// [`DemoError`], also if a port is in use.
    pub(super) fn prepare(dir: &Path, port: Option<u16>) -> Result<Self, DemoError> {
        // Checks the range of the ports before anything is written.
        client_port(port, MEMBERS, None)?;
        let dir = std::path::absolute(dir).map_err(io_error("find", dir))?;
        if dir.to_str().is_none() {
            return Err(DemoError::NotUtf8(dir));
        }
        named_path::create_dir(&RealDisk, &dir).map_err(io_error("create", &dir))?;
        let lock = lock(&dir)?;
        let secret = dir.join("secret");
        make_secret(&secret).map_err(io_error("create", &secret))?;
        let mut ports = Ports::default();
        let mut places = Vec::new();
        for number in 1..=MEMBERS {
            places.push(place(&dir, number, port, &secret, &mut ports)?);
        }
        let first = places[0].client_port;
        let [agent_port, console_port] = [AGENT_PORT_OFFSET, CONSOLE_PORT_OFFSET]
            .map(|offset| ports.take(first.checked_add(offset).filter(|_| port != Some(0))));
        Ok(Self { dir, places, agent_port, console_port, _ports: ports, _lock: lock })
    }
}

fn lock(dir: &Path) -> Result<Box<dyn DiskLock>, DemoError> {
    let path = dir.join("lock");
    match RealDisk.lock(&path) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(DemoError::InUse(dir.to_owned()))
        }
        locked => locked.map_err(io_error("lock", &path)),
    }
}

fn make_secret(path: &Path) -> io::Result<()> {
    let mut bytes = [0; SECRET_BYTES];
    beanpole_system::random::fill(&mut bytes);
    let text = hex(&bytes) + "\n";
    match create_private_file(path, text.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}

/// Makes the directory and the configuration file of a member. Other settings of an existing file stay.
fn place(
    dir: &Path,
    number: u64,
    port: Option<u16>,
    secret: &Path,
    ports: &mut Ports,
) -> Result<Place, DemoError> {
    let dir = dir.join(format!("member-{number}"));
    RealDisk.create_dir(&dir).map_err(io_error("create", &dir))?;
    let config = dir.join(CONFIG_NAME);
    let is_new =
        !RealDisk.list(&dir).map_err(io_error("list", &dir))?.contains(&CONFIG_NAME.into());
    let mut settings = if is_new { Settings::default() } else { read_file(&config)? };
    let mut cluster = settings.cluster.take().unwrap_or_default();
    let place = Place {
        number,
        data: dir.join("data"),
        log: dir.join("log"),
        client_port: match (port, client_port(port, number, settings.port)?) {
            // 0 keeps the port of an earlier demo only if it is free.
            (Some(0), Some(earlier)) => ports.hold(earlier).or_else(|_| ports.choose())?,
            (_, wanted) => ports.take(wanted)?,
        },
        member_port: match cluster.listen.as_deref().and_then(port_of) {
            Some(port) => {
                ports.hold(port).map_err(|source| DemoError::MemberPort { port, source })?
            }
            None => ports.choose()?,
        },
        config,
    };
    cluster = ClusterSettings {
        listen: Some(place.member_address()),
        client_address: Some(place.client_address()),
        secret_file: Some(secret.to_owned()),
        ..cluster
    };
    settings = Settings {
        data_dir: Some(place.data.clone()),
        listen: Some(Ipv4Addr::LOCALHOST.to_string()),
        port: Some(place.client_port),
        cluster: Some(cluster),
        ..settings
    };
    let text = toml::to_string(&settings).expect("settings are tables of plain values");
    replace_file(&RealDisk, &dir, CONFIG_NAME, text.as_bytes())
        .map_err(io_error("write", &place.config))?;
    Ok(place)
}

/// The client port of member `number`. `None`: any free one.
fn client_port(
    first: Option<u16>,
    number: u64,
    earlier: Option<u16>,
) -> Result<Option<u16>, DemoError> {
    let first = match (first, earlier) {
        (None | Some(0), Some(earlier)) => return Ok(Some(earlier)),
        (Some(0), None) => return Ok(None),
        (first, _) => first.unwrap_or(PORT_DEFAULT),
    };
    let later = u16::try_from(number - 1).ok().and_then(|later| first.checked_add(later));
    later.map(Some).ok_or(DemoError::PortRange(first))
}

fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok().filter(|port| *port != 0)
}

/// The ports of a demo. A member does not listen while it starts, and not after it was killed, so its ports would look
/// free to another demo. Each is therefore bound here, with `SO_REUSEADDR`, which still lets the member listen there.
#[derive(Default)]
struct Ports {
    held: BTreeMap<u16, TcpSocket>,
}

impl Ports {
    /// Takes the `wanted` port, or any free one.
    fn take(&mut self, wanted: Option<u16>) -> Result<u16, DemoError> {
        let Some(port) = wanted else { return self.choose() };
        self.hold(port).map_err(|source| DemoError::Port { port, source })
    }

    fn choose(&mut self) -> Result<u16, DemoError> {
        let span = CHOSEN_PORTS.end - CHOSEN_PORTS.start;
        let mut tried = CHOSEN_PORTS.start;
        for _ in 0..CHOICES_MAX {
            let mut bytes = [0; 2];
            beanpole_system::random::fill(&mut bytes);
            tried = CHOSEN_PORTS.start + u16::from_le_bytes(bytes) % span;
            // Without `SO_REUSEADDR`, binding also fails for a port that another demo holds.
            if let Ok(port) = TcpSocket::new_v4().and_then(|socket| self.bind(socket, tried)) {
                return Ok(port);
            }
        }
        Err(DemoError::Port { port: tried, source: io::ErrorKind::AddrInUse.into() })
    }

    /// Takes a port on which nobody listens. Closed connections of an earlier demo may still use it.
    fn hold(&mut self, port: u16) -> io::Result<u16> {
        if self.held.contains_key(&port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        self.bind(socket, port)
    }

    fn bind(&mut self, socket: TcpSocket, port: u16) -> io::Result<u16> {
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
        socket.set_reuseaddr(true)?;
        self.held.insert(port, socket);
        Ok(port)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ffi::OsString;
    use std::fs;
    use std::net::TcpListener;

    use super::*;
    use crate::commands::server::Arguments;
    use beanpole_config::Loaded;

    /// A test could otherwise choose a port that another has just released, and expects to find free.
    static PORTS: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

    fn prepare(dir: &Path, port: Option<u16>) -> Vec<Place> {
        Layout::prepare(dir, port).unwrap().places
    }

    #[test]
    fn a_member_accepts_the_written_configuration() {
        let (dir, _alone) = (tempfile::tempdir().unwrap(), PORTS.lock());
        for place in prepare(dir.path(), Some(0)) {
            let line = ["beanpole".into(), "--config".into(), place.config.into_os_string()];
            let arguments = Arguments::read(line.into_iter()).unwrap();
            let nothing = std::iter::empty::<(OsString, OsString)>();
            let loaded = Loaded::read(arguments.config.as_deref(), &arguments.settings, nothing);
            let config = loaded.unwrap().config.server;
            assert_eq!(config.data_dir, Some(place.data));
            let cluster = config.cluster.unwrap();
            assert_eq!(cluster.listen, format!("127.0.0.1:{}", place.member_port));
        }
    }

    #[test]
    fn a_second_start_finds_the_ports_the_secret_and_what_was_added() {
        let (dir, _alone) = (tempfile::tempdir().unwrap(), PORTS.lock());
        let first = prepare(dir.path(), Some(0));
        let secret = fs::read(dir.path().join("secret")).unwrap();
        let config = &first[0].config;
        let text = format!("{}lease_ms = 3000\n", fs::read_to_string(config).unwrap());
        fs::write(config, text).unwrap();
        for port in [None, Some(0)] {
            assert_eq!(prepare(dir.path(), port), first);
        }
        assert!(fs::read_to_string(config).unwrap().contains("lease_ms = 3000"));
        assert_eq!(fs::read(dir.path().join("secret")).unwrap(), secret);
        let ports = first.iter().flat_map(|place| [place.client_port, place.member_port]);
        assert_eq!(ports.collect::<BTreeSet<_>>().len(), 6);
    }

    #[test]
    fn the_port_is_the_first_of_three() {
        assert_eq!(client_port(Some(7000), 1, None).unwrap(), Some(7000));
        assert_eq!(client_port(Some(7000), 3, Some(9)).unwrap(), Some(7002));
        assert_eq!(client_port(None, 2, None).unwrap(), Some(11301));
        assert_eq!(client_port(None, 2, Some(9)).unwrap(), Some(9));
        assert_eq!(client_port(Some(0), 2, None).unwrap(), None);
        assert!(matches!(client_port(Some(65534), 3, None), Err(DemoError::PortRange(65534))));
    }

    #[test]
    fn a_port_in_use_is_named() {
        let (dir, _alone) = (tempfile::tempdir().unwrap(), PORTS.lock());
        let place = prepare(dir.path(), Some(0)).remove(1);
        let _taken = TcpListener::bind(("127.0.0.1", place.client_port)).unwrap();
        let error = Layout::prepare(dir.path(), None).err().unwrap();
        assert!(error.to_string().contains(&place.client_port.to_string()), "{error}");
        let others = prepare(dir.path(), Some(0)).remove(1);
        assert_ne!(others.client_port, place.client_port, "0 chooses free ones");
        let _taken = TcpListener::bind(("127.0.0.1", place.member_port)).unwrap();
        let error = Layout::prepare(dir.path(), Some(0)).err().unwrap();
        assert!(error.to_string().contains("another demo with --dir"), "{error}");
    }

    #[test]
    fn no_port_of_a_demo_is_chosen_by_another_and_its_members_can_listen() {
        let (dir, _alone) = (tempfile::tempdir().unwrap(), PORTS.lock());
        // 400 independent choices among 12,000 ports are all different in about one of 800 runs.
        let demos = Vec::from_iter(
            (0..50).map(|it| Layout::prepare(&dir.path().join(it.to_string()), Some(0)).unwrap()),
        );
        let mut ports = BTreeSet::new();
        for demo in &demos {
            let members = demo.places.iter().flat_map(|it| [it.client_port, it.member_port]);
            let others = [&demo.agent_port, &demo.console_port].map(|it| *it.as_ref().unwrap());
            for port in members.chain(others) {
                assert!(ports.insert(port), "{port} was chosen twice");
                TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
            }
        }
        assert_eq!(ports.len(), 400);
    }

    #[test]
    fn a_directory_has_one_demo_at_a_time() {
        let (dir, _alone) = (tempfile::tempdir().unwrap(), PORTS.lock());
        let _first = Layout::prepare(dir.path(), Some(0)).unwrap();
        let second = Layout::prepare(dir.path(), Some(0)).err().unwrap();
        assert!(matches!(second, DemoError::InUse(_)), "{second}");
    }
}
