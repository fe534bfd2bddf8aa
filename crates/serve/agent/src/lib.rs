//! Lets client libraries that know one address use a cluster. It knows neither the server nor the command line.
//!
//! The agent listens where a library expects its server, and gives each connection a session of [`beanpole_client`].
//! When a member fails, the session moves to another, and the library notices only a pause. The agent stores
//! nothing: if it crashes, its sessions end when their leases expire.
//!
//! `listener` accepts connections and leads through the phases of a stop. `connection` serves one of them through its
//! `library`, and keeps its unanswered commands in `replies`. `holdings` follows its jobs, for a drain and for `overrun`.
//! `buffers` limits its memory. `refusals` explains the replies that libraries hide, `figures` are for the metrics port,
//! and `probe` answers balancers.

mod abandoned;
mod account;
mod agent;
mod arrival;
mod buffers;
mod connection;
mod figures;
mod holdings;
mod library;
mod listener;
mod peer;
mod probe;
mod refusal_log;
mod refusals;
mod replies;

pub use figures::{Figures, Libraries};
pub use listener::{Admission, serve};
