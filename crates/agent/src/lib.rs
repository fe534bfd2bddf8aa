//! Lets client libraries that know one address use a cluster. It knows neither the server nor the command line.
//!
//! The agent listens where a library expects its server, and gives each connection a session of [`beanpole_client`].
//! When a member fails, the session moves to another, and the library notices only a pause. The agent stores
//! nothing: if it crashes, its sessions end when their leases expire.
//!
//! `listener` accepts connections, and `connection` serves one of them through its `library`.
//! `figures` are for the metrics port.

mod connection;
mod figures;
mod library;
mod listener;

pub use figures::{Figures, Libraries};
pub use listener::serve;
