//! A beanpole server or cluster member as a library. It knows neither flags, signals nor HTTP.
//!
//! Start one with [`Server::builder`], and connect with any beanstalkd client:
//!
//! ```
//! use beanpole_server::Server;
//! use tokio::io::{AsyncReadExt, AsyncWriteExt};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // Add `.data_dir("jobs")` to keep the jobs on disk.
//!     let server = Server::builder().listen("127.0.0.1:0").start().await?;
//!
//!     let mut client = tokio::net::TcpStream::connect(server.client_address()).await?;
//!     client.write_all(b"put 0 0 60 5\r\nhello\r\nquit\r\n").await?;
//!     let mut reply = String::new();
//!     client.read_to_string(&mut reply).await?;
//!     assert_eq!(reply, "INSERTED 1\r\n");
//!
//!     Ok(server.stop().await?)
//! }
//! ```
//!
//! # The runtime
//!
//! The server runs as tasks of the caller's tokio runtime, which must have a single thread. It makes progress only
//! while that thread awaits, so a blocking client needs a thread of its own. In a multi-threaded program, give the
//! server a separate thread with a current-thread runtime.
//!
//! # Sharing the process
//!
//! - The server **aborts the process** if it cannot write its log, read a stored job or apply an entry, because
//!   continuing could lose acknowledged jobs.
//! - It compares its [memory budget](ServerBuilder::memory) with the resident size of the whole process.
//! - It does not raise the limit of open files, which also limits the number of clients.
//! - It logs through `tracing`.

pub mod access;
pub mod address;
mod builder;
mod connection;
mod context;
mod error;
mod keyring;
mod lifecycle;
pub mod limits;
mod listener;
mod metrics;
mod operator;
mod options;
mod server;
mod settings;
#[cfg(test)]
mod tests;

pub use beanpole_datadir::Restart;
pub use beanpole_link::Secret;
pub use beanpole_raft::{SyncPolicy, Timing};
pub use builder::{BoundServer, BuildError, ServerBuilder};
pub use error::{BindError, ServerError};
pub use keyring::{Keyring, KeyringState};
pub use operator::refusals_of_rules;
pub use options::{Address, ClusterConfig, Enrolment, Machine, SettingsCheck, TlsConfig};
pub use server::Server;
pub use settings::Settings;
