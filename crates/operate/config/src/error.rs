//! Why a setting is refused.

use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use beanpole_raft::Timing;
use beanpole_server::limits::TIME_MS;
use beanpole_system::memory::BUDGET_FLOOR_BYTES;

/// The end of the message if the budget that is too small is the default.
const DEFAULT_BUDGET: &str = ". The default is 25% of the machine's memory or 60% of the cgroup limit or ulimit, \
    whichever is less: pass --memory 96M if that much is available. Under ulimit -v, the program itself takes 64 MiB, \
    so raise that limit to 224 MiB instead";

/// Why a setting is refused.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The configuration file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    File {
        /// Which file.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// The configuration file is not TOML, or has an unknown key or a bad value.
    #[error("{}, line {line}: {why}", path.display())]
    Syntax {
        /// Which file.
        path: PathBuf,
        /// Which line, from 1.
        line: usize,
        /// What is wrong, with the key if there is one.
        why: String,
    },
    /// A value from a file or a variable is refused.
    #[error("{place}: {error}")]
    Located {
        /// Which file and line, or which variable.
        place: String,
        /// What is wrong.
        error: Box<Self>,
    },
    /// The value of a variable cannot be read.
    #[error("invalid {name} {value:?}: {why}")]
    Variable {
        /// Which one.
        name: String,
        /// Its value.
        value: String,
        /// What is wrong.
        why: String,
    },
    /// The memory budget is too small.
    #[error(
        "memory budget of {budget} bytes is too small: the minimum is {BUDGET_FLOOR_BYTES}{}",
        if *is_default { DEFAULT_BUDGET } else { "" }
    )]
    Memory {
        /// The budget, bytes.
        budget: u64,
        /// It is the default.
        is_default: bool,
    },
    /// The memory for the records of finished jobs does not fit the budget.
    #[error(
        "invalid finished_memory \"{asked}\": expected 0, or a size from {}K to {}M with this memory budget",
        range.start() >> 10,
        range.end() >> 20
    )]
    FinishedMemory {
        /// Its value, bytes.
        asked: u64,
        /// What the budget allows, bytes.
        range: RangeInclusive<u64>,
    },
    /// `tls_certificate_life` is not a duration, or is too short.
    #[error("{place}: {why}")]
    CertificateLife {
        /// The file or variable that it is from, or the key that would issue the certificates.
        place: String,
        /// What is wrong.
        why: String,
    },
    /// A number is below its minimum.
    #[error("invalid {key} {asked}: the minimum is {floor}")]
    TooLittle {
        /// Which setting.
        key: &'static str,
        /// Its value.
        asked: u64,
        /// The minimum.
        floor: u64,
    },
    /// `listen` is not an address.
    #[error("invalid listen {value:?}: {why}")]
    Listen {
        /// What it is.
        value: String,
        /// What is wrong.
        why: String,
    },
    /// `-p` is not a port.
    #[error("{0} is not a port: use a number from 0 to 65535")]
    Port(String),
    /// One source has both of these alternatives.
    #[error("{} and {} are mutually exclusive", .0[0], .0[1])]
    Exclusive([&'static str; 2]),
    /// A single server would serve a member's queue without its TLS and its tokens.
    #[error(
        "{} has the queue of a cluster member, as its directory \"credentials\" shows, but the settings are those of a single \
         server. After `cluster recover --to` or an interrupted `cluster create`, run `cluster create`. Otherwise pass the \
         member's configuration file with --config, or start a declared member with `beanpole member`",
        .0.display()
    )]
    LostMember(PathBuf),
    /// There is no place for the default data directory.
    #[error("there is no home directory to store the jobs in: pass -b DIR, or --in-memory")]
    NoHome,
    /// `-f` or `-F` together with `[cluster]`.
    #[error(
        "sync_every (-f) and never_sync (-F) cannot be used in a cluster, where every write is \
         fsynced by a quorum"
    )]
    WeakSyncInCluster,
    /// A member of a cluster needs a setting that is missing.
    #[error("a cluster member requires {key}")]
    Missing {
        /// Its key.
        key: &'static str,
    },
    /// A setting does nothing without another.
    #[error("{key} needs {other}{}", how_to_satisfy(key))]
    Needs {
        /// Its key.
        key: &'static str,
        /// The key of the other.
        other: &'static str,
    },
    /// A file of TLS cannot be used.
    #[error(transparent)]
    Tls(#[from] beanpole_tls::FileError),
    /// The file with the rights of clients cannot be used.
    #[error(transparent)]
    Names(#[from] beanpole_server::access::NamesError),
    /// The password of the console cannot be used.
    #[error(transparent)]
    Password(#[from] beanpole_console::PasswordError),
    /// Not HOST:PORT, or an address that cannot be used here.
    #[error("invalid {key} {address}: {why}")]
    Address {
        /// The key.
        key: &'static str,
        /// The value.
        address: String,
        /// What is wrong.
        why: &'static str,
    },
    /// The secret cannot be used.
    #[error("cannot use the secret in {}: {why}", path.display())]
    Secret {
        /// Its file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// A time is out of its range.
    #[error("invalid {key} {value_ms}: expected {} to {} milliseconds", TIME_MS.start(), TIME_MS.end())]
    Time {
        /// The key.
        key: &'static str,
        /// Its value, milliseconds.
        value_ms: u64,
    },
    /// With these times, jobs would become ready while clients of a silent member still hold them.
    #[error(
        "cluster.dead_after_ms is {}: with silent_release it must be more than \
         {} milliseconds, lease_ms ({}) and a margin for late ticks, or jobs reserved \
         through an unreachable member could be delivered twice",
        .0.dead_after.as_millis(), .0.lease_seen_from_outside().as_millis(), .0.lease.as_millis()
    )]
    SilentRelease(Timing),
    /// A time is too short in relation to another.
    #[error("{key} is {value_ms}: it must be more than {least_ms} milliseconds, {of}")]
    TooShort {
        /// The key.
        key: &'static str,
        /// Its value, milliseconds.
        value_ms: u128,
        /// The other time.
        of: &'static str,
        /// The value of the other time, milliseconds.
        least_ms: u128,
    },
}

impl ConfigError {
    pub(super) fn address(key: &'static str, address: &str, why: &'static str) -> Self {
        Self::Address { key, address: address.to_owned(), why }
    }

    /// The key whose value is refused, if it is a single one.
    pub(super) fn key(&self) -> Option<&'static str> {
        match self {
            Self::Memory { is_default: false, .. } => Some("memory"),
            Self::Listen { .. } => Some("listen"),
            Self::Secret { .. } => Some("cluster.secret_file"),
            Self::SilentRelease(_) => Some("cluster.dead_after_ms"),
            Self::TooLittle { key, .. }
            | Self::Address { key, .. }
            | Self::Time { key, .. }
            | Self::TooShort { key, .. } => Some(key),
            _ => None,
        }
    }

    /// Whether it is about the address for clients, for which beanstalkd has an exit status.
    pub fn is_about_listening(&self) -> bool {
        match self {
            Self::Located { error, .. } => error.is_about_listening(),
            other => matches!(other, Self::Port(_) | Self::Listen { .. }),
        }
    }
}

/// Completes the text of [`ConfigError::Needs`].
fn how_to_satisfy(key: &str) -> &'static str {
    match key {
        "console" => {
            ", because it is served on that port: pass --metrics 11380, or set metrics = \"11380\" in the configuration file"
        }
        _ => ": set both, or neither",
    }
}
