//! The HTTP port for watching: metrics for Prometheus, and health checks.
//!
//! It has a thread of its own and never waits for the rest of the process, so that it answers while the disk
//! hangs or the server is busy. It shows the [`Board`], on which the server posts its phase and, once a second,
//! a copy of its figures. The figures of tubes, of which there may be many, are in a copy of their own that is
//! made when somebody asks. `family` writes metrics as text, and `port` answers requests.

mod board;
mod connections;
mod family;
mod port;
mod tube_copy;
mod tubes;

pub use board::{Board, PHASE_ENDING, PHASE_NO_MEMBER};
pub(crate) use connections::CONNECTIONS_MAX;
pub use connections::REQUESTS_MAX;
pub use family::{Family, Value};
pub use port::MetricsPort;
pub use tube_copy::{TubeCopy, TubeFigures};
