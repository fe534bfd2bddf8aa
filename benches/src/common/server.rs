//! The servers that benchmarks compare, started by the test bed on a real disk, and their use of CPU, memory
//! and disk.

use std::{
    env, fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use beanpole_testbed::{
    Certificates, Cluster, ClusterOptions, Process, Program, ServerOptions, Transport,
};
use clap::ValueEnum;
use tempfile::TempDir;
use thiserror::Error;

use super::{
    Fallible, floor,
    footprint::Bounds,
    launch::beanpole,
    socket::{self, Tls},
    watch::Memory,
};

const LOG_TAIL_BYTES: usize = 2000;
const TMPFS_MAGIC: i64 = 0x0102_1994;

/// A server and its mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum ServerKind {
    /// beanstalkd without a binlog.
    Beanstalkd,
    /// beanstalkd with a binlog, synced at every write: `-b DIR -f0`.
    BeanstalkdF0,
    /// beanpole with a data directory, synced before every reply: `-b DIR`.
    BeanpoleB,
    /// beanpole without a data directory.
    Beanpole,
    /// The same, with TLS.
    BeanpoleTls,
    /// Three members of beanpole, all on this machine, synced on two before every reply.
    BeanpoleThree,
    /// The same, with all clients at the leader.
    BeanpoleLeader,
    /// The least work for a durable put, in one process. It serves no other command.
    #[value(skip)]
    FloorOne,
    /// The same, with two followers.
    #[value(skip)]
    FloorThree,
}

impl ServerKind {
    /// Its name in tables.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Beanstalkd => "beanstalkd",
            Self::BeanstalkdF0 => "beanstalkd -b -f0",
            Self::BeanpoleB => "beanpole -b",
            Self::Beanpole => "beanpole",
            Self::BeanpoleTls => "beanpole, TLS",
            Self::BeanpoleThree => "3 members",
            Self::BeanpoleLeader => "3 members, at the leader",
            Self::FloorOne => "floor of 1",
            Self::FloorThree => "floor of 3",
        }
    }

    /// Its program.
    pub(crate) fn program(self) -> &'static Path {
        if self.is_beanstalkd() { Path::new("beanstalkd") } else { beanpole() }
    }

    pub(crate) fn is_floor(self) -> bool {
        matches!(self, Self::FloorOne | Self::FloorThree)
    }

    pub(crate) fn is_beanstalkd(self) -> bool {
        matches!(self, Self::Beanstalkd | Self::BeanstalkdF0)
    }

    fn is_durable(self) -> bool {
        !matches!(self, Self::Beanstalkd | Self::Beanpole | Self::BeanpoleTls)
    }
}

/// Why a server could not be started or measured.
#[derive(Debug, Error)]
pub(crate) enum ServerError {
    /// A call of the system failed.
    #[error("{what}: {source}")]
    Io { what: &'static str, source: io::Error },
    /// The data directory is in memory, where a sync costs nothing.
    #[error("{0} is on a tmpfs: set BEANPOLE_BENCH_DIR to a directory on a disk")]
    NotADisk(PathBuf),
    /// It did not start.
    #[error("{}: {why}", kind.label())]
    NotStarted { kind: ServerKind, why: String },
    /// It should store jobs on disk, but has not written them.
    #[error("{} wrote {written} bytes to disk, its jobs alone have {jobs}", kind.label())]
    NotKept { kind: ServerKind, written: u64, jobs: u64 },
}

/// A running server, of one process or of three.
pub(crate) struct Server {
    kind: ServerKind,
    processes: Processes,
    /// The port for TLS, and how clients use it.
    tls: Option<(SocketAddr, Tls)>,
}

enum Processes {
    /// A server, and the directory for its data.
    One(Box<beanpole_testbed::Server>, #[expect(dead_code, reason = "it is only held")] TempDir),
    /// A cluster, and the members that get clients.
    Three(Box<Cluster>, Vec<usize>),
    /// The processes of a floor, the leader's address, and the directory for their data.
    Floor(Vec<Process>, SocketAddr, #[expect(dead_code, reason = "it is only held")] TempDir),
}

impl Server {
    /// Starts an empty server, and waits until it answers a command.
    ///
    /// # Errors
    ///
    /// There is no directory on a disk, or the server does not start.
    pub(crate) fn start(kind: ServerKind) -> Result<Self, ServerError> {
        Self::start_with(kind, &[])
    }

    /// Like [`start`](Self::start), with more flags for a single server.
    ///
    /// # Errors
    ///
    /// As above.
    pub(crate) fn start_with(kind: ServerKind, flags: &[&str]) -> Result<Self, ServerError> {
        Self::start_program(kind.program(), kind, flags)
    }

    /// Like [`start_with`](Self::start_with), with another build.
    ///
    /// # Errors
    ///
    /// As above.
    pub(crate) fn start_program(
        program: &Path,
        kind: ServerKind,
        flags: &[&str],
    ) -> Result<Self, ServerError> {
        let started = match kind {
            ServerKind::BeanpoleThree | ServerKind::BeanpoleLeader => Self::three(program, kind),
            ServerKind::FloorOne => Self::floor(kind, 0),
            ServerKind::FloorThree => Self::floor(kind, 2),
            _ => Self::one(program, kind, flags),
        };
        started.map_err(|error| ServerError::NotStarted { kind, why: error.to_string() })
    }

    /// The address of the server, or of the first member.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address_for(0)
    }

    /// The address for the connection with this number. Connections use members in turn.
    pub(crate) fn address_for(&self, connection: usize) -> SocketAddr {
        if let Some((address, _)) = &self.tls {
            return *address;
        }
        match &self.processes {
            Processes::One(server, _) => {
                let port = server.port().expect("it listens on TCP");
                SocketAddr::from((Ipv4Addr::LOCALHOST, port))
            }
            Processes::Three(cluster, members) => {
                cluster.address(members[connection % members.len()])
            }
            Processes::Floor(_, address, _) => *address,
        }
    }

    /// How clients connect to it.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref().map(|(_, tls)| tls)
    }

    /// The processor time that it has used, in steps of one clock tick (10 ms).
    ///
    /// # Errors
    ///
    /// A process has ended.
    pub(crate) fn cpu(&self) -> Result<Duration, ServerError> {
        self.pids().into_iter().map(cpu_of).sum()
    }

    /// Its resident memory, bytes.
    ///
    /// # Errors
    ///
    /// A process has ended.
    pub(crate) fn resident_bytes(&self) -> Result<u64, ServerError> {
        let resident = |pid| Memory::of(pid).map(|memory| memory.resident);
        let sum: Option<u64> = self.pids().into_iter().map(resident).sum();
        sum.ok_or_else(|| io_error("the server has gone")(io::ErrorKind::NotFound.into()))
    }

    /// Checks that a server with a data directory, or each member, has written at least `jobs` bytes to disk.
    /// Otherwise its results would be wrong. Whether they were synced cannot be seen here.
    ///
    /// # Errors
    ///
    /// It has written less.
    pub(crate) fn check_kept(&self, jobs: u64) -> Result<(), ServerError> {
        let kind = self.kind;
        if !kind.is_durable() {
            return Ok(());
        }
        for pid in self.pids() {
            let io = proc_file(pid, "io")?;
            let written =
                io.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
            let written = written.unwrap_or_default();
            if written < jobs {
                return Err(ServerError::NotKept { kind, written, jobs });
            }
        }
        Ok(())
    }

    /// The last lines of the server's output.
    pub(crate) fn log_tail(&self) -> String {
        match &self.processes {
            Processes::One(server, _) => {
                let log = server.log();
                log[log.floor_char_boundary(log.len().saturating_sub(LOG_TAIL_BYTES))..].to_owned()
            }
            Processes::Three(cluster, _) => cluster.logs(),
            Processes::Floor(..) => String::new(),
        }
    }

    fn one(program: &Path, kind: ServerKind, flags: &[&str]) -> Fallible<Self> {
        let home = TempDir::new_in(bench_dir()?)?;
        let mut flags: Vec<_> = flags.iter().map(|&flag| flag.to_owned()).collect();
        let mut tls = None;
        if kind == ServerKind::BeanstalkdF0 {
            flags.push("-f0".to_owned());
        } else if kind == ServerKind::BeanpoleTls {
            let dir = home.path().join("tls");
            flags.extend(Certificates::make(program, &dir, &["queue=127.0.0.1"])?.flags("queue"));
            flags.push("--tls-listen=127.0.0.1:0".to_owned());
            tls = Some(socket::tls(&dir.join("authority.pem")));
        }
        let data = kind.is_durable().then(|| home.path().to_owned());
        let options = ServerOptions { flags, data, transport: Transport::Tcp };
        let wrap = if kind.is_beanstalkd() { Program::Beanstalkd } else { Program::Beanpole };
        let server = beanpole_testbed::Server::try_start(wrap(program.to_owned()), options)?;
        let tls = tls_address(&server.log()).zip(tls);
        Ok(Self { kind, processes: Processes::One(Box::new(server), home), tls })
    }

    fn three(program: &Path, kind: ServerKind) -> Fallible<Self> {
        let mut cluster = Cluster::try_start(cluster_options(program)?)?;
        let members = match kind {
            ServerKind::BeanpoleLeader => vec![cluster.leader()],
            _ => (0..cluster.member_count()).collect(),
        };
        Ok(Self { kind, processes: Processes::Three(Box::new(cluster), members), tls: None })
    }

    fn floor(kind: ServerKind, followers: usize) -> Fallible<Self> {
        let home = TempDir::new_in(bench_dir()?)?;
        let (processes, address) = floor::start(home.path(), followers)?;
        Ok(Self { kind, processes: Processes::Floor(processes, address, home), tls: None })
    }

    /// The ids of its processes.
    pub(crate) fn pids(&self) -> Vec<u32> {
        match &self.processes {
            Processes::One(server, _) => vec![server.pid()],
            Processes::Floor(processes, ..) => processes.iter().map(Process::pid).collect(),
            Processes::Three(cluster, _) => {
                (0..cluster.member_count()).map(|member| cluster.pid(member)).collect()
            }
        }
    }
}

/// Three members of `program` with the server's default settings, on the benchmark disk.
pub(crate) fn cluster_options(program: &Path) -> Result<ClusterOptions, ServerError> {
    let place = Some(bench_dir()?);
    Ok(ClusterOptions { place, segment_size: None, ..ClusterOptions::of(program.to_owned()) })
}

/// Starts a cluster in which each member has a memory budget, and a control group if the machine allows it.
pub(crate) fn confined_cluster(members: u8, bounds: Bounds) -> Fallible<Cluster> {
    let cluster = Cluster::try_start(ClusterOptions {
        members,
        flags: vec![format!("--memory={}", bounds.memory_bytes)],
        memory_limit: Some(bounds.limit_bytes),
        ..cluster_options(beanpole())?
    })?;
    if let Err(why) = cluster.memory_group(0) {
        eprintln!("no memory control group ({why}): only the high-water mark is checked");
    }
    Ok(cluster)
}

/// The address of the port for TLS in the log of a server.
fn tls_address(log: &str) -> Option<SocketAddr> {
    log.split_once(" with TLS")?.0.rsplit(' ').next()?.parse().ok()
}

/// The processor time that a process has used, in steps of one clock tick (10 ms).
///
/// # Errors
///
/// It has ended.
pub(crate) fn cpu_of(pid: u32) -> Result<Duration, ServerError> {
    let stat = proc_file(pid, "stat")?;
    // The second field is the name in brackets and may hold spaces.
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let user_and_system = after_name.split_whitespace().skip(11).take(2);
    let ticks: u64 = user_and_system.filter_map(|field| field.parse::<u64>().ok()).sum();
    Ok(Duration::from_secs(ticks) / tick_rate())
}

fn proc_file(pid: u32, name: &str) -> Result<String, ServerError> {
    fs::read_to_string(format!("/proc/{pid}/{name}")).map_err(io_error("the server has gone"))
}

/// Whether the program is installed.
pub(crate) fn is_installed(kind: ServerKind) -> bool {
    Command::new(kind.program())
        .arg("-v")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok()
}

/// The parent of all data directories: `$BEANPOLE_BENCH_DIR`, or `target/tmp` of the checkout.
///
/// # Errors
///
/// It cannot be created, or is on a tmpfs.
pub(crate) fn bench_dir() -> Result<PathBuf, ServerError> {
    let chosen = env::var_os("BEANPOLE_BENCH_DIR");
    let default = || Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("target").join("tmp");
    let dir = chosen.map_or_else(default, PathBuf::from);
    fs::create_dir_all(&dir).map_err(io_error("cannot make the directory for the bench"))?;
    let file_system = rustix::fs::statfs(&dir).map_err(|errno| ServerError::Io {
        what: "cannot look at the disk",
        source: errno.into(),
    })?;
    if file_system.f_type == TMPFS_MAGIC {
        return Err(ServerError::NotADisk(dir));
    }
    Ok(dir)
}

fn tick_rate() -> u32 {
    u32::try_from(rustix::param::clock_ticks_per_second()).expect("a tick is at least a nanosecond")
}

fn io_error(what: &'static str) -> impl Fn(io::Error) -> ServerError {
    move |source| ServerError::Io { what, source }
}
