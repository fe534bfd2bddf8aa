//! The options of a workload.

use std::net::SocketAddr;
use std::time::Duration;

/// The most tubes, because a key has eight bits for the tube.
pub const TUBES_MAX: usize = 256;
/// How much later than the command allows a reply may come.
pub const REPLY_LIMIT: Duration = Duration::from_secs(10);
/// The most jobs in a tube, roughly.
pub const BACKLOG_MAX: u32 = 300;

/// The options of a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkloadOptions {
    /// The seed of all random choices.
    pub seed: u64,
    /// How many clients there are; each has a thread. With four times as many as members, each member has all
    /// kinds.
    pub clients: u32,
    /// The tubes, 1 to [`TUBES_MAX`]; see [`tube_names`].
    pub tubes: Vec<String>,
    /// The addresses of the members, by index; at least one. Any server with the protocol is possible.
    pub addresses: Vec<SocketAddr>,
    /// If the addresses are those of agents: how many members are behind them. That is also the index of all
    /// agents in the history.
    pub members_behind: Option<u8>,
    /// Whether some puts have keys, and are sent again. beanstalkd has no keys.
    pub has_keys: bool,
    /// The most commands of all clients together.
    pub commands_per_second_max: u32,
    /// Producers stop at roughly this many jobs in a tube, and most of the time at very few.
    pub backlog_max: u32,
    /// How much later than the command allows a reply may come before the client gives up.
    pub reply_limit: Duration,
}

impl WorkloadOptions {
    /// 24 clients, four tubes, 2,000 commands a second.
    pub fn on(addresses: Vec<SocketAddr>, seed: u64) -> Self {
        Self {
            seed,
            clients: 24,
            tubes: tube_names(4),
            addresses,
            members_behind: None,
            has_keys: true,
            commands_per_second_max: 2_000,
            backlog_max: BACKLOG_MAX,
            reply_limit: REPLY_LIMIT,
        }
    }
}

/// The names of this many tubes.
pub fn tube_names(count: usize) -> Vec<String> {
    (0..count).map(|place| format!("tube-{place}")).collect()
}
