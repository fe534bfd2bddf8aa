//! Lets a command finish its current work after Ctrl-C.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::signal::unix::SignalKind;

use super::exit::{EXIT_FAILED, Step, failed, say};
use crate::signals::{Signals, is_ignored};
use beanpole_system::task;

/// A signal has asked the command to stop.
pub(super) static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// Lets the first signal set [`IS_STOPPED`] and print `notice`. A second one exits at once, unless it is SIGHUP, which a
/// terminal that closes may send twice.
pub(super) fn stop_on_signal(notice: &'static str) -> Step {
    handle_signals(notice).map_err(|error| failed(format!("cannot handle signals: {error}")))
}

fn handle_signals(notice: &'static str) -> io::Result<()> {
    let runtime = task::runtime()?;
    let hangup = Vec::from_iter((!is_ignored(SignalKind::hangup())).then(SignalKind::hangup));
    let handle = |kinds: &[SignalKind]| task::block_on(&runtime, async { Signals::new(kinds) });
    let mut signals =
        handle(&[SignalKind::interrupt(), SignalKind::terminate(), SignalKind::quit()])?;
    let mut hangup = handle(&hangup)?;
    // These are meant for a server or for PHP-FPM. Their handlers stay, so they are ignored.
    handle(&[SignalKind::user_defined1(), SignalKind::user_defined2()])?;
    let wait = async move {
        tokio::select! {
            () = signals.next() => {}
            () = hangup.next() => {}
        }
        IS_STOPPED.store(true, Ordering::Relaxed);
        say(notice);
        signals.next().await;
        std::process::exit(EXIT_FAILED.into());
    };
    std::thread::Builder::new().spawn(move || task::block_on(&runtime, wait)).map(drop)
}
