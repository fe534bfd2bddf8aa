//! Runs an agent or the demo with parsed arguments.

/// `beanpole agent`.
pub mod agent {
    use std::ffi::OsString;

    pub use crate::commands::agent::AgentError;
    use crate::compat::cli::AgentArguments;

    /// Serves client libraries until SIGTERM or SIGINT. Then all sessions are closed, so that their reserved jobs
    /// are ready again at once. `metrics` is the value of `BEANPOLE_METRICS`.
    ///
    /// # Errors
    ///
    /// [`AgentError`].
    pub fn run(arguments: &AgentArguments, metrics: Option<OsString>) -> Result<(), AgentError> {
        arguments.converted().serve(metrics)
    }
}

/// `beanpole demo`.
pub mod demo {
    use crate::commands::demo::{Arguments, run_until_signal};
    pub use crate::commands::demo::{DemoError, end_with_parent};
    use crate::compat::cli::DemoArguments;

    /// Runs until SIGINT, SIGTERM or SIGHUP. The members have ended when it returns.
    ///
    /// # Errors
    ///
    /// [`DemoError`], if there is no cluster.
    pub fn run(arguments: &DemoArguments) -> Result<(), DemoError> {
        let DemoArguments { dir, port } = arguments;
        run_until_signal(&Arguments { dir: dir.clone(), port: *port, ..Default::default() })
    }
}
