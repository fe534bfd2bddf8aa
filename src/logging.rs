//! The log on stderr. The server never waits for its reader: lines are written by a thread of their own.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::{self, PanicHookInfo};

use tracing_subscriber::filter::LevelFilter;

use beanpole_system::stderr;

use crate::config::LogFormat;

/// Begins to log. `-V` adds a line for each connection, `-VV` one for each command.
pub fn start(verbosity: u8, format: LogFormat) {
    let level = match verbosity {
        0 => LevelFilter::INFO,
        1 => LevelFilter::DEBUG,
        _ => LevelFilter::TRACE,
    };
    let filter = tracing_subscriber::EnvFilter::builder()
        .parse_lossy(format!("warn,beanpole={level},openraft=error"));
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(stderr::lines);
    match format {
        LogFormat::Text => builder.with_ansi(false).init(),
        LogFormat::Json => builder.json().init(),
    }
    panic::set_hook(Box::new(tell_of_panic));
}

/// Logs a panic. The hook of the standard library writes to stderr directly, and would wait for its reader.
fn tell_of_panic(info: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("unnamed");
    let backtrace = Backtrace::capture();
    match backtrace.status() {
        BacktraceStatus::Captured => {
            tracing::error!(target: "beanpole", "thread '{name}' {info}\n{backtrace}");
        }
        _ => tracing::error!(target: "beanpole", "thread '{name}' {info}"),
    }
    stderr::finish();
}
