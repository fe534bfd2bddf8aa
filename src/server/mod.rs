//! The server process: it gives `beanpole_server` its settings, ports, user and signals.

mod process;
mod restart;
mod run;

pub use beanpole_server::BindError;
pub(crate) use process::Declared;
pub use process::RunError;
pub(crate) use restart::Reexec;
pub use run::run;
pub(crate) use run::{run_with, serve};
