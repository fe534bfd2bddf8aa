//! An asynchronous client for a beanpole cluster, with sessions that survive a failover.
//!
//! [`Client::connect`] keeps a connection to each member. [`Client::session`] opens a [`Session`]
//! on the leader, which saves round trips. A session is the equivalent of a beanstalkd connection: it has a used
//! tube, watched tubes and reserved jobs.
//!
//! If its member crashes, hangs or becomes unreachable, the session moves to another member with
//! all of that state and with its commands in flight. Each command is executed exactly once, and
//! replies arrive in command order. A session ends when it is dropped, or when it has had no
//! contact with any member for too long ([`Options::lease`]). By default, that costs it no job
//! before the job's TTR ends.
//!
//! ```no_run
//! # mod beanpole { pub use beanpole_client as client; }
//! use beanpole::client::{Client, ClientError, Options, TubeName};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let members = ["10.0.0.1:11300", "10.0.0.2:11300", "10.0.0.3:11300"];
//! let client = Client::connect(members, Options::default())?;
//!
//! let producer = client.session().await?;
//! producer.use_tube(&TubeName::new(b"mail")?).await?;
//! let id = producer.put(1024, 0, 60, "hello").await?;
//!
//! let worker = client.session().await?;
//! worker.watch(&TubeName::new(b"mail")?).await?;
//! let job = worker.reserve().await?;
//! assert_eq!((job.id, &job.body[..]), (id, &b"hello"[..]));
//! match worker.delete(job.id).await {
//!     Ok(()) => {}
//!     Err(ClientError::NotFound) => println!("the TTR has expired"),
//!     Err(error) => return Err(error.into()),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The default feature `tls` provides `Security::tls`. Without it, the crate needs no C compiler.

// `core` is the state machine of one session, without I/O. `trunk` is a connection that multiplexes
// sessions. `shared` ties a session to its caller and its connection. `members` maintains the
// connections and routes sessions to them, guided by the members' `view`. `proxy` adds what the
// agent's sessions need to answer commands themselves. The crate does not
// depend on the server: the wire format is in `beanpole_protocol::trunk`.

mod connect;
mod core;
mod error;
mod members;
mod options;
mod order;
mod outage;
mod pace;
#[cfg(not(feature = "tls"))]
mod plaintext;
mod proxy;
mod reporting;
mod reports;
mod reservation;
mod security;
mod session;
mod shared;
mod state;
#[cfg(test)]
mod tests;
mod thaws;
mod trunk;
mod view;

pub use beanpole_protocol::{Command, Credentials, PutKey, Request, TubeName};
#[cfg(feature = "tls")]
use beanpole_tls::Stream;
#[cfg(feature = "tls")]
pub use beanpole_tls::{Files as TlsFiles, Tls};

pub use self::connect::Client;
pub use self::core::Breach;
pub use self::error::{ClientError, End};
pub use self::options::{MEMBERS_MAX, Options, OptionsError};
#[cfg(not(feature = "tls"))]
use self::plaintext::Stream;
pub use self::security::Security;
pub use self::session::{Job, NewJob, Pending, Session};
