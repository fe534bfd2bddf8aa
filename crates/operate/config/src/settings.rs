//! [`KEYS`] lists every setting, with the kind of its value and its default. [`Settings`] has those of 0.2.0, and
//! `added` the newer ones. Each field is a key of the configuration file and a flag, and its doc comment is the help
//! of that flag.

use std::path::PathBuf;

use clap::{ArgAction, Args, ValueEnum};
use serde::{Deserialize, Serialize, Serializer};

use self::Preset::{Shared, Typed, Unset};
use super::number::{NUMBER_MAX, NumberError, read_millis, read_number, read_size};
use super::path::path_parser;
use super::value::Kind;
use beanpole_raft::CheckpointLimits;
use beanpole_server::limits;

/// The table with the settings of a member of a cluster.
pub(super) const CLUSTER: &str = "cluster";

/// A number without a limit of its own.
const NUMBER: Kind = Kind::Number { most: NUMBER_MAX };

/// The default of a key.
#[derive(Clone, Copy)]
pub(super) enum Preset {
    /// It has none.
    Unset,
    /// A value as a user would type it.
    Typed(&'static str),
    /// A number that is also the default of [`ServerBuilder`](beanpole_server::ServerBuilder).
    Shared(fn() -> u64),
}

impl Preset {
    /// The default as a user would type it.
    pub(super) fn text(self) -> Option<String> {
        match self {
            Unset => None,
            Typed(text) => Some(text.to_owned()),
            Shared(number) => Some(number().to_string()),
        }
    }
}

/// Every key with the kind of its value and its default, in the order of `--check-config`.
pub(super) const KEYS: &[(&str, Kind, Preset)] = &[
    ("data_dir", Kind::Path, Unset),
    ("must_exist", Kind::Switch, Typed("false")),
    ("sync_every", Kind::Millis, Typed("0")),
    ("never_sync", Kind::Switch, Typed("false")),
    ("listen", Kind::Text, Typed("0.0.0.0")),
    ("port", Kind::Number { most: u16::MAX as u64 }, Shared(|| limits::PORT_DEFAULT.into())),
    ("metrics", Kind::Address, Unset),
    ("metrics_plaintext", Kind::Switch, Typed("false")),
    ("console", Kind::Switch, Typed("false")),
    ("console_password", Kind::Path, Unset),
    ("tls_certificate", Kind::Path, Unset),
    ("tls_key", Kind::Path, Unset),
    ("tls_ca", Kind::Path, Unset),
    ("tls_crl", Kind::Path, Unset),
    ("tls_listen", Kind::Text, Unset),
    ("tls_verify_clients", Kind::Switch, Typed("false")),
    ("tls_only", Kind::Switch, Typed("false")),
    ("tls_ca_key", Kind::Path, Unset),
    ("tls_certificate_life", Kind::Text, Typed("90d")),
    ("tls_names", Kind::Text, Unset),
    ("tokens", Kind::Path, Unset),
    ("user", Kind::Text, Unset),
    ("job_size_max", Kind::Size, Shared(|| limits::JOB_SIZE_MAX_DEFAULT.into())),
    ("segment_size_max", Kind::Size, Shared(|| limits::SEGMENT_SIZE_MAX_DEFAULT)),
    ("memory", Kind::Size, Unset),
    ("finished_memory", Kind::Size, Unset),
    ("disk_free_min", Kind::Size, Shared(|| limits::DISK_FREE_MIN_FLOOR)),
    ("checkpoint_log_min", Kind::Size, Shared(|| CheckpointLimits::default().log_bytes_min)),
    ("checkpoint_ops_max", NUMBER, Shared(|| CheckpointLimits::default().replay_ops_max)),
    ("stats_format", Kind::Word(&["1.12", "1.13"]), Typed("1.13")),
    ("log_format", Kind::Word(&["text", "json"]), Typed("text")),
    ("verbose", Kind::Number { most: u8::MAX as u64 }, Typed("0")),
    ("cluster.listen", Kind::Text, Unset),
    ("cluster.address", Kind::Text, Unset),
    ("cluster.client_address", Kind::Text, Unset),
    ("cluster.secret_file", Kind::Path, Unset),
    ("cluster.old_secret_file", Kind::Path, Unset),
    ("cluster.heartbeat_ms", Kind::Millis, Typed("60")),
    ("cluster.election_min_ms", Kind::Millis, Typed("200")),
    ("cluster.election_max_ms", Kind::Millis, Typed("400")),
    ("cluster.dead_after_ms", Kind::Millis, Typed("2000")),
    ("cluster.lease_ms", Kind::Millis, Typed("2000")),
    ("cluster.silent_after_ms", Kind::Millis, Typed("300")),
    ("cluster.silent_release", Kind::Switch, Typed("false")),
    ("cluster.close_without_majority", Kind::Switch, Typed("true")),
];

/// The name under which a key was first released. It remains an alias, the name of the field, and the name
/// in the output of `--check-config`, which scripts parse.
pub(super) fn original_name(key: &str) -> &str {
    match key {
        "tls_ca" => "tls_authority",
        "tls_crl" => "tls_revoked",
        _ => key,
    }
}

/// The settings from one source, or from all of them. Flags have the names of the keys, with dashes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Store jobs in DIR, with fsync before each reply (default: in memory only)
    #[arg(short = 'b', long, value_name = "DIR", value_parser = path_parser())]
    #[arg(help_heading = "Storage")]
    #[serde(serialize_with = "lossy")]
    pub data_dir: Option<PathBuf>,

    /// Fsync at most once per interval (50, 50ms, 1s): WEAKER, acknowledged writes of that interval can be lost
    #[arg(short = 'f', long, value_name = "MS", overrides_with = "never_sync", value_parser = read_millis)]
    #[arg(help_heading = "Storage")]
    pub sync_every: Option<u64>,

    /// Never fsync: WEAKER, acknowledged writes can be lost if the machine fails
    #[arg(short = 'F', long, overrides_with = "sync_every", help_heading = "Storage")]
    #[serde(default, skip_serializing_if = "is_default")]
    pub never_sync: bool,

    /// Listen on ADDR: a name, an IPv4 or IPv6 address, or unix:PATH (default 0.0.0.0)
    #[arg(short, long, value_name = "ADDR", help_heading = "Network")]
    pub listen: Option<String>,

    /// Listen on PORT; 0 lets the system choose (default 11300)
    #[arg(short = 'p', long = "port", value_name = "PORT", help_heading = "Network")]
    #[serde(skip)]
    pub port_typed: Option<String>,

    /// The same as a number. The flag may be any text if `listen` is a Unix socket, as in beanstalkd.
    #[arg(skip)]
    pub port: Option<u16>,

    /// Serve metrics and health checks by HTTP at ADDR: HOST:PORT, or a port of 127.0.0.1 (default: off)
    #[arg(long, value_name = "ADDR", help_heading = "Monitoring")]
    pub metrics: Option<String>,

    /// Serve the web console at the metrics address; without a password it is local and read-only
    #[arg(long, help_heading = "Monitoring")]
    #[serde(default, skip_serializing_if = "is_default")]
    pub console: bool,

    /// Require the password in the first line of FILE, and allow changes in the console
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Monitoring")]
    #[serde(serialize_with = "lossy")]
    pub console_password: Option<PathBuf>,

    /// Enable TLS on the member and HTTP ports, with the certificate in FILE (PEM)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
    #[serde(serialize_with = "lossy")]
    pub tls_certificate: Option<PathBuf>,

    /// The private key of that certificate
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
    #[serde(serialize_with = "lossy")]
    pub tls_key: Option<PathBuf>,

    /// Verify members and clients with the CA certificates in FILE
    #[arg(long = "tls-ca", visible_alias = "tls-authority", value_name = "FILE", value_parser = path_parser())]
    #[arg(help_heading = "Security")]
    #[serde(serialize_with = "lossy")]
    pub tls_authority: Option<PathBuf>,

    /// Reject certificates that are revoked by the CRLs in FILE
    #[arg(long = "tls-crl", visible_alias = "tls-revoked", value_name = "FILE", value_parser = path_parser())]
    #[arg(help_heading = "Security")]
    #[serde(serialize_with = "lossy")]
    pub tls_revoked: Option<PathBuf>,

    /// Serve clients with TLS at ADDR, HOST:PORT, in addition to the plaintext port (default: off)
    #[arg(long, value_name = "ADDR", help_heading = "Security")]
    pub tls_listen: Option<String>,

    /// Require a trusted certificate from TLS and HTTPS clients (mutual TLS)
    #[arg(long, help_heading = "Security")]
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_verify_clients: bool,

    /// Require TLS on the member and HTTP ports
    #[arg(long, help_heading = "Security")]
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_only: bool,

    /// Enforce the tokens and permissions in FILE; see `beanpole token new` (default: allow everything)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
    #[serde(serialize_with = "lossy")]
    pub tokens: Option<PathBuf>,

    /// Become USER after binding the address
    #[arg(short, long, value_name = "USER", help_heading = "Security")]
    pub user: Option<String>,

    /// Maximum job size, in bytes or with K or M (default 65535)
    #[arg(short = 'z', long, value_name = "BYTES", value_parser = job_size)]
    #[arg(help_heading = "Limits")]
    pub job_size_max: Option<u64>,

    /// Maximum size of a write-ahead log segment, in bytes or with K, M or G (default 64M)
    #[arg(short, long, value_name = "BYTES", value_parser = read_size, help_heading = "Storage")]
    pub segment_size_max: Option<u64>,

    /// The memory budget, in bytes or with K, M or G (default: 25% of RAM)
    #[arg(long, value_name = "BYTES", value_parser = read_size, help_heading = "Limits")]
    pub memory: Option<u64>,

    /// Refuse puts when free disk space, excluding the checkpoint reserve, is below BYTES; also with K,
    /// M or G (default 8M)
    #[arg(long, value_name = "BYTES", value_parser = read_size, help_heading = "Limits")]
    pub disk_free_min: Option<u64>,

    /// Write a checkpoint when the log has grown by BYTES, also with K, M or G (default 256M), and
    /// is 8 times as large as the last checkpoint. Lower values shorten startup but write more
    #[arg(long, value_name = "BYTES", value_parser = read_size, help_heading = "Storage")]
    pub checkpoint_log_min: Option<u64>,

    /// Write a checkpoint after COUNT operations at the latest (default 3000000)
    #[arg(long, value_name = "COUNT", value_parser = count, help_heading = "Storage")]
    pub checkpoint_ops_max: Option<u64>,

    /// Refuse to start on an empty data directory
    #[arg(long, help_heading = "Storage")]
    #[serde(default, skip_serializing_if = "is_default")]
    pub must_exist: bool,

    /// The format of the log (default text)
    #[arg(long, value_name = "FORMAT", ignore_case = true, help_heading = "Monitoring")]
    pub log_format: Option<LogFormat>,

    /// Log every connection; twice: every command too
    #[arg(short = 'V', long, action = ArgAction::Count, help_heading = "Monitoring")]
    #[serde(default, skip_serializing_if = "is_default")]
    pub verbose: u8,

    /// The table `[cluster]`. A process with it is a member of a cluster, or waits to become one.
    #[arg(skip)]
    pub cluster: Option<ClusterSettings>,
}

/// The table `[cluster]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterSettings {
    /// Where other members connect, HOST:PORT. Port 0 lets the system choose.
    pub listen: Option<String>,
    /// The address that other members connect to. Default: `listen`, with the real port.
    pub address: Option<String>,
    /// The client address that `beanpole cluster status` shows. Default: the address that is bound.
    pub client_address: Option<String>,
    /// The file with the secret that all members share.
    #[serde(serialize_with = "lossy")]
    pub secret_file: Option<PathBuf>,
    /// The file with the secret before that one, while it is changed: members with either are let in.
    #[serde(serialize_with = "lossy")]
    pub old_secret_file: Option<PathBuf>,
    /// The interval of the leader's heartbeats, milliseconds.
    pub heartbeat_ms: Option<u64>,
    /// The shortest election timeout, milliseconds.
    pub election_min_ms: Option<u64>,
    /// The longest election timeout, milliseconds.
    pub election_max_ms: Option<u64>,
    /// The jobs that clients of a crashed member had reserved are ready again after this time, milliseconds.
    pub dead_after_ms: Option<u64>,
    /// How long a member serves clients without hearing from a majority, milliseconds.
    pub lease_ms: Option<u64>,
    /// After this time without a ping, waiting clients of a member get no jobs, milliseconds.
    pub silent_after_ms: Option<u64>,
    /// Whether the jobs of a silent member's clients become ready again, as if it had crashed. Off by
    /// default: a client could get a job while another still works on it.
    pub silent_release: Option<bool>,
    /// Whether a member without a majority closes its clients and refuses new ones.
    pub close_without_majority: Option<bool>,
}

/// The form of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

pub(super) fn count(text: &str) -> Result<u64, NumberError> {
    read_number(text, NUMBER_MAX)
}

/// Reads `-z`. As in beanstalkd, a number that is too large means the largest.
fn job_size(text: &str) -> Result<u64, NumberError> {
    match read_size(text) {
        Err(NumberError::TooLarge { most }) => Ok(most),
        read => read,
    }
}

/// Whether a flag that takes no value was left out.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Writes a path as text. Bytes that are not UTF-8 are replaced.
pub(super) fn lossy<S: Serializer>(
    path: &Option<PathBuf>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    path.as_ref().map(|path| path.to_string_lossy().into_owned()).serialize(serializer)
}
