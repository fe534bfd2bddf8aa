//! The server's own command line.

use std::process::ExitCode;

use super::status::{EXIT_ADDRESS, EXIT_FAILED, end, exit_status, print, say};
use crate::commands::{Arguments, EXIT_USAGE};
use crate::{commands::demo, logging, server};
use beanpole_config::Loaded;
use beanpole_planted::{self as planted, Bug};
use beanpole_system::chain::Chain;
use beanpole_system::stderr;

pub(super) fn serve(arguments: &Arguments, bug: Option<Bug>) -> ExitCode {
    let notice = planted::notice(bug);
    if arguments.help {
        stderr::print(&Arguments::usage());
        return ExitCode::SUCCESS;
    }
    if arguments.version {
        let notice = notice.map(|notice| format!(" ({notice})")).unwrap_or_default();
        print(&format!("beanpole {}{notice}\n", env!("CARGO_PKG_VERSION")));
        return ExitCode::SUCCESS;
    }
    let read = beanpole_config::load(
        arguments.config.as_deref(),
        &arguments.settings,
        &arguments.extras,
        std::env::vars_os(),
    );
    let (mut loaded, extras) = match read {
        Ok(loaded) => loaded,
        Err(error) if error.is_about_listening() => return end(EXIT_ADDRESS, &error),
        Err(error) => return end(EXIT_USAGE, &error),
    };
    loaded.warnings.extend(arguments.warning().map(str::to_owned));
    if arguments.check_config {
        return check_config(&loaded);
    }
    if let Some(parent) = arguments.end_with_parent
        && let Err(error) = demo::end_with_parent(parent)
    {
        return end(EXIT_FAILED, &error);
    }
    logging::start(loaded.config.verbosity, loaded.config.log_format);
    notice.iter().for_each(|notice| tracing::warn!(target: "beanpole", "{notice}"));
    loaded.warnings.iter().for_each(|warning| tracing::warn!(target: "beanpole", "{warning}"));
    match server::run_with(loaded.config, &extras) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(target: "beanpole", "{}", Chain(&error));
            ExitCode::from(exit_status(&error))
        }
    }
}

/// Fails for a certificate that would keep a member out of its cluster. A start only warns of that.
fn check_config(loaded: &Loaded) -> ExitCode {
    print(&loaded.description);
    loaded.warnings.iter().for_each(|warning| say(warning));
    let tls = loaded.config.tls.as_ref().filter(|_| loaded.config.cluster.is_some());
    if tls.is_some_and(|config| config.is_required && config.tls.verify_chain().is_err()) {
        return end(
            EXIT_USAGE,
            &"tls_only is set, and other members would reject this certificate",
        );
    }
    ExitCode::SUCCESS
}
