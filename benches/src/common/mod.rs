//! What all benchmarks share: the command line, the servers under test, a client, and report formatting.

pub(crate) mod client;
pub(crate) mod clock;
pub(crate) mod floor;
pub(crate) mod footprint;
pub(crate) mod launch;
pub(crate) mod machine;
pub(crate) mod member;
pub(crate) mod remote;
pub(crate) mod section;
pub(crate) mod server;
pub(crate) mod socket;
pub(crate) mod spread;
pub(crate) mod watch;
pub(crate) mod wire;

/// The result of a part of a benchmark.
pub(crate) type Fallible<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
