//! A client of several members, whose sessions move when a member is gone.
//!
//! [`Client::connect`] keeps a connection to each member. [`Client::session`] begins a session on
//! the one that has least to do; the session is what a connection is to beanstalkd: it has a tube
//! that it uses, tubes that it watches, and jobs that it has reserved. When its member is killed,
//! frozen or cut off, the session goes on at another with all of that, and with the commands that
//! are under way: each is carried out once, and replies come in the order of their commands. It
//! ends when it is dropped, or when no member has heard of it for as long as its lease
//! ([`Options::lease`]).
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
//!     Err(ClientError::NotFound) => println!("its time to run was over"),
//!     Err(error) => return Err(error.into()),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The default feature `tls` provides `Security::tls`. Without it, the crate needs no C compiler.
//!
//! `core` is the state of one session, without I/O; `trunk` is a connection that carries many sessions;
//! `shared` joins a session with its user and its connection; `members` keeps the connections and shares
//! out the sessions. Nothing here knows of the server: what is said to it is in
//! `beanpole_protocol::trunk`.

mod connect;
mod core;
mod error;
mod members;
mod options;
mod pace;
#[cfg(not(feature = "tls"))]
mod plaintext;
mod security;
mod session;
mod shared;
mod state;
#[cfg(test)]
mod tests;
mod trunk;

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
