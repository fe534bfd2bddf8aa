//! The server process: it gives `beanpole_server` its settings, ports, user and signals.

mod process;
mod restart;
mod run;

pub(crate) use process::{Declared, RunError};
pub(crate) use restart::Reexec;
pub(crate) use run::run;
