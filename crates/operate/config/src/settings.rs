//! Declares every setting once. A field is a key of the configuration file and a variable, with the kind of its value
//! and its default. Outside of `[cluster]` it is also a flag, whose help is the field's doc comment.
//!
//! A flag for a number needs a `value_parser` that keeps it in TOML's range, and a path also needs `lossy`.

use std::path::PathBuf;

use clap::{ArgAction, Args, ValueEnum};
use serde::{Deserialize, Serialize, Serializer};

use super::key::Preset::{Shared, Typed};
use super::key::{Key, declare_settings};
use super::number::{NUMBER_MAX, NumberError, read_millis, read_number, read_size};
use super::path::path_parser;
use super::value::Kind;
use beanpole_raft::CheckpointLimits;
use beanpole_server::limits;

/// The table with the settings of a member of a cluster.
pub(super) const CLUSTER: &str = "cluster";

/// A number without a limit of its own.
const NUMBER: Kind = Kind::Number { most: NUMBER_MAX };

declare_settings! {
    prefix = "";
    /// The settings from one source, or from all of them. Flags have the names of the keys, with dashes.
    #[derive(Clone, Debug, Default, PartialEq, Eq, Args, Deserialize, Serialize)]
    #[serde(deny_unknown_fields)]
    pub struct Settings {
        /// Store jobs in DIR, with fsync before each reply (default: ~/.local/state/beanpole/servers/PORT)
        #[arg(short = 'b', long, value_name = "DIR", value_parser = path_parser())]
        #[arg(overrides_with = "in_memory", help_heading = "Storage")]
        #[serde(serialize_with = "lossy")]
        data_dir: Option<PathBuf> = Kind::Path;

        /// Keep jobs only in memory: WEAKER, a restart loses all of them (default with -p 0)
        #[arg(long, help_heading = "Storage")]
        in_memory: bool = Kind::Switch, Typed("false");

        /// Refuse to start on an empty data directory
        #[arg(long, help_heading = "Storage")]
        must_exist: bool = Kind::Switch, Typed("false");

        /// Fsync at most once per interval (50, 50ms, 1s): WEAKER, acknowledged writes of that interval can be lost
        #[arg(short = 'f', long, value_name = "MS", overrides_with = "never_sync", value_parser = read_millis)]
        #[arg(help_heading = "Storage")]
        sync_every: Option<u64> = Kind::Millis, Typed("0");

        /// Never fsync: WEAKER, acknowledged writes can be lost if the machine fails
        #[arg(short = 'F', long, overrides_with = "sync_every", help_heading = "Storage")]
        never_sync: bool = Kind::Switch, Typed("false");

        /// Listen on ADDR: a name, an IPv4 or IPv6 address, or unix:PATH (default 127.0.0.1)
        #[arg(short, long, value_name = "ADDR", help_heading = "Network")]
        listen: Option<String> = Kind::Text, Typed("127.0.0.1");

        /// Listen on PORT; 0 lets the system choose (default 11300)
        #[arg(short = 'p', long = "port", value_name = "PORT", help_heading = "Network")]
        #[serde(skip)]
        port_typed: Option<String>;

        /// The same as a number. The flag may be any text if `listen` is a Unix socket, as in beanstalkd.
        #[arg(skip)]
        port: Option<u16> =
            Kind::Number { most: u16::MAX as u64 }, Shared(|| limits::PORT_DEFAULT.into());

        /// Serve metrics and health checks by HTTP at ADDR: HOST:PORT, or a port of 127.0.0.1 (default: off)
        #[arg(long, value_name = "ADDR", help_heading = "Monitoring")]
        metrics: Option<String> = Kind::Address;

        /// Serve metrics and the console to other hosts without TLS, even with --tls-only or --tls-verify-clients
        #[arg(long, help_heading = "Security")]
        metrics_plaintext: bool = Kind::Switch, Typed("false");

        /// Serve the web console at the metrics address; without a password it is local and read-only
        #[arg(long, help_heading = "Monitoring")]
        console: bool = Kind::Switch, Typed("false");

        /// Require the password in the first line of FILE, and allow changes in the console
        #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Monitoring")]
        #[serde(serialize_with = "lossy")]
        console_password: Option<PathBuf> = Kind::Path;

        /// Enable TLS on the member and HTTP ports, with the certificate in FILE (PEM)
        #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
        #[serde(serialize_with = "lossy")]
        tls_certificate: Option<PathBuf> = Kind::Path;

        /// The private key of that certificate
        #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
        #[serde(serialize_with = "lossy")]
        tls_key: Option<PathBuf> = Kind::Path;

        /// Verify members and clients with the CA certificates in FILE
        #[arg(long, visible_alias = "tls-authority", value_name = "FILE", value_parser = path_parser())]
        #[arg(help_heading = "Security")]
        #[serde(serialize_with = "lossy")]
        tls_ca: Option<PathBuf> = Kind::Path;

        /// Reject certificates that are revoked by the CRLs in FILE
        #[arg(long, visible_alias = "tls-revoked", value_name = "FILE", value_parser = path_parser())]
        #[arg(help_heading = "Security")]
        #[serde(serialize_with = "lossy")]
        tls_crl: Option<PathBuf> = Kind::Path;

        /// Serve clients with TLS at ADDR, HOST:PORT, in addition to the plaintext port (default: off)
        #[arg(long, value_name = "ADDR", help_heading = "Security")]
        tls_listen: Option<String> = Kind::Text;

        /// Require a trusted certificate from TLS and HTTPS clients (mutual TLS)
        #[arg(long, help_heading = "Security")]
        tls_verify_clients: bool = Kind::Switch, Typed("false");

        /// Require TLS on the member and HTTP ports
        #[arg(long, help_heading = "Security")]
        tls_only: bool = Kind::Switch, Typed("false");

        /// The private key of --tls-ca, with which a member renews its certificate and invites other hosts
        #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
        #[serde(serialize_with = "lossy")]
        tls_ca_key: Option<PathBuf> = Kind::Path;

        /// The lifetime of certificates issued with that key (default 90d, at least 1m)
        #[arg(long, value_name = "DURATION", help_heading = "Security")]
        tls_certificate_life: Option<String> = Kind::Text, Typed("90d");

        /// More DNS names or IP addresses for the certificate that a member issues itself, such as a public address
        #[arg(long, value_name = "HOST,..", help_heading = "Security")]
        tls_names: Option<String> = Kind::Text;

        /// Enforce the tokens and permissions in FILE; see `beanpole token new` (default: allow everything)
        #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
        #[serde(serialize_with = "lossy")]
        tokens: Option<PathBuf> = Kind::Path;

        /// Become USER after binding the address
        #[arg(short, long, value_name = "USER", help_heading = "Security")]
        user: Option<String> = Kind::Text;

        /// Maximum job size, in bytes or with K or M (default 65535)
        #[arg(short = 'z', long, value_name = "BYTES", value_parser = job_size)]
        #[arg(help_heading = "Limits")]
        job_size_max: Option<u64> = Kind::Size, Shared(|| limits::JOB_SIZE_MAX_DEFAULT.into());

        /// Maximum size of a write-ahead log segment, in bytes or with K, M or G (default 64M)
        #[arg(short, long, value_name = "BYTES", value_parser = read_size, help_heading = "Storage")]
        segment_size_max: Option<u64> = Kind::Size, Shared(|| limits::SEGMENT_SIZE_MAX_DEFAULT);

        /// The memory budget, in bytes or with K, M or G (default: 25% of RAM)
        #[arg(long, value_name = "BYTES", value_parser = read_size, help_heading = "Limits")]
        memory: Option<u64> = Kind::Size;

        /// The part of --memory for the records of finished jobs; 0 turns them off (default: 2%, at most 256M)
        #[arg(long, value_name = "BYTES", value_parser = read_size, help_heading = "Limits")]
        finished_memory: Option<u64> = Kind::Size;

        /// Refuse puts when free disk space is below BYTES; also with K, M or G (default 8M)
        #[arg(long, value_name = "BYTES", value_parser = read_size, help_heading = "Limits")]
        disk_free_min: Option<u64> = Kind::Size, Shared(|| limits::DISK_FREE_MIN_FLOOR);

        /// Write a checkpoint when the log has grown by BYTES, also with K, M or G (default 256M), and
        /// is 8 times as large as the last checkpoint. Lower values shorten startup but write more
        #[arg(long, value_name = "BYTES", value_parser = read_size, help_heading = "Storage")]
        checkpoint_log_min: Option<u64> = Kind::Size, Shared(|| CheckpointLimits::default().log_bytes_min);

        /// Write a checkpoint after COUNT operations at the latest (default 3000000)
        #[arg(long, value_name = "COUNT", value_parser = count, help_heading = "Storage")]
        checkpoint_ops_max: Option<u64> = NUMBER, Shared(|| CheckpointLimits::default().replay_ops_max);

        /// Format statistics like this beanstalkd version (default 1.13); 1.12 does not quote names
        #[arg(long, value_name = "VERSION")]
        stats_format: Option<StatsFormat> = Kind::Word(&["1.12", "1.13"]), Typed("1.13");

        /// The format of the log (default text)
        #[arg(long, value_name = "FORMAT", ignore_case = true, help_heading = "Monitoring")]
        log_format: Option<LogFormat> = Kind::Word(&["text", "json"]), Typed("text");

        /// Log every connection; twice: every command too
        #[arg(short = 'V', long, action = ArgAction::Count, help_heading = "Monitoring")]
        verbose: u8 = Kind::Number { most: u8::MAX as u64 }, Typed("0");

        /// The table `[cluster]`. A process with it is a member of a cluster, or waits to become one.
        #[arg(skip)]
        cluster: Option<ClusterSettings>;
    }
}

declare_settings! {
    prefix = "cluster.";
    /// The table `[cluster]`.
    #[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
    #[serde(deny_unknown_fields)]
    pub struct ClusterSettings {
        /// Where other members connect, HOST:PORT. Port 0 lets the system choose.
        listen: Option<String> = Kind::Text;
        /// The address that other members connect to. Default: `listen`, with the real port.
        address: Option<String> = Kind::Text;
        /// The client address that `beanpole cluster status` shows. Default: the address that is bound.
        client_address: Option<String> = Kind::Text;
        /// The file with the secret that all members share.
        #[serde(serialize_with = "lossy")]
        secret_file: Option<PathBuf> = Kind::Path;
        /// The file with the secret before that one, while it is changed: members with either are let in.
        #[serde(serialize_with = "lossy")]
        old_secret_file: Option<PathBuf> = Kind::Path;
        /// The interval of the leader's heartbeats, milliseconds.
        heartbeat_ms: Option<u64> = Kind::Millis, Typed("60");
        /// The shortest election timeout, milliseconds.
        election_min_ms: Option<u64> = Kind::Millis, Typed("200");
        /// The longest election timeout, milliseconds.
        election_max_ms: Option<u64> = Kind::Millis, Typed("400");
        /// The jobs that clients of a crashed member had reserved are ready again after this time, milliseconds.
        dead_after_ms: Option<u64> = Kind::Millis, Typed("2000");
        /// How long a member serves clients without hearing from a majority, milliseconds.
        lease_ms: Option<u64> = Kind::Millis, Typed("2000");
        /// After this time without a ping, waiting clients of a member get no jobs, milliseconds.
        silent_after_ms: Option<u64> = Kind::Millis, Typed("300");
        /// Whether the jobs of a silent member's clients become ready again, as if it had crashed. Off by
        /// default: a client could get a job while another still works on it.
        silent_release: Option<bool> = Kind::Switch, Typed("false");
        /// Whether a member without a majority closes its clients and refuses new ones.
        close_without_majority: Option<bool> = Kind::Switch, Typed("true");
    }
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

/// The version of beanstalkd whose YAML the `stats` commands reproduce.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Deserialize, Serialize)]
pub enum StatsFormat {
    /// Tube and host names are not quoted.
    #[value(name = "1.12")]
    #[serde(rename = "1.12")]
    Unquoted,
    /// They are quoted.
    #[value(name = "1.13")]
    #[serde(rename = "1.13")]
    Quoted,
}

/// Every key, in the order of `--check-config`.
pub(super) fn keys() -> impl Iterator<Item = Key> + Clone {
    Settings::KEYS.iter().chain(ClusterSettings::KEYS).copied()
}

fn count(text: &str) -> Result<u64, NumberError> {
    read_number(text, NUMBER_MAX)
}

/// Reads `-z`. As in beanstalkd, a number that is too large means the largest.
fn job_size(text: &str) -> Result<u64, NumberError> {
    match read_size(text) {
        Err(NumberError::TooLarge { most }) => Ok(most),
        read => read,
    }
}

/// Whether a setting was left out.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Writes a path as text. Bytes that are not UTF-8 are replaced.
fn lossy<S: Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
    path.as_ref().map(|path| path.to_string_lossy().into_owned()).serialize(serializer)
}
