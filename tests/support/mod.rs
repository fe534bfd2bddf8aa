//! What all integration tests share: the programs under test, and a clock. Servers,
//! clusters, disks and clients are from `beanpole_testbed`.
//!
//! Nothing here uses code of the server, so that a mistake there cannot hide itself.

mod agent;
mod cluster;
mod exclusion;
mod host;
mod log;
mod machine;
mod missing;
mod relay;
mod server;
mod time;

pub(crate) use agent::{agent_before, agent_before_one, agent_of};
pub(crate) use beanpole_chaos::summary::{Verdict, longest_gap};
pub(crate) use beanpole_chaos::workload::{Load, Traffic, Work};
pub(crate) use beanpole_testbed::{
    Agent, Certificates, Client, Cluster, ClusterOptions, LoopDisk, MemoryGroup, PATIENCE, Process,
    Random, Server, ServerOptions, Transport, free_port,
};
pub(crate) use cluster::{cluster_command, cluster_of, cluster_options, tube_command};
pub(crate) use exclusion::{Lock, alone, one_of, take_ports};
pub(crate) use host::{Contender, Host};
pub(crate) use log::wait_for_log;
pub(crate) use machine::{CREATED, JOINED, MEMBER, Machine, PORT_OFFSETS, base_ports};
pub(crate) use missing::{can_trace, left_out, number_from_environment};
pub(crate) use relay::Relay;
pub(crate) use server::{Ended, Target, run_to_end};
pub(crate) use time::{now, wait_until};
