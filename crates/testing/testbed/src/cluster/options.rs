//! The options of a cluster.

use std::path::PathBuf;

use super::Way;
use crate::FileSystem;

/// The size of a log segment in tests, bytes.
const SEGMENT_SIZE: u32 = 2 * 1024 * 1024;

/// The options of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The server.
    pub program: PathBuf,
    /// How many members.
    pub members: u8,
    /// Flags of each process, in addition to the configuration file.
    pub flags: Vec<String>,
    /// Variables for each process, in addition to those of this one.
    pub environment: Vec<(String, String)>,
    /// Lines of the table `[cluster]`.
    pub settings: Vec<String>,
    /// The size of a log segment, bytes. `None` for the server's default. Tests use small ones, because they
    /// write little, and filling new segments with zeros keeps the disk busy.
    pub segment_size: Option<u32>,
    /// The parent of all directories. `None` for the system's directory for temporary files.
    pub place: Option<PathBuf>,
    /// A member, and the directory for its data.
    pub apart: Option<(usize, PathBuf)>,
    /// If set, each member has its own disk of this size, bytes. It can lose power and be filled. Its image
    /// is a sparse temporary file.
    pub disk_size: Option<u64>,
    /// The file system of those disks.
    pub file_system: FileSystem,
    /// Whether the network between members can be cut.
    pub has_cables: bool,
    /// The quality of the network between members. Needs cables, unless it is the default.
    pub distance: Way,
    /// Whether each member has its own wall clock, which can be set.
    pub has_clocks: bool,
    /// Whether each member serves metrics, at [`Cluster::metrics_address`](super::Cluster::metrics_address).
    pub has_metrics: bool,
    /// Whether members accept only TLS from each other, and clients also at [`Cluster::tls_address`], if they
    /// have a certificate of [`Cluster::certificates`](super::Cluster::certificates).
    ///
    /// [`Cluster::tls_address`]: super::Cluster::tls_address
    pub has_tls: bool,
    /// Whether `cluster create` and `join` set the members up, with the cluster's own CA and stored tokens. Otherwise
    /// the test bed writes their files, as for a manual setup. Excludes `has_tls`.
    pub is_created: bool,
    /// Whether members have DNS names, tokens and a 2 ms fsync. Needs cables, the namespaces of a run, and `has_tls`
    /// or `is_created`.
    pub is_production: bool,
    /// If set, each member has its own control group with this memory limit, bytes, if this machine can have
    /// any.
    pub memory_limit: Option<u64>,
}

impl ClusterOptions {
    /// Three members of this program, with default options.
    pub fn of(program: PathBuf) -> Self {
        Self {
            program,
            members: 3,
            flags: Vec::new(),
            environment: Vec::new(),
            settings: Vec::new(),
            segment_size: Some(SEGMENT_SIZE),
            place: None,
            apart: None,
            disk_size: None,
            file_system: FileSystem::default(),
            has_cables: false,
            distance: Way::default(),
            has_clocks: false,
            has_metrics: false,
            has_tls: false,
            is_created: false,
            is_production: false,
            memory_limit: None,
        }
    }
}
