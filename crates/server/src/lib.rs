//! One member, or a single server, as a library. It knows neither flags, signals nor HTTP. Begin with [`Server`].
//!
//! | File | Duty |
//! |---|---|
//! | `server`, `options`, `ports`, `error` | the interface |
//! | `life`, `control`, `waiting` | from the start to the stop; a server that is no member yet |
//! | `listener`, `door`, `slots` | the port for clients, when it is open, and for how many |
//! | `serving`, `connection`, `buffer` | one client, from its connection to its end |
//! | `trunk` | a connection that carries the sessions of many clients |
//! | `access`, `greeting`, `clearance` | authentication and permissions |
//! | `dispatch` | what becomes of a request: an op, a read or a reply |
//! | `pipeline`, `wire` | the order of the commands and replies of a connection |
//! | `admission`, `refusals`, `lists`, `wake` | which commands wait for memory, and which are refused |
//! | `hub`, `clients` | between the connections and the replicated queue |
//! | `reads`, `facts`, `counters` | answers to `peek`, `list` and `stats` |
//! | `figures`, `tubes` | the copies of all figures for the metrics port |
//! | `operator` | operators' requests about tubes, jobs, rules and tokens |
//! | `remote` | authenticates operators and joining hosts on the member port |

pub mod access;
mod admission;
mod buffer;
mod clearance;
mod clients;
mod connection;
mod control;
mod counters;
mod dispatch;
mod door;
mod error;
mod facts;
mod figures;
mod greeting;
mod hub;
mod life;
mod listener;
mod lists;
mod operator;
mod options;
mod pipeline;
mod ports;
mod reads;
mod refusals;
mod remote;
mod server;
mod serving;
mod slots;
#[cfg(test)]
mod tests;
mod trunk;
mod tubes;
mod waiting;
mod wake;
mod wire;

pub use error::ServerError;
pub use listener::BindError;
pub use options::{Address, ClusterConfig, Enrolment, Machine, Options, TlsConfig};
pub use ports::Ports;
pub use server::Server;
