//! beanpole: a durable work queue that beanstalkd clients use unchanged.
//!
//! This crate is the program: the command line (`commands`, `program`), the processes of a server and of an agent with
//! their HTTP port, and `demo`. The server itself is `beanpole-server`. See `docs/ARCHITECTURE.md`.
//!
//! Applications need only [`client`], which is also the much smaller crate `beanpole-client`. The hidden modules keep
//! the paths that 0.2.0 exports, and get no new items.

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod agent;
mod commands;
#[doc(hidden)]
pub mod config;
mod http;
#[doc(hidden)]
pub mod logging;
mod program;
mod reload;
#[doc(hidden)]
pub mod server;
mod setup;
mod signals;
mod tools;

#[doc(hidden)]
pub mod admin {
    pub use beanpole_admin::{AdminSocket, AskError, ask_to_the_end, ask_within, status_when};
}

#[doc(hidden)]
pub mod cli {
    pub use crate::commands::*;
}

#[doc(hidden)]
pub mod demo {
    pub use crate::commands::demo::{DemoError, end_with_parent, run};
}

#[doc(hidden)]
pub mod console {
    pub use beanpole_console::{Console, Password, PasswordError};
}

#[doc(hidden)]
pub mod metrics {
    pub use crate::http::{MetricsPort, REQUESTS_MAX};
    pub use beanpole_metrics::{
        Board, Family, PHASE_ENDING, PHASE_NO_MEMBER, TubeCopy, TubeFigures, Value,
    };
}

#[doc(inline)]
pub use beanpole_client as client;
#[doc(hidden)]
pub use program::main;
#[doc(hidden)]
pub use tools::{backup, import, mover, top};
