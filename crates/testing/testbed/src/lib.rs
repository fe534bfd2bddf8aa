//! A test bed: servers and clusters of real processes, networks that can be partitioned, disks that lose
//! power or are full, memory limits, a blocking client, and random numbers with a seed.
//!
//! The integration tests, the benchmarks and `chaos` use it. Nothing here uses code of the server, so that
//! a mistake there cannot hide itself. Everything is removed when its handle is dropped.

mod agent;
mod bad_disk;
mod certificates;
mod cgroup;
mod client;
pub mod clock;
mod cluster;
mod command;
mod file_system;
mod glutton;
mod loop_disk;
pub mod manual;
mod neighbor;
pub mod owner;
pub mod php;
mod process;
mod random;
mod resolver;
mod server;
mod slow_disk;
mod slow_volume;
mod tokens;

pub use agent::{AGENT_CERTIFICATE, Agent};
pub use bad_disk::{BadDisk, Defect};
pub use certificates::Certificates;
pub use cgroup::{CpuGroup, MemoryGroup};
pub use client::{Client, PATIENCE};
pub use cluster::{
    AppliedView, Asked, ClonedMember, Cluster, ClusterOptions, Cut, Hosts, MemberSample,
    MemberView, ProblemView, Production, Status, SyncFault, Watch, Way, can_have_cables,
    can_have_clocks, can_have_production, can_worsen, clock_of_yesterday, host_name,
};
pub use cluster::{Machine, Site, enter_network};
pub use command::{join_token, run};
pub use file_system::FileSystem;
pub use glutton::Glutton;
pub use loop_disk::LoopDisk;
pub use neighbor::{Neighbor, anonymous_mib};
pub use process::Process;
pub use random::Random;
pub use resolver::DnsAnswer;
pub use server::{Program, Server, ServerOptions, Transport, free_port, is_port_free, ready_port};
pub use slow_disk::slow_fsync;
pub use slow_volume::SlowVolume;
pub use tokens::Tokens;
