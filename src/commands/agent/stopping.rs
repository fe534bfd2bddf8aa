//! Turns signals into an agent's drain and stop.

use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use sd_notify::NotifyState;
use tokio::signal::unix::SignalKind;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::signals::{Signals, stop_signals};
use beanpole_system::task;

/// How often a drain asks systemd for more time, and how much. That covers the stop after the drain, and lets systemd
/// kill an agent that hangs.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(5);
const EXTENSION_MICROS: u32 = 75_000_000;

/// If the agent `drains`, the first future completes at SIGTERM or SIGQUIT. The second completes at any other or further
/// signal to stop. Needs a tokio runtime.
pub(super) fn stop_requests(
    drains: bool,
) -> io::Result<(BoxFuture<'static, ()>, BoxFuture<'static, ()>)> {
    let (mut any, mut interrupts) = (stop_signals()?, Signals::new(&[SignalKind::interrupt()])?);
    ignore_user_signals()?;
    let (begin_drain, drain) = oneshot::channel();
    let stop = async move {
        any.next().await;
        if !drains {
            return;
        }
        let _is_serving = begin_drain.send(());
        tokio::select! {
            () = any.next() => {}
            // This includes the first signal.
            () = interrupts.next() => {}
            never = keep_systemd_waiting() => match never {},
        }
    };
    Ok((Box::pin(async { drain.await.unwrap_or_default() }), Box::pin(stop)))
}

async fn keep_systemd_waiting() -> ! {
    // If another program has sent the signal, as a package upgrade does, systemd would send a second one at a shutdown.
    let status = NotifyState::Status("Draining: waiting for running jobs.");
    drop(sd_notify::notify(&[NotifyState::Stopping, status]));
    loop {
        drop(sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(EXTENSION_MICROS)]));
        sleep(EXTENSION_INTERVAL).await;
    }
}

/// SIGUSR1 drains a server and SIGUSR2 reloads PHP-FPM, so an agent may get them by mistake. Needs a tokio runtime.
fn ignore_user_signals() -> io::Result<()> {
    for (kind, name) in
        [(SignalKind::user_defined1(), "SIGUSR1"), (SignalKind::user_defined2(), "SIGUSR2")]
    {
        let mut signals = Signals::new(&[kind])?;
        task::spawn(async move {
            loop {
                signals.next().await;
                tracing::warn!(target: "beanpole", "{name} is ignored: to drain and stop an agent, send SIGTERM");
            }
        });
    }
    Ok(())
}
