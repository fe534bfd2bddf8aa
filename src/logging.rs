//! The log on stderr. The server never waits for its reader: lines are written by a thread of their own.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::{self, PanicHookInfo};

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use beanpole_config::LogFormat;
use beanpole_system::stderr;

/// Begins to log. `-V` adds a line for each connection, `-VV` one for each command.
pub(crate) fn start(verbosity: u8, format: LogFormat) {
    let level = match verbosity {
        0 => LevelFilter::INFO,
        1 => LevelFilter::DEBUG,
        _ => LevelFilter::TRACE,
    };
    let filter = Targets::new()
        .with_default(LevelFilter::WARN)
        .with_target("beanpole", level)
        .with_target("openraft", LevelFilter::ERROR)
        // It only reports that Raft has stopped, which is normal at a shutdown.
        .with_target("openraft::raft::stream_append", LevelFilter::OFF);
    let lines = tracing_subscriber::fmt::layer().with_writer(stderr::lines);
    let subscriber = tracing_subscriber::registry().with(filter);
    match format {
        LogFormat::Text => subscriber.with(lines.with_ansi(false)).init(),
        LogFormat::Json => subscriber.with(lines.json()).init(),
    }
    // Its thread must exist before others use up a limit of threads, and before the hook needs it.
    stderr::lines();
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
