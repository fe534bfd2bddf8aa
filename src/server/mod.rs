//! Serves clients: sockets, the order of commands, replies.
//!
//! | File | Duty |
//! |---|---|
//! | `run`, `process`, `waiting` | the server process: start, signals, stop; a process that is no member yet |
//! | `listener`, `door`, `slots` | the port for clients, when it is open, and for how many |
//! | `serving`, `connection`, `buffer` | one client, from its connection to its end |
//! | `trunk` | a connection that carries the sessions of many clients |
//! | `greeting`, `clearance` | authentication and permissions |
//! | `dispatch` | what becomes of a request: an op, a read or a reply |
//! | `pipeline`, `wire` | the order of the commands and replies of a connection |
//! | `admission`, `refusals`, `lists`, `wake` | which commands wait for memory, and which are refused |
//! | `hub`, `clients` | between the connections and the replicated queue |
//! | `reads`, `facts`, `counters` | answers to `peek`, `list` and `stats` |
//! | `figures`, `tubes` | the copies of all figures for the metrics port |
//! | `operator` | requests at the admin socket |

mod admission;
mod buffer;
mod clearance;
mod clients;
mod connection;
mod counters;
mod dispatch;
mod door;
mod facts;
mod figures;
mod greeting;
mod hub;
mod listener;
mod lists;
mod operator;
mod pipeline;
mod process;
mod reads;
mod refusals;
mod run;
mod serving;
mod slots;
mod trunk;
mod tubes;
mod waiting;
mod wake;
mod wire;

pub use listener::BindError;
pub use process::RunError;
pub use run::{run, run_with};
