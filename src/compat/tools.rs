//! Calls the tools with parsed arguments. The public signatures are those of 0.2.0.

/// `beanpole backup`, `restore` and `recover`.
pub mod backup {
    use std::ffi::OsString;
    use std::io::Write;

    use crate::compat::cli::cluster::{ClusterArguments, RecoverArguments};
    use crate::compat::cli::{BackupArguments, BackupCommand, RestoreArguments, SalvageArguments};
    use beanpole_admin::{AtMember, Route};
    use beanpole_config::data_dir_of_server;
    use beanpole_tools::backup;
    pub use beanpole_tools::backup::BackupError;

    /// Makes or checks a backup. An archive is written to `out`. `data_dir` is the value of `BEANPOLE_DATA_DIR`.
    ///
    /// # Errors
    ///
    /// [`BackupError`].
    pub fn back_up(
        arguments: BackupArguments,
        data_dir: Option<OsString>,
        out: &mut dyn Write,
    ) -> Result<String, BackupError> {
        if let Some(BackupCommand::Check { dir }) = &arguments.command {
            return Ok(backup::verify(dir)?.text);
        }
        let dir = data_dir_of_server(arguments.data_dir, data_dir, arguments.config)?;
        let route = Route::Socket(dir.ok_or(BackupError::NoDirectory)?);
        let to = arguments.to.expect("clap requires it without a command");
        Ok(backup::back_up(&AtMember { route, limit: None }, &to, arguments.stale, out)?.text)
    }

    /// Makes a data directory from a backup.
    ///
    /// # Errors
    ///
    /// [`BackupError`]. The directory is as before.
    pub fn restore(arguments: &RestoreArguments) -> Result<String, BackupError> {
        Ok(backup::restore(&arguments.from, &arguments.data_dir)?.text)
    }

    /// Makes a data directory from a damaged one. First tells `say` what is missing.
    ///
    /// # Errors
    ///
    /// [`BackupError`]. The new directory is as before.
    pub fn recover_damaged(
        arguments: &SalvageArguments,
        say: &dyn Fn(&str),
    ) -> Result<String, BackupError> {
        Ok(backup::recover_damaged(&arguments.from, &arguments.to, None, say)?.text)
    }

    /// Makes a new cluster from a member whose cluster is lost. Tells `say` of damage. `data_dir` is the value
    /// of `BEANPOLE_DATA_DIR`.
    ///
    /// # Errors
    ///
    /// [`BackupError`]. The new directory is as before.
    pub fn recover(
        member: ClusterArguments,
        arguments: &RecoverArguments,
        data_dir: Option<OsString>,
        say: &dyn Fn(&str),
    ) -> Result<String, BackupError> {
        let RecoverArguments { to, confirm } = arguments;
        let dir = data_dir_of_server(member.data_dir, data_dir, member.config)?;
        let dir = dir.ok_or(BackupError::NoDirectory)?;
        Ok(backup::recover_member(&dir, to, confirm.as_deref(), say)?.text)
    }
}

/// `beanpole import`.
pub mod import {
    use std::io::Write;

    use crate::compat::cli::ImportArguments;
    use beanpole_tools::ClientPorts;
    pub use beanpole_tools::import::ImportError;
    use beanpole_tools::import::Order;

    /// Runs the command, and prints what was found and done to `out`.
    ///
    /// # Errors
    ///
    /// [`ImportError`]. No data directory was made then. A running server may have got some of the jobs.
    pub fn run(arguments: &ImportArguments, out: &mut dyn Write) -> Result<(), ImportError> {
        let order = Order {
            from: &arguments.from,
            data_dir: arguments.data_dir.as_deref(),
            to: arguments.to.as_deref().map(ClientPorts::plain),
            is_dry_run: arguments.dry_run,
            skips_damaged: arguments.skip_damaged,
            is_json: false,
        };
        order.run(out)
    }
}

/// `beanpole move`.
pub mod mover {
    use std::io::Write;

    use crate::compat::cli::MoveArguments;
    use beanpole_tools::ClientPorts;
    pub use beanpole_tools::mover::MoveError;
    use beanpole_tools::mover::Order;

    /// Moves the jobs, and prints how many to `out`.
    ///
    /// # Errors
    ///
    /// [`MoveError`]. The command can be repeated.
    pub fn run(arguments: &MoveArguments, out: &mut impl Write) -> Result<(), MoveError> {
        let [from, to] =
            [&arguments.from, &arguments.to].map(|address| ClientPorts::plain(address));
        Order { from, to, tubes: &arguments.tube, is_dry_run: false, is_json: false }.run(out)
    }
}

/// `beanpole top`.
pub mod top {
    use std::ffi::OsString;
    use std::io::Write;
    use std::time::Duration;

    use crate::compat::cli::TopArguments;
    use beanpole_admin::{AtMember, Route};
    use beanpole_config::data_dir_of_server;
    use beanpole_tools::ClientPorts;
    use beanpole_tools::top::Order;
    pub use beanpole_tools::top::TopError;

    /// Shows the server until the user quits. `data_dir` is the value of `BEANPOLE_DATA_DIR`.
    ///
    /// # Errors
    ///
    /// [`TopError`].
    pub fn run(
        arguments: &TopArguments,
        data_dir: Option<OsString>,
        out: &mut impl Write,
    ) -> Result<(), TopError> {
        let dir =
            data_dir_of_server(arguments.data_dir.clone(), data_dir, arguments.config.clone())?;
        let member = dir.map(|dir| AtMember { route: Route::Socket(dir), limit: None });
        let (ports, every) =
            (ClientPorts::plain(&arguments.address), Duration::from_secs(arguments.every));
        Order { ports, member, every, is_once: arguments.once, is_json: false }.run(out)
    }
}
